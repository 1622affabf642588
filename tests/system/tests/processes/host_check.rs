//! `steer check` on this host.

use std::net::TcpListener;
use std::process::Command;
use steersman_tests::process::using_dir;
use steersman_tests::steer::binary;

#[test]
fn a_port_in_use_is_an_error_and_nothing_stays() {
    let dir = tempfile::tempdir().expect("a directory");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("an address").to_string();
    let mut check = Command::new(binary());
    let output = check
        .args(["check", "--listen", &address, "--data-dir"])
        .arg(dir.path().join("new"))
        .output()
        .expect("steer starts");
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(
        text.lines().any(|line| line.starts_with("error") && line.contains(&address) && line.ends_with("--listen")),
        "{text}"
    );
    for subject in ["kernel", "namespaces", "cgroups", "nftables", "clock", "disk"] {
        assert!(text.lines().any(|line| line.split_whitespace().nth(1) == Some(subject)), "no {subject} in {text}");
    }
    assert_eq!(std::fs::read_dir(dir.path()).expect("readable").count(), 0);
    steersman_tests::wait::until(
        std::time::Duration::from_secs(30),
        "its processes end",
        || using_dir(dir.path()).is_empty(),
        String::new,
    );
}
