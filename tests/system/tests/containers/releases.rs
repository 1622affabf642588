//! Good and bad releases of nginx under requests: a few of the rows of `cargo xtask suite releases`.

use std::process::{Command, Stdio};
use steersman_tests::steer::binary;
use steersman_tests::tree::root;

/// These rows need neither gunicorn nor Node.js. None of them shortens `--timeout`, so a busy machine only delays them.
const ROWS: [&str; 6] =
    ["new-page", "start-first", "wrong-document-root", "syntax-error", "hostname-typo", "hostname-taken"];

#[test]
#[ignore = "needs root"]
fn the_exit_code_of_a_release_matches_what_visitors_get() {
    let output = tempfile::tempdir().unwrap();
    let mut releases = Command::new("python3");
    releases.arg("-B").arg(root().join("tests/conformance/releases.py")).arg("--steer").arg(binary());
    releases.arg("--output").arg(output.path().join("releases"));
    releases.args(ROWS.map(|row| format!("--only={row}")));
    let played = releases.stdin(Stdio::null()).output().unwrap();
    let printed = String::from_utf8_lossy(&[played.stdout, played.stderr].concat()).into_owned();
    assert!(played.status.success() && printed.contains("all 6 rows passed"), "{printed}");
}
