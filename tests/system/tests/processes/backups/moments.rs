//! Backups of volumes that are in use: a few of the copies of `cargo xtask suite copies`.

use super::ok;
use std::process::{Command, Stdio};
use steersman_tests::steer::binary;
use steersman_tests::tree::root;

#[test]
#[ignore = "needs root"]
fn copies_of_busy_databases_show_one_moment_or_fail() {
    let output = tempfile::tempdir().expect("a temporary folder");
    let mut copies = Command::new("python3");
    copies.arg("-B").arg(root().join("tests/conformance/copies.py")).arg("--steer").arg(binary());
    copies.arg("--postgres").arg(std::env::var_os("STEERSMAN_POSTGRES").unwrap_or_else(|| "/".into()));
    copies.arg("--output").arg(output.path().join("copies")).arg("--copies=4");
    for fault in ["none", "kill agent pause", "fill standby", "kill shims pause"] {
        copies.args(["--fault", fault]);
    }
    let finished = copies.stdin(Stdio::null()).output().expect("python3 starts");
    if !finished.status.success() {
        for log in ["client.log", "agent.log"] {
            let text = std::fs::read_to_string(output.path().join("copies").join(log)).unwrap_or_default();
            eprintln!("--- {log}\n{text}");
        }
    }
    let printed = ok(&finished);
    assert!(printed.contains("fill standby: failed") && printed.contains("4 of 4 copies are right"), "{printed}");
}
