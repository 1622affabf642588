//! `steer deploy`, `releases` and `rollback` with the rights of a grant. `life` has them under requests.

use super::project::Project;
use crate::catalog::busybox;
use crate::develop::Docker;
use crate::image::Layer;
use crate::registry::{Registry, Response};
use crate::{TIMEOUT, cluster, has};
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};
use steersman_tests::kubectl::Running;
use steersman_tests::netns::Hosts;
use steersman_tests::process::{Signal, signal, write_script};
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::until;

const SHOP: &str = r#"
name: shop
x-app: &app {image: "busybox:1", stop_grace_period: 0s, env_file: release}
services:
  migrate:
    <<: *app
    command: sh -c '[ $$VERSION != bad ] || { echo "ERROR no such table"; exit 3; }'
  web:
    <<: *app
    command: sleep 600
    secrets: [token]
    volumes: ["data:/data"]
    depends_on: {migrate: {condition: service_completed_successfully}}
secrets: {token: {file: token}}
volumes: {data: }
"#;
const DEPLOY: &str = "deploy --observe 0 --kubeconfig ci";

fn with_grants(up: &SteerUp, compose_file: &str) -> Project {
    let project = Project::new(up, compose_file);
    up.kubectl().ok(&["create", "namespace", "shop"]);
    project.write("ci", &project.ok("access grant ci --role edit -n shop"));
    project.write("viewer", &project.ok("access grant viewer --role view -n shop"));
    project
}

fn set_version(project: &Project, version: &str) {
    project.write("release", &format!("VERSION={version}"));
    project.write("token", &format!("token-{version}"));
}

#[track_caller]
fn assert_in_web(project: &Project, namespace: &str, script: &str, expected: &str) {
    let line = format!("exec web-0 -n {namespace} --kubeconfig ci -- sh -c");
    let printed = || String::from_utf8_lossy(&project.run(&line, &[script], "").stdout).trim_end().to_owned();
    until(TIMEOUT, expected, || printed() == expected, printed);
}

#[test]
#[ignore = "needs root"]
fn a_grant_releases_compares_previews_and_rolls_back() {
    let (up, _) = cluster();
    let project = with_grants(&up, SHOP);
    set_version(&project, "one");
    has(&project.ok(DEPLOY), "release shop-1 succeeded");
    assert_in_web(&project, "shop", "echo kept > /data/file; echo $VERSION", "one");
    has(&project.ok(DEPLOY), "release shop-2: changes nothing");

    set_version(&project, "bad");
    let error = project.error(DEPLOY);
    ["job/migrate: pod", "exited with 3", "ERROR no such table", "shop-3 was undone"]
        .iter()
        .for_each(|it| has(&error, it));
    assert_in_web(&project, "shop", "echo $VERSION; cat /run/secrets/token", "one\ntoken-one");
    assert_eq!(project.ok("get services,jobs -n shop -o name"), "service/web");

    set_version(&project, "two");
    project.ok(DEPLOY);
    let diff = project.ok("releases --diff 1 --kubeconfig ci");
    has(&diff, "env[VERSION].value: changed");
    has(&project.ok("releases --diff 1 --show-variables --kubeconfig ci"), "env[VERSION].value: one -> two");
    has(&diff, "~ secret/token\n    data.token: changed");
    let listed = project.ok("releases -o json --kubeconfig viewer");
    let releases: Value = serde_json::from_str(&listed).unwrap();
    assert_eq!(releases["items"][3]["spec"]["author"], "system:serviceaccount:steersman-access:ci");
    has(&project.error("rollback --kubeconfig viewer"), "forbidden");
    has(&project.error("rollback 3 --kubeconfig ci"), "release 3 did not succeed");

    has(&project.ok("rollback --kubeconfig ci"), "release shop-5 rolls back to release 2");
    assert_in_web(&project, "shop", "echo $VERSION; cat /data/file /run/secrets/token", "one\nkept\ntoken-two");

    has(&project.error(&format!("{DEPLOY} --preview a")), "`--share-file token`");
    project.write("token", "token-preview");
    has(&project.ok(&format!("{DEPLOY} --preview a")), "uses the namespace shop-preview-a");
    assert_in_web(&project, "shop-preview-a", "echo $VERSION; ls /data", "two");
    assert_in_web(&project, "shop", "echo $VERSION", "one");
}

