//! A project after its first start: its commands, new images, a stop of the cluster, and a second project.

use super::project::Project;
use crate::image::Layer;
use crate::{TIMEOUT, catalog, cluster, has, options};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary, free_port};
use steersman_tests::wait::until;

/// Runs until SIGTERM or SIGUSR1.
const STAY: &str = "trap 'exit 0' TERM; trap 'exit 1' USR1; sleep 600 & wait";

fn publish(name: &str, version: &str) {
    let run = json!({"Cmd": ["sh", "-c", format!("echo version {version}; {STAY}")], "Volumes": {"/state": {}}});
    let image = catalog::busybox().with(Layer::new().file("version", version)).running(run);
    catalog::registry().push(&format!("library/{name}"), &image);
}

#[test]
#[ignore = "needs root"]
fn recorded_sequences_have_the_results_of_docker() {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../conformance").canonicalize().unwrap();
    let output = tempfile::tempdir().unwrap();
    let mut script = Command::new("python3");
    script.arg("-B").arg(scripts.join("compose_sequences.py")).arg("--steer").arg(binary());
    for recording in std::fs::read_dir(scripts.join("compose/recorded")).unwrap() {
        script.arg("--replay").arg(recording.unwrap().path());
    }
    let played = script.arg("--output").arg(output.path().join("played")).output().unwrap();
    let printed = String::from_utf8_lossy(&[played.stdout, played.stderr].concat()).into_owned();
    assert!(played.status.success() && printed.contains("agrees in"), "{printed}");
}

#[test]
#[ignore = "needs root"]
fn the_commands_reach_the_containers_of_a_service() {
    publish("commands:1", "one");
    let (up, _) = cluster();
    let port = free_port();
    let file = format!("name: day\nservices:\n  my_web: {{image: 'commands:1', ports: ['127.0.0.1:{port}:80']}}\n");
    let project = Project::new(&up, &file);
    project.ok("compose up -d");
    let listed: Value = serde_json::from_str(&project.ok("compose ps --format json")).unwrap();
    assert_eq!([&listed["Name"], &listed["Service"], &listed["State"]], ["day-my_web-1", "my_web", "running"]);
    has(&project.ok("compose ls"), "running(1)");
    assert_eq!(project.ok("compose port my_web 80"), format!("127.0.0.1:{port}"));
    let logs = || project.ok("compose logs");
    until(TIMEOUT, "the first line", || logs().contains("my_web-1  | version one"), logs);

    let line = "compose exec -u app -e WORD=hi -w /tmp my_web sh -c";
    let executed = project.run(line, &["echo $(id -u) $WORD $PWD $(cat); exit 4"], "typed");
    assert_eq!((executed.status.code(), &executed.stdout[..]), (Some(4), &b"70 hi /tmp typed\n"[..]), "{executed:?}");
    let ran = project.run("compose run --rm my_web sh -c", &["cat; echo warned >&2; exit 5"], "typed");
    assert_eq!((ran.status.code(), &ran.stdout[..]), (Some(5), &b"typed"[..]), "{ran:?}");
    has(&String::from_utf8_lossy(&ran.stderr), "warned");
    assert_eq!(project.ok("compose ps --all --services"), "my_web");

    project.write("notes/first", "copied");
    project.ok("compose cp notes my_web:/tmp");
    project.ok("compose cp my_web:/tmp/notes/first back");
    assert_eq!(project.read("back"), "copied");

    has(&project.error("compose cp my_web:/version missing/"), "directory missing/ does not exist");
    has(&project.error("compose exec --detach my_web nothing"), "\"nothing\": no such file");

    project.ok("compose kill -s USR1");
    let ended = || project.ok("compose ps --all");
    until(TIMEOUT, "the end", || ended().contains("Exited (1)"), ended);
    has(&project.error("compose exec my_web true"), "is not running");
    project.ok("compose down --volumes");
    assert_eq!(project.ok("get statefulsets,pods,services,pvc -n day -o name"), "");
}

#[test]
#[ignore = "needs root"]
fn a_service_runs_the_image_of_its_revision_and_keeps_its_volume() {
    publish("revisions:latest", "one");
    let (up, _) = cluster();
    let file = "services:\n  app: {image: revisions, restart: always}\n";
    let project = Project::new(&up, &format!("name: first\n{file}"));
    let other = Project::new(&up, &format!("name: second\n{file}"));
    project.ok("compose up -d");
    project.wait_in("app", "echo saved > /state/file; echo own > /file; cat /version", "one");

    publish("revisions:latest", "two");
    other.ok("compose up -d --pull always");
    other.wait_in("app", "cat /version; ls /state", "two");
    project.ok("compose kill -s USR1");
    project.ok("compose restart");
    project.wait_in("app", "cat /file /version", "own\none");

    project.ok("apply -f . --wait");
    project.wait_in("app", "cat /state/file /file /version", "saved\ntwo");
    project.ok("rollout undo statefulset/app -n first");
    project.ok("rollout status statefulset/app -n first");
    project.wait_in("app", "cat /state/file /version", "saved\none");
    other.wait_in("app", "cat /version", "two");
}

/// On SIGTERM, the worker takes a moment, and then needs its store.
const WORKER: &str = r#"
name: work
services:
  store:
    image: busybox:1
    command: sh -c 'trap "exit 0" TERM; nc -ll -p 7000 -e sh -c "head -1 >> /received" & wait'
    healthcheck: {test: "netstat -ltn | grep :7000"}
  migrate:
    image: busybox:1
    command: sh -c 'ls /scripts >> /out/migrated'
    volumes: ["./scripts:/scripts:ro", "out:/out"]
  worker:
    image: busybox:1
    command: sh -c 'trap "sleep 1; echo last write | nc store 7000; exit 0" TERM; touch /trapped; sleep 600 & wait'
    stop_grace_period: 1m
    volumes: ["out:/out"]
    depends_on:
      store: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
