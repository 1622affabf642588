//! Containers that are not running: they hold no ports, and only a user starts them.

use super::project::Project;
use crate::{TIMEOUT, catalog, cluster, get_until, has};
use std::net::{SocketAddr, TcpListener};
use steersman_tests::netns::Hosts;
use steersman_tests::process::{Signal, is_running, signal, using_dir};
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::{eventually, until};

const STATES: &str = "compose ps --all --format {{.Service}}={{.State}}";

fn site(name: &str) -> String {
    let command = format!("sh -c 'echo {name} >/index.html; exec httpd -f -h /'");
    format!(
        "name: {name}\nservices:\n  web:\n    image: busybox:1\n    ports: ['8700:80']\n    stop_grace_period: 0s\n    command: {command}\n"
    )
}

fn restart(mut up: SteerUp, flags: &[&str]) -> SteerUp {
    up.stop(Signal::TERM);
    SteerUp::start_with(Options { data: Some(up.data()), ..Options::with(flags) })
}

#[test]
#[ignore = "needs root"]
fn a_stopped_project_frees_its_port_for_another_one() {
    Hosts::new("freed-port").on(0, || {
        let up = SteerUp::start_with(Options::with(&["--dashboard=off"]));
        let archive = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&archive, catalog::busybox().docker_archive(&["busybox:1"])).unwrap();
        let address: SocketAddr = "127.0.0.1:8700".parse().unwrap();
        let [one, two] = ["one", "two"].map(|name| Project::new(&up, &site(name)));
        one.ok(&format!("image load --data-dir {} {}", up.data().path().display(), archive.path().display()));
        one.ok("compose up -d");
        has(
            &two.error("compose up -d"),
            "service web of project one: stop that project with `steer compose -p one stop`",
        );
        one.ok("compose stop");
        until(TIMEOUT, "the port is free", || TcpListener::bind(address).is_ok(), String::new);
        assert_eq!(two.ok(STATES), "web=created");

        two.ok("compose up -d");
        get_until(address, "two");
        has(&one.error("compose start"), "project two");
        two.ok("compose down");
        let listener =
            eventually(TIMEOUT, "the port is free", || TcpListener::bind(address).map_err(|it| it.to_string()));
        has(&one.error("compose start"), "cannot start");
        assert_eq!(one.ok(STATES), "web=exited");
        drop(listener);
        one.ok("compose start");
        get_until(address, "one");
    });
}

#[test]
#[ignore = "needs root"]
fn only_services_with_restart_come_back_with_the_cluster_until_the_project_is_applied() {
    let service = "image: 'busybox:1', command: sh -c 'echo first run; exec sleep 600', stop_grace_period: 0s";
    let file = format!("name: app\nservices:\n  dev: {{{service}}}\n  kept: {{{service}, restart: always}}\n");
    let (up, _) = cluster();
    let mut project = Project::new(&up, &file);
    project.ok("compose up -d");
    until(TIMEOUT, "the first line", || project.ok("compose logs dev").contains("first run"), String::new);
    let up = restart(up, &[]);
    project.use_kubeconfig(up.kubeconfig());
    until(TIMEOUT, "one service is back", || project.ok(STATES) == "dev=exited\nkept=running", || project.ok(STATES));

    until(TIMEOUT, "the log is back", || project.ok("compose logs dev").contains("first run"), String::new);

    project.ok("apply -f . --wait");
    let up = restart(up, &[]);
    project.use_kubeconfig(up.kubeconfig());
    until(TIMEOUT, "both are back", || project.ok(STATES) == "dev=running\nkept=running", || project.ok(STATES));
}

#[test]
#[ignore = "needs root"]
fn deployed_services_come_back_after_a_power_cut() {
    let service = "image: 'busybox:1', command: sleep 600, stop_grace_period: 0s";
    let (mut up, _) = cluster();
    let mut project = Project::new(&up, &format!("name: app\nservices:\n  web: {{{service}}}\n"));
    project.ok("deploy --observe 0s");

    up.stop(Signal::KILL);
    // Everything is frozen first, so that no shim can record how its container ended.
    let processes = using_dir(up.data().path());
    for kind in [Signal::STOP, Signal::KILL] {
        for pid in &processes {
            let _has_ended = signal(*pid, kind);
        }
    }
    until(TIMEOUT, "all processes have ended", || !processes.iter().copied().any(is_running), String::new);
    let up = SteerUp::start_with(Options { data: Some(up.data()), ..Options::with(&[]) });
    project.use_kubeconfig(up.kubeconfig());
    let last_exit = ["get", "pods", "--namespace=app", "--output=jsonpath={..lastState.terminated.reason}"];
    up.kubectl().wait_for_output(TIMEOUT, &last_exit, &["ContainerStatusUnknown"]);
    project.wait_in("web", "echo back", "back");
}

const MIGRATED: &str = r#"
name: app
services:
  migrate:
    image: busybox:1
    command: sh -c 'sleep 0.3; ls /migrations >/data/schema'
    volumes: [data:/data, './migrations:/migrations:ro']
  web:
    image: busybox:1
    command: sh -c 'cat /data/schema >/seen; exec sleep 600'
    stop_grace_period: 0s
    volumes: [data:/data, /cache]
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {data: {}}
"#;

#[test]
#[ignore = "needs root"]
fn created_services_start_in_order_and_can_renew_their_anonymous_volumes() {
    let (up, _) = cluster();
    let project = Project::new(&up, MIGRATED);
    project.write("migrations/1", "");
    project.ok("compose create");
    assert_eq!(project.ok(STATES), "migrate=created\nweb=created");
    assert_eq!(project.ok("get pods -n app -o name"), "");
    project.ok("compose start");
    project.wait_in("web", "cat /seen", "1");

    project.ok("compose exec web touch /cache/old /data/kept");
    project.ok("compose up -d -V");
    assert_eq!(project.ok("compose exec web ls /cache"), "");
    assert_eq!(project.ok("compose exec web ls /data"), "kept\nschema");
}

#[test]
#[ignore = "needs root"]
fn a_cluster_that_starts_with_a_project_runs_a_changed_migration_first() {
    let (up, _) = cluster();
    let mut project = Project::new(&up, MIGRATED);
    project.write("migrations/1", "");
    project.ok("apply -f . --wait");
    project.write("migrations/2", "");
    let up = restart(up, &["-f", project.path().to_str().unwrap()]);
    project.use_kubeconfig(up.kubeconfig());
    project.wait_in("web", "cat /seen", "1\n2");
}

#[test]
#[ignore = "needs root"]
fn the_error_of_a_service_that_cannot_start_hides_its_password() {
    Hosts::new("start-error").on(0, || {
        let up = SteerUp::start_with(Options::with(&["--dashboard=off"]));
        let archive = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&archive, catalog::busybox().docker_archive(&["busybox:1"])).unwrap();
        // A command in one string is taken for the name of the program, which the runtime's error quotes.
        let service = "{image: 'busybox:1', command: ['client -a ${DB_PASSWORD}']}";
        let project = Project::new(&up, &format!("name: shop\nservices:\n  web: {service}\n"));
        project.write(".env", "DB_PASSWORD=Sesame12345\n");
        project.ok(&format!("image load --data-dir {} {}", up.data().path().display(), archive.path().display()));

        let error = project.error("compose up -d");
        has(&error, "service web cannot start: exec: \"client -a ***\"");
        assert!(!error.contains("Sesame12345"), "{error}");
    });
}
