//! The data directories and databases of 0.1.0.

use crate::sample::{Sample, TIMEOUT};
use crate::subset::missing;
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::postgres::Postgres;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::eventually;
use tempfile::TempDir;

static SAMPLE: Sample = Sample::of("790b5b7");

/// The kinds whose objects the sample's README counts.
const KINDS: &str = "namespaces,configmaps,secrets,services,deployments,replicasets,statefulsets,daemonsets,jobs,cronjobs,\
    horizontalpodautoscalers,persistentvolumeclaims,persistentvolumes,poddisruptionbudgets,resourcequotas,priorityclasses,\
    controllerrevisions";

/// Unpacks one folder of the archive.
fn unpacked(name: &str) -> Arc<TempDir> {
    // The parent of a pod's mountPath. A pod cannot add it to a `/tmp` with very many entries.
    std::fs::create_dir_all("/tmp/steersman-released").expect("a folder");
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--xz", "--strip-components=1", "--directory"]).arg(folder.path());
    tar.arg("--file").arg(SAMPLE.path("data.tar.xz"));
    let output = tar.arg(name).output().expect("tar starts");
    assert!(output.status.success(), "cannot unpack {name}: {}", String::from_utf8_lossy(&output.stderr));
    Arc::new(folder)
}

/// Opens a data directory with the node that it was left by.
fn opened(data: Arc<TempDir>, more: &[&str]) -> SteerUp {
    let words = [&["--node-name", "node-1", "--default-runtime", "process"], more].concat();
    SteerUp::start_with(Options { data: Some(data), ..Options::with(&words) })
}

/// Checks that a cluster has every object of the release with the fields that it had. A later release may add objects and fields.
fn assert_whole(kubectl: &Kubectl, name: &str) {
    let expected =
        std::fs::read_to_string(unpacked("expected").path().join(format!("{name}.jsonl"))).expect("it is there");
    let found = kubectl.json(&["get", KINDS, "--all-namespaces"]);
    let found = found["items"].as_array().expect("a list has items");
    let id = |object: &Value| {
        let metadata = &object["metadata"];
        (object["kind"].clone(), metadata["namespace"].clone(), metadata["name"].clone())
    };
    let mut problems = Vec::new();
    for line in expected.lines() {
        let released: Value = serde_json::from_str(line).expect("a line is an object");
        match found.iter().find(|object| id(object) == id(&released)) {
            None => problems.push(format!("missing: {line}")),
            Some(object) => problems.extend(missing(&released, object).map(|path| format!("{path} differs: {line}"))),
        }
    }
    assert!(problems.is_empty(), "{} problems in {name}:\n{}", problems.len(), problems.join("\n"));
}

/// Checks what the lines of [`assert_whole`] do not say: Secrets can be read, pods run, jobs keep their outcome, and a rollout can be undone.
fn assert_works(kubectl: &Kubectl, pods: usize) {
    let shop = |words: &[&str]| kubectl.ok(&[&["--namespace", "shop"], words].concat());
    let code = shop(&["get", "secret", "door", "--output", "jsonpath={.data.code}"]);
    assert_eq!(code, "b3Blbi1zZXNhbWUtNDcxMQ==", "open-sesame-4711");
    for (job, condition) in [("once", "Complete"), ("broken", "Failed")] {
        let path = format!("jsonpath={{.status.conditions[?(@.type==\"{condition}\")].status}}");
        assert_eq!(shop(&["get", "job", job, "--output", &path]), "True", "job {job}");
    }
    eventually(TIMEOUT, "the pods run", || {
        let seen = shop(&["get", "pods"]);
        if seen.matches(" 1/1 ").count() == pods { Ok(()) } else { Err(seen) }
    });
    let revision = "jsonpath={.metadata.annotations.deployment\\.kubernetes\\.io/revision}";
    assert_eq!(shop(&["get", "deployment", "web", "--output", revision]), "3");
    shop(&["rollout", "undo", "deployment/web", "--to-revision=1"]);
    shop(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    let version = "jsonpath={.spec.template.spec.containers[0].env[?(@.name==\"VERSION\")].value}";
    assert_eq!(shop(&["get", "deployment", "web", "--output", version]), "1");
}

/// The file that a pod wrote into its volume.
fn note(data: &Path) -> String {
    let volumes = std::fs::read_dir(data.join("nodes/node-1/volumes")).expect("there are volumes");
    let notes: Vec<_> = volumes.flatten().map(|volume| volume.path().join("note")).collect();
    assert_eq!(notes.len(), 1, "{notes:?}");
    std::fs::read_to_string(&notes[0]).expect("it has the file")
}

/// Opens a folder of the archive and checks all of it.
fn check(name: &str, more: &[&str]) {
    let up = opened(unpacked(name), more);
    let kubectl = up.kubectl();
    assert_whole(&kubectl, name);
    assert_works(&kubectl, 5);
    assert_eq!(note(up.data().path()), "kept-by-the-claim\n");
}

#[test]
fn the_default_store_opens() {
    check("raft-store", &[]);
}

#[test]
fn a_store_with_a_snapshot_opens() {
    check("raft-snapshot", &[]);
}

#[test]
fn a_store_left_by_a_kill_has_every_acknowledged_write() {
    check("left-by-kill", &[]);
}

#[test]
fn a_store_of_sqlite_opens() {
    let data = unpacked("sqlite-store");
    let place = format!("sqlite:{}", data.path().join("objects.sqlite").display());
    let up = opened(data, &["--store", &place]);
    assert_whole(&up.kubectl(), "sqlite-store");
    assert_works(&up.kubectl(), 5);
}

#[test]
fn a_saved_state_loads() {
    let saved = unpacked("saved");
    let data = Arc::new(tempfile::tempdir().expect("a temporary folder"));
    std::fs::copy(saved.path().join("encryption.keys"), data.path().join("encryption.keys")).expect("copied");
    let mut load = Command::new(binary());
    load.args(["backup", "restore"]).arg(saved.path().join("shop.state")).arg("--data-dir").arg(data.path());
    let output = load.output().expect("steer starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let up = opened(data, &[]);
    // The cluster that was saved.
    assert_whole(&up.kubectl(), "raft-store");
    // Files of volumes are not in a saved state, so the pod with a claim waits.
    assert_works(&up.kubectl(), 4);
}

#[test]
fn a_dump_of_postgresql_opens() {
    let postgres = Postgres::start();
    postgres.run("public", "CREATE ROLE steersman");
    postgres.restore(&std::fs::read_to_string(unpacked("postgres").path().join("steersman.sql")).expect("it is there"));
    let up = opened(unpacked("postgres-keys"), &["--store", &postgres.url("public")]);
    assert_whole(&up.kubectl(), "postgres");
    assert_works(&up.kubectl(), 5);
}

/// The addresses of the three servers are in their data.
#[test]
fn three_servers_find_each_other_again() {
    let start = |command: &'static str, number: u16| {
        let listen = Some(format!("127.0.0.1:{}", 21442 + number));
        let nodes: &[&str] = if command == "up" { &["--node-name", "node-1"] } else { &[] };
        let words = [&["--default-runtime", "process"], nodes].concat();
        let data = Some(unpacked(&format!("server-{number}")));
        // None of them is ready before a second one answers.
        std::thread::spawn(move || SteerUp::start_command(command, Options { data, listen, ..Options::with(&words) }))
    };
    let starting = [start("up", 1), start("server", 2), start("server", 3)];
    let servers = starting.map(|server| server.join().expect("it starts"));
    for server in &servers {
        assert_whole(&server.kubectl(), "three-servers");
    }
    assert_works(&servers[2].kubectl(), 5);
}
