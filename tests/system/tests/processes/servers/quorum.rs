//! Loss of the quorum: responses of a remaining server, and its status of the others.

use super::super::TIMEOUT;
use super::{Backend, cluster, server_token, start_error};
use std::sync::Arc;
use steersman_tests::process::{Signal, signal};
use steersman_tests::wait::eventually;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

#[test]
fn five_servers_tolerate_two_failures_but_not_three() {
    let together = Backend::Raft;
    let mut servers = vec![together.first(&[])];
    for _ in 1..5 {
        servers.push(together.another(&servers[0], &[]));
    }
    let last = servers.pop().expect("five are there");
    let says = |words: &str| {
        eventually(TIMEOUT, "the group says so", || match cluster(&last, &["status"]) {
            Ok(output) if output.contains(words) => Ok(()),
            output => Err(format!("{output:?}")),
        });
    };
    says("servers: 5, voters: 5, further failures tolerated: 2");
    // The leader and one follower.
    for mut server in servers.drain(..2) {
        server.stop(Signal::KILL);
    }
    let k = last.kubectl();
    let written = || k.run(&["label", "namespace", "default", "with=three", "--overwrite"]);
    eventually(TIMEOUT, "three go on", || match written() {
        output if output.status == Some(0) => Ok(()),
        output => Err(output.to_string()),
    });
    servers.remove(0).stop(Signal::KILL);
    // A server that had contact with a quorum just before may still serve reads.
    eventually(TIMEOUT, "two do not", || match k.run(&["get", "--raw", MAPS]) {
        output if output.to_string().contains("no quorum") => Ok(()),
        output => Err(output.to_string()),
    });
}

#[test]
fn without_a_quorum_only_stale_reads_succeed() {
    let together = Backend::Raft;
    let first = together.first(&[]);
    let second = together.another(&first, &[]);
    let third = together.another(&first, &["--server-name", "third"]);
    let k = second.kubectl();
    together.wait_for_voters(&k);
    k.ok(&["create", "configmap", "before"]);
    let token = server_token(&second);
    // The leader and one follower.
    let others = [first.pid(), third.pid()];
    assert!(others.iter().all(|pid| signal(*pid, Signal::STOP)));

    for path in [MAPS.to_owned(), format!("{MAPS}/before")] {
        let output = k.ok(&["get", "--raw", &format!("{path}?resourceVersion=0")]);
        assert!(output.contains("\"name\":\"before\""), "{output}");
    }
    let new = tempfile::tempdir().expect("a folder");
    let join = ["--join", second.url(), "--token", &token];
    let reason = "no quorum";
    // Each request waits until its timeout, so they run concurrently.
    std::thread::scope(|scope| {
        for path in [&format!("{MAPS}/before"), MAPS] {
            let k = &k;
            let path = path.to_owned();
            scope.spawn(move || k.fails(&["get", "--raw", &path], &["(Timeout)", reason]));
        }
        scope.spawn(|| {
            let map = r#"{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "late"}}"#;
            let words = ["(Timeout)", reason, "the outcome of this write is unknown"];
            k.fails_with(&["create", "--raw", MAPS, "-f", "-"], map, &words);
        });
        scope.spawn(|| {
            let output = start_error(&join, new.path());
            assert!(output.contains("joining") && output.contains(reason), "{output}");
        });
        for (words, reason) in [
            (&["add", "--token-only"][..], reason),
            (&["remove", "third", "--force"], "a majority of the servers is unreachable"),
        ] {
            let second = &second;
            scope.spawn(move || {
                let output = cluster(second, words).expect_err("no quorum");
                assert!(output.contains(reason), "{output}");
            });
        }
    });
    let output = cluster(&second, &["status"]).expect("the status is served locally");
    assert!(output.contains("no leader elected"), "{output}");

    assert!(others.iter().all(|pid| signal(*pid, Signal::CONT)));
    eventually(TIMEOUT, "the newest state is read again", || {
        let read = k.run(&["get", "--raw", MAPS]);
        if read.status == Some(0) { Ok(()) } else { Err(read.to_string()) }
    });
    // The rejection neither used up the token nor left any data.
    let _fourth = Backend::start(&join, &[], Arc::new(new));
}
