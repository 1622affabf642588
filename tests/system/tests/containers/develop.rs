//! `build` and `--watch` of Compose files, with a script in place of Docker. `cargo xtask bench develop` uses buildah.

use crate::catalog::busybox;
use crate::image::{Image, Layer, digest};
use crate::{TIMEOUT, has, options};
use serde_json::json;
use std::fs;
use std::path::Path;
use std::process::Command;
use steersman_tests::process::write_script;
use steersman_tests::steer::{SteerUp, binary};
use steersman_tests::wait::{eventually, until};
use tempfile::TempDir;

const COMPOSE_FILE: &str = "
name: shop
services:
  web:
    build: .
    stop_grace_period: 0s
    develop:
      watch:
        - {path: src, action: sync, target: /app, ignore: ['*.log']}
        - {path: hooks, action: sync+exec, target: /hooks, exec: {command: cat message, working_dir: /hooks}}
        - {path: setting, action: sync+restart, target: /setting}
        - {path: Dockerfile, action: rebuild}
";

/// A directory with a program `docker`, whose builds yield the image that a test has set.
pub(crate) struct Docker(TempDir);

impl Docker {
    pub(crate) fn new(image: &Image) -> Self {
        let docker = Docker(tempfile::tempdir().unwrap());
        let dir = docker.dir().display();
        let script = format!(
            r#"#!/bin/sh
set -e
[ "$1" = build ] || exec cat {dir}/image.tar
for word; do [ "$last" != --iidfile ] || id_file=$word; last=$word; done
grep -q FROM "$last/Dockerfile" || {{ echo 'the Dockerfile has no base' >&2; exit 1; }}
cp {dir}/id "$id_file"
"#
        );
        write_script(&docker.dir().join("docker"), &script);
        docker.set_result(image);
        docker
    }

    pub(crate) fn dir(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn set_result(&self, image: &Image) {
        fs::write(self.dir().join("image.tar"), image.docker_archive(&["result:1"])).unwrap();
        fs::write(self.dir().join("id"), digest(&image.config())).unwrap();
    }

    /// Returns a `PATH` that begins with this program.
    pub(crate) fn path(&self) -> String {
        format!("{}:{}", self.dir().display(), std::env::var("PATH").unwrap())
    }
}

/// Returns an image that reads its files once, and fails when a file tells it to.
fn image(version: &str) -> Image {
    let files = Layer::new().file("version", version).file("setting", "red").file("app/lib/old", "");
    let script = "echo started $(cat /version) in $(cat /setting); until [ -e /tmp/crash ]; do sleep 0.1; done; exit 1";
    busybox().with(files).running(json!({"Cmd": ["sh", "-c", script]}))
}

/// A folder that `steer up --watch` runs.
struct Project {
    up: SteerUp,
    docker: Docker,
    folder: TempDir,
}

impl Project {
    fn start() -> Self {
        let folder = tempfile::Builder::new().prefix("my shop").tempdir().unwrap();
        for directory in ["src/lib", "hooks"] {
            fs::create_dir_all(folder.path().join(directory)).unwrap();
        }
        let files = [("compose.yaml", COMPOSE_FILE), ("Dockerfile", "FROM a"), ("setting", "red"), ("src/lib/old", "")];
        for (name, text) in files {
            fs::write(folder.path().join(name), text).unwrap();
        }
        let docker = Docker::new(&image("one"));
        let mut options = options(&["--watch", "--filename", folder.path().to_str().unwrap()]);
        options.environment.push(("PATH", docker.path().into()));
        Project { up: SteerUp::start_with(options), docker, folder }
    }

    /// Replaces a file in one step, so that the watch never sees half of it.
    fn save(&self, name: &str, text: &str) {
        let draft = self.folder.path().join("draft");
        fs::write(&draft, text).unwrap();
        fs::rename(draft, self.folder.path().join(name)).unwrap();
    }

    #[track_caller]
    fn wait_for_output(&self, text: &str) {
        until(TIMEOUT, text, || self.up.output().contains(text), || self.up.output());
    }

    /// Repeats a script until the service has one pod, in which the script prints a text.
    #[track_caller]
    fn wait_in_pod(&self, script: &str, text: &str) {
        let k = self.up.kubectl();
        eventually(TIMEOUT, script, || {
            let pods = k.run(&["get", "pods", "--namespace=shop", "--output=name"]).stdout;
            let [pod] = pods.lines().collect::<Vec<_>>()[..] else { return Err(pods.clone()) };
            let output = k.run(&["exec", "--namespace=shop", pod, "--", "sh", "-c", script]);
            if output.stdout.trim_end() == text { Ok(()) } else { Err(format!("{output}\n{}", self.up.output())) }
        });
    }

    /// Runs `steer apply` on the folder, and returns all that it prints.
    fn apply(&self, builder: &str) -> String {
        let mut steer = Command::new(binary());
        steer.env_clear().env("PATH", self.docker.path());
        steer.env("KUBECONFIG", self.up.kubeconfig()).env("HOME", self.folder.path());
        let output =
            steer.env("STEER_BUILDER", builder).args(["apply", "--filename"]).arg(self.folder.path()).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }
}

fn check_sync(project: &Project) {
    project.save("src/debug.log", "ignored");
    fs::remove_dir_all(project.folder.path().join("src/lib")).unwrap();
    project.save("src/new page", "first");
    project.wait_in_pod("cat /app/new*; echo; ls /app", "first\nnew page");
    project.save("hooks/message", "from the hook");
    project.wait_for_output("web | from the hook");
    let output = project.up.output();
    assert!(!output.contains("web: restarting"), "{output}");
}

fn check_restarts_keep_synced_files(project: &Project) {
    project.save("setting", "green");
    project.wait_for_output("web | started one in green");
    project.wait_in_pod("cat /setting; echo; ls /app", "green\nnew page");

    project.save("src/new page", "second");
    project.wait_in_pod("cat /app/new*", "second");
    let _may_end_with_the_crash =
        project.up.kubectl().run(&["exec", "--namespace=shop", "deployment/web", "--", "touch", "/tmp/crash"]);
    let starts = || project.up.output().matches("web | started one in green").count();
    until(TIMEOUT, "a start after the crash", || starts() > 1, || project.up.output());
    project.wait_in_pod("[ -e /tmp/crash ] || cat /app/new*", "second");
}

fn check_rebuild(project: &Project) {
    project.save("Dockerfile", "nothing");
    project.wait_for_output("the Dockerfile has no base");
    project.wait_for_output("compose.yaml:5: cannot build the image of web: docker failed");
    project.docker.set_result(&image("two"));
    project.save("Dockerfile", "FROM b");
    project.wait_for_output("web | started two in red");
}

fn check_later_applies(project: &Project) {
    let output = project.apply("");
    has(&output, "image shop-web unchanged");
    has(&output, "deployment.apps/web unchanged");

    let output = project.apply("none");
    has(&output, "web was not built and will run the image shop-web already on the node");
    has(&output, "deployment.apps/web unchanged");
    project.save("compose.yaml", "name: other\nservices: {web: {build: .}}\n");
    has(&project.apply("none"), "STEER_BUILDER=none turns off the built-in one");
}

#[test]
fn saved_files_reach_the_service_by_sync_restart_and_rebuild() {
    let project = Project::start();
    project.wait_for_output("web | started one in red");
    check_sync(&project);
    check_restarts_keep_synced_files(&project);
    check_rebuild(&project);
    check_later_applies(&project);
}
