//! The tests of that commit's data that run its image, which is for x86-64. The suite `containers` includes this file.

#[path = "store.rs"]
mod store;
#[path = "../790b5b7/subset.rs"]
mod subset;

use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use steersman_tests::netns::Hosts;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::unpacked::program;
use steersman_tests::wait::eventually;
use store::{assert_whole, extract, opened, output, recorded, unpacked};
use subset::missing_shape;

/// Far above what a start takes.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The content of the project's volume. The image has another page at that path.
const PAGE: &str = "kept-by-the-claim";

/// Runs a test on its own host, one test at a time. All copies of the data have the same pod UIDs, and the hosts share one
/// cgroup tree, so a cluster that cleans up a pod would kill another cluster's copy of it.
fn alone(tag: &str, test: impl FnOnce() + Send) {
    static TURN: Mutex<()> = Mutex::new(());
    // A poisoned lock still comes with its guard.
    let _turn = TURN.lock();
    Hosts::new(tag).on(0, test);
}

/// Prepares a command of `steer` in the folder `data`.
fn steer(up: &SteerUp, line: &str) -> Command {
    let mut steer = Command::new(binary());
    steer.env_clear().env("KUBECONFIG", up.kubeconfig()).current_dir(recorded("")).args(line.split(' '));
    steer
}

/// Requests a page, and accepts only a certificate of the authority in `trusted`.
fn request(trusted: &Path, url: &str) -> std::process::Output {
    let mut curl = program("STEERSMAN_CURL", "curl");
    curl.args(["-qsS", "--noproxy", "*", "-m", "20", "--cacert"]).arg(trusted.join("ca.crt"));
    curl.arg(url).output().expect("curl starts")
}

fn wait_for_page(trusted: &Path, url: &str, text: &str) {
    eventually(TIMEOUT, &format!("{url} answers"), || {
        let seen = request(trusted, url);
        if seen.stdout.starts_with(text.as_bytes()) { Ok(()) } else { Err(format!("{seen:?}")) }
    });
}

#[test]
#[ignore = "needs root"]
fn the_project_runs_and_returns_to_its_first_release() {
    alone("stored-releases", || {
        let released = unpacked("raft-store");
        let up = opened(unpacked("raft-store"), &[]);
        let kubectl = up.kubectl();
        let edition = r#"{.spec.containers[0].env[?(@.name=="EDITION")].value}"#;
        let get_edition = ["get", "pod", "web-0", "--namespace=depot", &format!("--output=jsonpath={edition}")];
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);
        wait_for_page(released.path(), "https://trial.keeper.localhost", "from-the-image");
        assert_eq!(kubectl.ok(&get_edition), "second");

        output(&mut steer(&up, "rollback 1 -n depot"));
        assert_eq!(kubectl.ok(&get_edition), "first");
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);
        assert_eq!(kubectl.json(&["get", "release", "depot-3", "--namespace=depot"])["spec"]["rollbackTo"], 1);

        output(&mut steer(&up, "deploy -f project --observe 0s"));
        assert_eq!(kubectl.ok(&get_edition), "second");
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);
    });
}

#[test]
#[ignore = "needs root"]
fn the_repository_restores_the_cluster() {
    alone("stored-backup", || {
        let released = unpacked("raft-store");
        let backups = extract("repository", &[]);
        let data = Arc::new(tempfile::tempdir().expect("a temporary folder"));
        // A backup has no loaded images.
        output(Command::new("cp").arg("--archive").arg(released.path().join("images")).arg(data.path()));

        let restic = std::env::var("STEERSMAN_RESTIC").expect("`cargo xtask test --suite containers` sets it");
        let path = format!("{restic}:{}", std::env::var("PATH").expect("set"));
        let repository = format!("--backup-repository={}", backups.path().join("repository").display());
        let key = format!("--backup-key-file={}", backups.path().join("backup.key").display());
        let up = SteerUp::start_with(Options {
            data: Some(data),
            environment: vec![("PATH", path.into())],
            ..Options::with(&["--restore", "latest", &repository, &key])
        });
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);
        assert_whole(&up.kubectl());
    });
}

/// Returns the response for a path of the API, or the first JSON value that a command of `steer` prints.
fn answer(up: &SteerUp, line: &str) -> Result<Value, String> {
    if line.starts_with('/') {
        let seen = up.kubectl().run(&["get", "--raw", line]);
        return serde_json::from_str(&seen.stdout).map_err(|_| seen.to_string());
    }
    let seen = steer(up, line).output().expect("steer starts");
    let first = serde_json::Deserializer::from_slice(&seen.stdout).into_iter().next();
    first.and_then(Result::ok).ok_or_else(|| format!("{seen:?}"))
}

/// Returns whether `/metrics` fulfils a line in the form of `metrics.txt`: a type, or a metric with the names of its labels.
fn has_metric(exposition: &str, line: &str) -> bool {
    if line.starts_with('#') {
        return exposition.lines().any(|now| now == line);
    }
    let (name, labels) = line.split_once(' ').expect("a metric and its labels");
    let mut samples = exposition.lines().filter_map(|now| now.strip_prefix(name)?.strip_prefix('{'));
    samples.any(|now| labels.split(',').all(|label| format!(",{now}").contains(&format!(",{label}=\""))))
}

/// The files `answers/running_…` were recorded after the same steps. Their lists keep the first item only.
#[test]
#[ignore = "needs root"]
fn json_and_metrics_of_running_projects_stay() {
    alone("stored-answers", || {
        let released = unpacked("raft-store");
        let up = opened(unpacked("raft-store"), &[]);
        let kubectl = up.kubectl();
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);

        let archive = released.path().join("keeper.tar");
        output(steer(&up, "image save localhost/keeper:1 --data-dir").arg(released.path()).arg("-o").arg(&archive));
        output(steer(&up, "image load -n depot").arg(&archive));
        output(&mut steer(&up, "apply -f ../answers/broken"));
        let accepted = "steersman.io/accepted-findings=CommandFailed until 2999-01-01: it is a sample";
        kubectl.ok(&["annotate", "deployment", "worker", "--namespace=broken", accepted]);
        let outputs: Value = serde_json::from_str(include_str!("answers/running_outputs.json")).expect("it is JSON");
        for (line, released) in outputs.as_object().expect("an object") {
            eventually(TIMEOUT, &format!("{line} has every field"), || {
                let now = answer(&up, line)?;
                missing_shape(released, &now)
                    .map_or(Ok(()), |path| Err(format!("{path} is missing or of another type:\n{now:#}")))
            });
        }

        // The gateway counts requests without a rule only for a host whose rules have changed.
        let narrow = r#"[{"op": "replace", "path": "/spec/rules/0/http/paths/0/path", "value": "/shop"}]"#;
        kubectl.ok(&["patch", "ingress", "web", "--namespace=depot", "--type=json", "--patch", narrow]);
        eventually(TIMEOUT, "all metrics are there", || {
            request(released.path(), "https://keeper.localhost/other");
            let exposition = kubectl.ok(&["get", "--raw", "/metrics"]);
            let lines = include_str!("answers/running_metrics.txt").lines();
            let missing: Vec<_> = lines.filter(|line| !has_metric(&exposition, line)).collect();
            if missing.is_empty() { Ok(()) } else { Err(missing.join("\n")) }
        });
    });
}