#[test]
#[ignore = "needs root"]
fn a_release_waits_for_a_registry_that_throttles_it() {
    let (up, _) = cluster();
    let registry = Registry::start();
    let image = registry.push("app:1", &busybox());
    let layer = crate::image::digest(&busybox().blobs[0]);
    let downloads = AtomicUsize::new(0);
    // `deploy` tries the pull first, and then leaves it to the node. Any other failed pull ends a release after 20 seconds.
    registry.filter(move |request, response| {
        if request.path.ends_with(&layer) && downloads.fetch_add(1, Ordering::Relaxed) < 2 {
            return Response::error(429, "rate exceeded").header("retry-after: 23");
        }
        response
    });
    let services = format!("services: {{web: {{image: '{image}', command: sleep 600, stop_grace_period: 0s}}}}");
    let project = Project::new(&up, &format!("name: shop\n{services}\n"));
    has(&project.ok("deploy --observe 0"), "release shop-1 succeeded");
    has(&project.ok("get events -n shop"), "429 Too Many Requests");
}

#[test]
#[ignore = "needs root"]
fn a_rollback_fails_like_a_deploy_if_a_hostname_has_no_certificate() {
    Hosts::new("no-certificate").on(0, || {
        let up = SteerUp::start_with(Options::with(&["--dashboard=off"]));
        let project = Project::new(
            &up,
            "name: shop
services:
  web:
    image: busybox:1
    command: sh -c 'echo open > /index.html; exec httpd -f -p 8000 -h /'
    stop_grace_period: 0s
    x-steersman: {host: shop.example.com, port: 8000}",
        );
        std::fs::write(project.path().join("image.tar"), busybox().docker_archive(&["busybox:1"])).unwrap();
        project.ok(&format!("image load --data-dir {} image.tar", up.data().path().display()));
        for line in ["deploy --observe 0", "rollback 1"] {
            has(&project.error(line), "is running, but visitors cannot reach ingress/web");
        }
        project.ok("rollback 1 --no-site-checks");
    });
}

fn deployment(name: &str) -> String {
    let container = json!({"name": "main", "image": "busybox:1", "command": ["sleep", "600"]});
    let spec = json!({"terminationGracePeriodSeconds": 0, "containers": [container]});
    let template = json!({"metadata": {"labels": {"app": name}}, "spec": spec});
    let spec = json!({"selector": {"matchLabels": {"app": name}}, "template": template});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}).to_string()
}

#[test]
#[ignore = "needs root"]
fn a_folder_of_manifests_is_a_project_that_loses_what_it_drops() {
    let (up, _) = cluster();
    let project = with_grants(&up, "");
    project.write("k8s/web.json", &deployment("web"));
    project.write("k8s/worker.json", &deployment("worker"));
    project.ok(&format!("{DEPLOY} -f k8s"));
    has(&project.ok(&format!("{DEPLOY} -f k8s/web.json")), "release k8s-2: 1 change\n  deletes deployment/worker");
    assert_eq!(project.ok("get deployments -n shop -o name"), "deployment.apps/web");

    project.write("other/k8s/api.json", &deployment("api"));
    has(&project.error(&format!("{DEPLOY} -f other/k8s")), "would delete deployment/web");
    project.ok("rollback --project k8s --kubeconfig ci");
    assert_eq!(project.ok("get deployments -n shop -o name"), "deployment.apps/web\ndeployment.apps/worker");
}

/// A project whose migration runs until [`finish_migration`].
const SLOW: &str = r#"
name: shop
services:
  migrate: {image: "busybox:1", command: "sh -c 'until [ -e /go ]; do sleep 0.1; done'"}
  web:
    image: busybox:1
    command: sleep 600
    stop_grace_period: 0s
    depends_on: {migrate: {condition: service_completed_successfully}}
"#;

/// Starts a release of [`SLOW`], and waits until its migration runs.
fn start_migration(project: &Project) -> Running {
    let deploy = Running::start(project.command("deploy --observe 0"));
    deploy.wait_for_output(TIMEOUT, " is running");
    deploy
}

fn finish_migration(up: &SteerUp) {
    // The container may end before the command has reported its success.
    let _any_result = up.kubectl().in_namespace("shop").run(&["exec", "job/migrate", "--", "touch", "/go"]);
}

#[test]
#[ignore = "needs root"]
fn a_release_goes_on_after_ctrl_c_and_the_next_starts_a_stopped_service() {
    let (up, _) = cluster();
    let project = Project::new(&up, SLOW);
    let deploy = start_migration(&project);
    assert!(signal(deploy.pid(), Signal::INT));
    let ended = deploy.finish(TIMEOUT);
    assert_eq!(ended.status, Some(1));
    has(&ended.stderr, "release shop-1 continues without this command: `steer releases` shows its result");
    finish_migration(&up);
    until(TIMEOUT, "the release succeeds", || project.ok("releases").contains("Current"), || project.ok("releases"));

    project.ok("compose stop web --allow-released");
    assert_eq!(project.ok("compose ps --services --status running"), "");
    has(&project.ok("deploy --observe 0"), "release shop-2 succeeded");
    project.wait_in("web", "echo runs", "runs");
}

