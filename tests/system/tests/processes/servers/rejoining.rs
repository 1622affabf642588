//! Servers that return after their removal, or with less data than they had acknowledged.

use super::super::TIMEOUT;
use super::{Backend, cluster, server_token, start_error};
use std::sync::Arc;
use steersman_tests::process::Signal;
use steersman_tests::steer::SteerUp;

/// Returns the ID of a server in the group.
fn server_id(server: &SteerUp, name: &str) -> u64 {
    let group = server.kubectl().ok(&["get", "--raw", "/apis/steersman.io/v1/servers"]);
    let group: serde_json::Value = serde_json::from_str(&group).expect("JSON");
    let server = group["servers"].as_array().into_iter().flatten().find(|server| server["name"] == name);
    server.and_then(|server| server["id"].as_u64()).unwrap_or_else(|| panic!("no {name} in {group}"))
}

#[test]
fn a_removed_or_wiped_server_rejoins_with_a_new_id() {
    let first = Backend::Raft.first(&[]);
    let join = || {
        let words = ["--join", first.url(), "--token", &server_token(&first), "--server-name", "second"];
        Backend::start(&words, &[], Arc::new(tempfile::tempdir().expect("a folder")))
    };
    let remove = || cluster(&first, &["remove", "second"]).unwrap_or_else(|output| panic!("{output}"));

    let mut second = join();
    let founded = server_id(&first, "second");
    remove();
    assert!(!second.wait_for_exit(TIMEOUT).success());
    let token = server_token(&first);
    let again = ["--join", first.url(), "--token", &token, "--server-name", "second"];
    // At its old address it rejoins no group, but still learns of its removal.
    let address = second.url().trim_start_matches("https://");
    for words in [&again[..], &["--server-name", "second", "--listen", address]] {
        let output = start_error(words, second.data().path());
        assert!(
            output.contains("this server was removed from the cluster") && output.contains("with an empty directory"),
            "{output}"
        );
    }

    let mut second = join();
    let joined = server_id(&first, "second");
    assert!(joined > founded, "{joined} after {founded}");
    second.stop(Signal::KILL);
    std::fs::remove_dir_all(second.data().path().join("raft")).expect("it was there");
    let output = start_error(&again[4..], second.data().path());
    assert!(output.contains("this server's Raft log is missing") && output.contains("`steer cluster add`"), "{output}");
    // The group still has a member with its name.
    let output = start_error(&again, tempfile::tempdir().expect("a folder").path());
    assert!(
        output.contains("is already in the cluster") && output.contains("`steer cluster remove second`"),
        "{output}"
    );
    remove();
    let _third = join();
    assert!(server_id(&first, "second") > joined);
}
