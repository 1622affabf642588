//! Updates that go wrong, and a project on a machine without a node.

use super::project::Project;
use crate::catalog::{self, busybox};
use crate::image::Layer;
use crate::{TIMEOUT, cluster, has};
use serde_json::json;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;
use steersman_tests::wait::until;

/// The migration takes its keys from the application, as in many projects.
const SHOP: &str = r#"
name: shop
x-app: &app {image: "busybox:1", restart: always, stop_grace_period: 0s, volumes: ["data:/data"], env_file: release}
services:
  migrate:
    <<: *app
    command: sh -c 'echo $$VERSION >> /data/runs; [ $$VERSION != bad ] || { echo "ERROR no such table"; exit 3; }'
  web:
    <<: *app
    command: sleep 600
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes:
  data:
"#;

#[test]
#[ignore = "needs root"]
fn a_failed_migration_runs_once_and_leaves_the_service_running() {
    let (up, _) = cluster();
    let project = Project::new(&up, SHOP);
    let in_web = |script: &str, text: &str| {
        let printed = || project.run("exec web-0 -n shop -- sh -c", &[script], "").stdout;
        until(TIMEOUT, text, || printed() == text.as_bytes(), || project.ok("get pods -n shop"));
    };
    project.write("release", "VERSION=one");
    project.ok("apply -f . --wait");
    in_web("touch /first; echo $VERSION", "one\n");

    project.write("release", "VERSION=bad");
    has(&project.error("apply -f . --wait"), "ERROR no such table");
    in_web("ls /first; cat /data/runs", "/first\none\nbad\n");
    let why = project.run("why statefulset/web -n shop", &[], "").stdout;
    has(
        &String::from_utf8_lossy(&why),
        "its old containers are kept until service migrate is complete, but it has failed",
    );
    project.ok("delete pod web-0 -n shop");
    in_web("ls /first; echo $VERSION", "one\n");

    project.ok("compose up -d --no-deps web");
    in_web("echo $VERSION", "bad\n");
    project.write("release", "VERSION=two");
    project.ok("apply -f . --wait");
    in_web("echo $VERSION; cat /data/runs", "two\none\nbad\ntwo\n");
}

#[test]
#[ignore = "needs root"]
fn small_files_reach_the_cluster_from_a_machine_that_sees_no_node() {
    let (up, _) = cluster();
    let web = "{image: 'busybox:1', command: sleep 600, stop_grace_period: 0s, \
        volumes: ['./conf:/etc/app:ro', './start.sh:/start.sh:ro']}";
    let project = Project::new(&up, &format!("name: site\nservices:\n  web: {web}\n"));
    project.write("conf/sites/a.conf", "one");
    project.write("start.sh", "#!/bin/sh\necho started");
    fs::set_permissions(project.path().join("start.sh"), Permissions::from_mode(0o750)).unwrap();
    fs::write(project.path().join("conf/key.der"), [0xff, 0, 0xfe]).unwrap();
    fs::create_dir(project.path().join("conf/empty")).unwrap();
    up.kubectl().ok(&["create", "namespace", "site"]);
    // A grant for one namespace may not list nodes.
    project.write("grant", &project.ok("access grant ci --role edit -n site"));
    let apply = || project.run("apply -f . -n site --kubeconfig grant", &[], "");
    assert!(apply().status.success(), "{:?}", apply());
    let script = "/start.sh; cd /etc/app; find . -type f | sort; od -An -tx1 key.der; cat sites/a.conf";
    let files = "started\n./empty/.keep\n./key.der\n./sites/a.conf\n ff 00 fe";
    project.wait_in("web", script, &format!("{files}\none"));

    project.write("conf/sites/a.conf", "two");
    assert!(apply().status.success());
    project.wait_in("web", "cat /etc/app/sites/a.conf", "two");
    project.ok("rollout undo deployment/web -n site");
    project.wait_in("web", "cat /etc/app/sites/a.conf", "one");

    let other = tempfile::NamedTempFile::new().unwrap();
    symlink(other.path(), project.path().join("conf/link")).unwrap();
    has(&String::from_utf8_lossy(&apply().stderr), "points outside the project directory through the symlink");
}

fn git(folder: &Path, line: &str) -> String {
    let mut git = Command::new("git");
    git.args(["-c", "user.name=A", "-c", "user.email=a@example.test"]).args(line.split(' '));
    let output = git.current_dir(folder).env("GIT_CONFIG_GLOBAL", "/dev/null").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
}

#[test]
#[ignore = "needs root"]
fn a_crash_is_traced_to_its_image_and_its_commit() {
    let publish = |script: &str| {
        let image = busybox().with(Layer::new().file("script", script)).running(json!({"Cmd": ["sh", "/script"]}));
        catalog::registry().push("library/traced:latest", &image);
    };
    let (up, _) = cluster();
    let web = "{image: traced, pull_policy: always, restart: always, stop_grace_period: 0s}";
    let project = Project::new(&up, &format!("name: app\nservices:\n  web: {web}\n"));
    let paths = std::env::var_os("PATH").unwrap();
    let program = std::env::split_paths(&paths).map(|folder| folder.join("git")).find(|path| path.exists());
    symlink(program.expect("git is installed"), project.path().join("git")).unwrap();
    project.write(".gitignore", ".*\n");
    let commit = || {
        git(project.path(), "add .");
        git(project.path(), "commit --allow-empty -m next");
        git(project.path(), "rev-parse --short HEAD")
    };
    git(project.path(), "init");
    let first = commit();
    publish("exec sleep 600");
    project.ok("apply -f . --wait");
    let second = commit();
    has(&project.ok("apply -f ."), "deployment.apps/web unchanged");

    project.write("draft", "");
    publish("exit 7");
    project.ok("apply -f .");
    let why = || String::from_utf8_lossy(&project.run("why -n app", &[], "").stdout).into_owned();
    until(TIMEOUT, "the finding", || why().contains("the image of service web was replaced (new image traced"), why);
    let history = project.ok("rollout history deployment/web -n app");
    let lines: Vec<&str> = history.lines().skip(2).collect();
    assert!(
        lines[0].contains("created with image traced") && lines[0].ends_with(&format!("commit {first}")),
        "{history}"
    );
    assert!(lines[1].ends_with(&format!("commit {second}-dirty")), "{history}");
}