#[test]
#[ignore = "needs root"]
fn two_builds_on_one_machine_each_get_their_turn() {
    let (up, _) = cluster();
    let first = Project::new(&up, SLOW);
    let _first = start_migration(&first);
    let waiting = ["a", "b"].map(|version| {
        let image = busybox().with(Layer::new().file("version", version)).running(json!({"Cmd": ["sleep", "600"]}));
        let docker = Docker::new(&image);
        let project = Project::new(&up, "name: shop\nservices: {web: {build: ., stop_grace_period: 0s}}");
        project.write("Dockerfile", "FROM a");
        let mut command = project.command("deploy --observe 0");
        command.env("PATH", docker.path());
        let deploy = Running::start(command);
        deploy.wait_for_output(TIMEOUT, "waiting for release shop-1");
        (version, deploy, project, docker)
    });
    finish_migration(&up);
    let mut last = "";
    for (version, deploy, _project, _docker) in waiting {
        let ended = deploy.finish(TIMEOUT * 2);
        assert_eq!(ended.status, Some(0), "{}{}", ended.stdout, ended.stderr);
        if ended.stdout.contains("release shop-3 succeeded") {
            last = version;
        }
    }
    first.wait_in("web", "cat /version", last);
}

#[test]
#[ignore = "needs root"]
fn a_plan_that_fails_beside_another_release_is_made_again() {
    let (up, _) = cluster();
    let file = |image: &str| {
        format!("name: shop\nservices: {{web: {{image: '{image}', command: sleep 600, stop_grace_period: 0s}}}}")
    };
    let other = Project::new(&up, &file("busybox:1"));
    let project = Project::new(&up, &file("own:1"));
    // The plan takes the image from the builder. Its first export lets the other release run, and then fails.
    let docker = Docker::new(&busybox());
    let script = format!(
        r#"#!/bin/sh
[ "$1" = save ] || exec /bin/cat {docker}/id
[ ! -e {docker}/has-failed ] || exec /bin/cat {docker}/image.tar
: > {docker}/has-failed
cd {other} && PATH=. {steer} deploy --observe 0 >&2
exit 1
"#,
        docker = docker.dir().display(),
        other = other.path().display(),
        steer = binary().display(),
    );
    write_script(&project.path().join("docker"), &script);
    has(&project.ok("deploy --observe 0"), "release shop-2 succeeded");
}

#[test]
#[ignore = "needs root"]
fn an_apply_from_elsewhere_follows_the_rules_of_a_release() {
    let (up, _) = cluster();
    let web = "{image: 'busybox:1', command: sleep 600, stop_grace_period: 0s, environment: {P: '${PASSWORD}'}}";
    let project = with_grants(&up, &format!("name: shop\nservices: {{web: {web}}}"));
    project.write("compose.override.yaml", "services: {web: {environment: {DEBUG: 'on'}}}");
    let is_debugging = || project.ok("get deployment web -n shop -o yaml").contains("DEBUG");
    let remote_apply = "apply -n shop --kubeconfig ci -f";
    has(&project.error(&format!("{remote_apply} .")), "PASSWORD");
    project.ok("apply -n shop -f .");
    assert!(is_debugging());

    project.write(".env", "PASSWORD=secret");
    has(&project.error(&format!("{remote_apply} .")), "add `-f compose.override.yaml`");
    project.ok(&format!("{remote_apply} compose.yaml"));
    project.ok(&format!("{remote_apply} ."));
    assert!(!is_debugging());
}

#[test]
#[ignore = "needs root"]
fn a_machine_without_a_node_releases_and_rolls_back_a_moved_tag() {
    let (up, _) = cluster();
    let registry = Registry::start();
    let push = |version: &str| registry.push("app:prod", &busybox().with(Layer::new().file("version", version)));
    let image = push("one");
    let service = |policy: &str| {
        format!(
            "{{image: '{image}', pull_policy: {policy}, command: sleep 600, stop_grace_period: 0s, volumes: [/data]}}"
        )
    };
    let project =
        Project::new(&up, &format!("name: shop\nservices: {{web: {}, db: {}}}", service("always"), service("missing")));
    up.kubectl().ok(&["create", "namespace", "shop"]);
    // A confined namespace may not pull from a registry on the host.
    project.write("ci", &project.ok("access grant ci --role edit -n shop --allow-host-access"));
    project.ok(DEPLOY);
    has(&project.ok(DEPLOY), "changes nothing");

    push("two");
    let printed = project.ok(DEPLOY);
    assert!(printed.contains("statefulset/web") && !printed.contains("changes statefulset/db"), "{printed}");
    project.wait_in("web", "cat /version", "two");
    project.ok("rollback --kubeconfig ci");
    project.wait_in("web", "cat /version", "one");
    project.wait_in("db", "cat /version", "one");

    registry.filter(|_, _| Response::error(404, "manifest unknown"));
    has(&project.error(DEPLOY), "cannot check for a newer");
}