volumes:
  out:
"#;

#[test]
#[ignore = "needs root"]
fn a_new_migration_runs_and_a_stop_of_the_cluster_loses_no_write() {
    let (mut up, _) = cluster();
    let project = Project::new(&up, WORKER);
    project.write("scripts/1", "");
    project.ok("apply -f . --wait");
    project.ok("apply -f . --wait");
    project.wait_in("worker", "cat /out/migrated", "1");
    project.write("scripts/2", "");
    project.ok("apply -f . --wait");
    project.wait_in("worker", "cat /out/migrated", "1\n1\n2");
    project.ok("why -n work");

    project.wait_in("worker", "ls /trapped", "/trapped");
    assert!(up.stop(Signal::TERM).success(), "{}", up.output());
    let _again = SteerUp::start_with(Options { data: Some(up.data()), ..options(&[]) });
    project.wait_in("store", "cat /received", "last write");
    project.wait_in("worker", "cat /out/migrated", "1\n1\n2");
}

#[test]
#[ignore = "needs root"]
fn a_wait_fails_for_a_service_that_fails_or_stays_unhealthy() {
    let (up, _) = cluster();
    // Without a check, it would be ready for the moment in which it runs.
    let seed = "{image: 'busybox:1', command: sh -c 'exit 3', healthcheck: {test: 'false'}}";
    let project = Project::new(&up, &format!("name: bad\nservices:\n  seed: {seed}\n"));
    has(&project.error("apply -f . --wait"), "service seed exited with code 3");
    let unhealthy = "{image: 'busybox:1', command: sleep 600, stop_grace_period: 0s, \
        healthcheck: {test: 'false', interval: 1s, retries: 1}}";
    let waiting = "{image: 'busybox:1', depends_on: {db: {condition: service_healthy}}}";
    project.write("compose.yaml", &format!("name: bad\nservices:\n  db: {unhealthy}\n  web: {waiting}\n"));
    has(&project.error("compose up -d"), "service db is unhealthy");

    let test = "{image: 'busybox:1', command: sleep 600, stop_grace_period: 0s}";
    let crashing = "{image: 'busybox:1', command: sh -c 'exit 4', depends_on: [test]}";
    project.write("compose.yaml", &format!("name: ci\nservices:\n  test: {test}\n  db: {crashing}\n"));
    let aborted = project.run("compose up --exit-code-from test", &[], "");
    assert_eq!(aborted.status.code(), Some(137), "{aborted:?}");
}

const PROXY: &str = "
name: edge
services:
  proxy:
    image: busybox:1
    command: sleep 600
    stop_grace_period: 0s
    hostname: mail
    domainname: example.test
    extra_hosts: ['my_db:192.0.2.7']
    sysctls: {net.ipv4.conf.all.src_valid_mark: 1}
    networks: [shared]
networks:
  shared: {name: proxy}
";

const BLOG: &str = "
name: blog
services:
  app:
    image: busybox:1
    command: sh -c 'echo the blog > /tmp/index.html; exec httpd -f -h /tmp'
    stop_grace_period: 0s
    container_name: my_blog
    networks: [default, proxy]
  hidden: {image: 'busybox:1', command: sleep 600, stop_grace_period: 0s, scale: 2}
networks:
  proxy: {external: true}
";

#[test]
#[ignore = "needs root"]
fn names_hold_for_each_replica_and_across_a_shared_network() {
    let (up, _) = cluster();
    let edge = Project::new(&up, PROXY);
    let blog = Project::new(&up, BLOG);
    edge.ok("compose up -d");
    blog.ok("compose up -d");
    edge.wait_in("proxy", "wget -qO- my_blog; wget -qO- app", "the blog\nthe blog");
    blog.wait_in("app", "nslookup -type=a hidden. 127.0.0.11 | grep -c ^Name:", "2");
    edge.wait_in("proxy", "nslookup -type=a hidden. | grep -c ^Name:", "0");
    let address = "nslookup -type=a blog-hidden-2. | awk '/^Address: / { print $2 }'";
    blog.wait_in("app", &format!("nslookup $({address}) | grep -o 'name = blog-hidden-2'"), "name = blog-hidden-2");
    let script = "hostname -f; grep -c 192.0.2.7.my_db /etc/hosts; cat /proc/sys/net/ipv4/conf/all/src_valid_mark";
    edge.wait_in("proxy", script, "mail.example.test\n1\n1");
}

#[test]
#[ignore = "needs root"]
fn a_deletion_of_all_objects_at_once_loses_no_write() {
    let (up, _) = cluster();
    let file =
        WORKER.replace(">> /received\" & wait'", ">> /saved/received\" & wait'\n    volumes: ['./saved:/saved']");
    let project = Project::new(&up, &file);
    project.write("scripts/1", "");
    project.write("saved/received", "");
    project.ok("compose up -d --wait");
    project.wait_in("worker", "ls /trapped", "/trapped");
    let mark = || project.ok("get service store -n work -o yaml");
    until(TIMEOUT, "the finalizer", || mark().contains("steersman.io/dependents"), mark);

    project.ok("delete services,statefulsets --all -n work");
    let left = || project.ok("get pods,services -n work -o name");
    until(TIMEOUT, "the end", || !left().contains("store"), left);
    assert_eq!(project.read("saved/received"), "last write\n");
}
