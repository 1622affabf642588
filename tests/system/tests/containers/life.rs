//! The life of an application on three servers: a few of the steps of `cargo xtask suite life`.

use std::process::{Command, Stdio};
use steersman_tests::steer::binary;
use steersman_tests::tree::root;

/// The results of these steps depend on no time limit, and they stop no server.
const STEPS: [&str; 6] = ["failed-migration", "crash", "two-at-once", "rollback", "one-off", "wrong-shell"];

#[test]
#[ignore = "needs root"]
fn the_reported_version_answers_and_keeps_its_rows_after_each_step() {
    let output = tempfile::tempdir().unwrap();
    let mut life = Command::new("python3");
    life.arg("-B").arg(root().join("tests/conformance/life.py")).arg("--steer").arg(binary());
    life.arg("--output").arg(output.path().join("life")).arg("--seed=1");
    life.args(STEPS.map(|step| format!("--only={step}")));
    let played = life.stdin(Stdio::null()).output().unwrap();
    let printed = String::from_utf8_lossy(&[played.stdout, played.stderr].concat()).into_owned();
    assert!(played.status.success() && printed.contains("steps have passed"), "{printed}");
}
