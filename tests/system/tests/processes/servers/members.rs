//! `steer cluster` with a replicated store: members, voters and leader.

use super::super::TIMEOUT;
use super::{cluster, server_token};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, TryRecvError, channel};
use std::thread::JoinHandle;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::process::write_script;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::until;

/// A wrapper that runs `steer server` instead of `steer up`.
fn without_a_node(dir: &Path) -> PathBuf {
    let path = dir.join("steer");
    let script = format!("#!/bin/sh\nshift\nexec '{}' server \"$@\"\n", binary().display());
    write_script(&path, &script);
    path
}

/// Writes ConfigMaps one at a time until the sender is dropped; all must succeed. Returns their
/// number.
fn writing(kubectl: Kubectl) -> (Sender<()>, JoinHandle<usize>) {
    let (stop, stopped) = channel();
    let write = move || {
        let mut written = 0;
        while stopped.try_recv() == Err(TryRecvError::Empty) {
            kubectl.ok(&["create", "configmap", &format!("map-{written}")]);
            written += 1;
        }
        written
    };
    (stop, std::thread::spawn(write))
}

#[test]
fn servers_join_vote_and_lead_by_command_while_every_write_succeeds() {
    let dir = tempfile::tempdir().expect("a folder");
    let steer = without_a_node(dir.path());
    let start = |name: &str, more: &[&str]| {
        SteerUp::start_binary(&steer, Options::with(&[&["--server-name", name], more].concat()))
    };
    let a = start("a", &[]);
    let join = |name: &str| start(name, &["--join", a.url(), "--token", &server_token(&a)]);
    let (stop, written) = writing(a.kubectl());
    let output = |server: &SteerUp, words: &[&str]| cluster(server, words).unwrap_or_else(|output| panic!("{output}"));
    let refused = |words: &[&str], reason: &str| {
        let output = cluster(&a, words).expect_err("it is refused");
        assert!(output.contains(reason), "{output}");
    };
    let is = |server: &SteerUp, name: &str, role: &str| {
        let members = || output(server, &["members"]);
        let line = |line: &str| line.split_whitespace().take(2).eq([name, role]);
        until(TIMEOUT, &format!("{name} is a {role}"), || members().lines().any(line), members);
    };

    is(&a, "a", "leader");
    let b = join("b");
    is(&b, "b", "learner");
    refused(&["promote", "b"], "2 voters are no more fault-tolerant than 1");
    refused(&["promote", "nobody"], "nobody");
    assert!(output(&b, &["status"]).contains("servers: 2, voters: 1, further failures tolerated: 0"));

    let c = join("c");
    assert_eq!(output(&b, &["promote", "c"]), "server c is a voter\n");
    is(&a, "c", "voter");
    // It makes the number of voters odd again, so it is promoted automatically.
    is(&a, "b", "voter");
    let status = || output(&c, &["status"]);
    let robust = "\nservers: 3, voters: 3, further failures tolerated: 1\n";
    until(TIMEOUT, "all are well", || status().starts_with("leader ") && status().ends_with(robust), status);

    for (leader, via) in [("c", &b), ("a", &c)] {
        assert_eq!(output(via, &["transfer-leader", leader]), format!("server {leader} leads\n"));
        is(&b, leader, "leader");
    }
    drop(stop);
    let written = written.join().expect("every write succeeds");
    let maps = b.kubectl().ok(&["get", "configmaps", "-o", "name"]);
    assert_eq!(maps.matches("/map-").count(), written, "{maps}");
}
