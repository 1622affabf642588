//! Opens the data of that commit, for `data.rs` and `containers.rs`. `data/README.md` says how it was made.

use super::subset::missing;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{Options, SteerUp};
use tempfile::TempDir;

pub(crate) fn recorded(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released/4351f4f0/data").join(file)
}

pub(crate) fn output(command: &mut Command) -> String {
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub(crate) fn extract(name: &str, more: &[&str]) -> TempDir {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--gzip", "--directory"]).arg(folder.path()).args(more);
    output(tar.arg("--file").arg(recorded(&format!("{name}.tar.gz"))));
    folder
}

/// Unpacks a data directory.
pub(crate) fn unpacked(name: &str) -> Arc<TempDir> {
    let folder = extract(name, &["--strip-components=1"]);
    move_trends_to_the_last_hour(&folder.path().join("trends-1.json"));
    Arc::new(folder)
}

/// A server drops figures that are older than a week. The file has two minutes, both as text and as minutes since 1970.
fn move_trends_to_the_last_hour(file: &Path) {
    let mut trends = std::fs::read_to_string(file).expect("it is there");
    let start = Timestamp::now() - SignedDuration::from_mins(30);
    for (offset, minute) in [(0, "2027-01-03T11:50"), (1, "2027-01-03T11:51")] {
        let old: Timestamp = format!("{minute}:00Z").parse().expect("a time");
        let new = start + SignedDuration::from_mins(offset);
        trends = trends.replace(minute, &new.strftime("%Y-%m-%dT%H:%M").to_string());
        trends = trends.replace(&format!("[{},", old.as_second() / 60), &format!("[{},", new.as_second() / 60));
    }
    std::fs::write(file, trends).expect("written");
}

/// Opens a data directory with the node that it was left by. By default, its kept logs would expire after a week.
pub(crate) fn opened(data: Arc<TempDir>, more: &[&str]) -> SteerUp {
    let flags = [&["--node-name", "node-1", "--pod-log-retention", "36500d"], more].concat();
    SteerUp::start_with(Options { data: Some(data), ..Options::with(&flags) })
}

/// Checks that each recorded object has its UID, its field managers and its fields. A later release may add fields.
pub(crate) fn assert_whole(kubectl: &Kubectl) {
    for line in std::fs::read_to_string(recorded("raft-store.lines")).expect("it is there").lines() {
        let released: Value = serde_json::from_str(line).expect("a line is a list");
        let kind = released[0].as_str().expect("a resource");
        let name = released[1].as_str().expect("a name");
        let mut get = vec!["get", kind, name, "--namespace=depot"];
        // kubectl 1.20 always shows them.
        get.extend((kubectl.minor() > 20).then_some("--show-managed-fields"));
        let object = kubectl.json(&get);
        let entries = object["metadata"]["managedFields"].as_array().into_iter().flatten();
        let managers: Vec<_> = entries.filter(|entry| entry["operation"] == "Apply").map(|e| &e["manager"]).collect();
        let now = json!([kind, name, object["metadata"]["uid"], managers, object]);
        assert_eq!(missing(&released, &now), None, "{line}\nnow: {now}");
    }
}
