//! Rotation of encryption keys with several servers, without interruption. With a shared database,
//! a server that was away receives missing keys from the others. With a replicated store, it reads
//! them from the log.

use super::TIMEOUT;
use super::servers::Backend;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::eventually;

/// Requests a key rotation from a server; returns its error message.
fn rotate(up: &SteerUp) -> Result<(), String> {
    let mut command = Command::new(binary());
    let output = command.args(["secrets", "rotate"]).env("KUBECONFIG", up.kubeconfig()).output().expect("it starts");
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

/// Returns the keys of a server in file order.
fn keys(up: &SteerUp) -> Vec<String> {
    let text = std::fs::read_to_string(up.data().path().join("encryption.keys")).expect("it is there");
    text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
}

/// Returns the number of Secrets that can be read unchanged.
fn count_readable(kubectl: &Kubectl) -> usize {
    let path = "jsonpath={.items[*].data.name}";
    kubectl.ok(&["get", "secrets", "-l", "bird", "-o", path]).matches("Y2FuYXJ5").count()
}

/// Writes Secrets until stopped and returns their number.
fn write(kubectl: &Kubectl, writer: usize, stop: &AtomicBool) -> usize {
    let mut written = 0;
    while !stop.load(Ordering::Relaxed) || written == 0 {
        let secret = format!(
            r#"{{"apiVersion": "v1", "kind": "Secret", "metadata": {{"name": "bird-{writer}-{written}", "labels": {{"bird": ""}}}},
                "stringData": {{"name": "canary"}}}}"#
        );
        kubectl.ok_with(&["create", "-f", "-"], &secret);
        written += 1;
    }
    written
}

/// Rotates the keys on each of these servers while Secrets are written through every kubectl.
/// Returns the number of Secrets.
fn rotate_under_load(kubectls: &[Kubectl], servers: [&SteerUp; 2]) -> usize {
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let stop = &stop;
        let writers = kubectls.iter().enumerate();
        let writers: Vec<_> =
            writers.map(|(writer, kubectl)| scope.spawn(move || write(kubectl, writer, stop))).collect();
        let rotated = servers.map(rotate);
        stop.store(true, Ordering::Relaxed);
        assert_eq!(rotated, [Ok(()), Ok(())]);
        writers.into_iter().map(|writer| writer.join().expect("nothing was refused")).sum()
    })
}

#[test]
fn all_servers_of_a_database_change_their_keys_together() {
    let together = Backend::on_postgres("rotation");
    let Backend::Database(url, _) = &together else { unreachable!("it is one") };
    let mut first = together.first(&[]);
    let mut second = together.another(&first, &[]);
    let mut third = together.another(&first, &[]);
    let kubectls = [&first, &second, &third].map(SteerUp::kubectl);
    let written = rotate_under_load(&kubectls, [&second, &first]);
    for kubectl in &kubectls {
        assert_eq!(count_readable(kubectl), written);
    }
    assert_eq!(keys(&first).len(), 3);
    assert_eq!([keys(&second), keys(&third)], [keys(&first), keys(&first)]);

    // A server that has just left may return, so the rotation waits until it counts as gone.
    let gone = third.url().rsplit(':').next().expect("a port").to_owned();
    third.stop(Signal::KILL);
    let refused = rotate(&first).expect_err("one lacks the key");
    assert!(refused.contains(&gone) && refused.contains("did not store the new encryption key"), "{refused}");
    assert_eq!(count_readable(&kubectls[1]), written, "all Secrets are readable");
    eventually(TIMEOUT, "the one that is away is no longer waited for", || rotate(&first));
    let data = third.data();
    let mut late = Command::new(binary());
    late.args(["up", "--nodes", "0", "--listen", "127.0.0.1:0", "--store", url, "--data-dir"]).arg(data.path());
    let output = late.output().expect("it starts");
    let output = String::from_utf8_lossy(&output.stderr);
    assert!(output.contains("copy it from another server"), "{output}");

    // The newest key is sufficient for all existing data.
    let newest = keys(&first).swap_remove(0);
    for up in [&mut first, &mut second] {
        up.stop(Signal::KILL);
    }
    std::fs::write(data.path().join("encryption.keys"), newest).expect("writable");
    let args = Options::with(&["--nodes", "0", "--store", url]).args;
    let again = SteerUp::start_with(Options { args, data: Some(data), ..Options::default() });
    assert_eq!(count_readable(&again.kubectl()), written);
}

#[test]
fn all_servers_of_a_group_change_their_keys_together() {
    let together = Backend::Raft;
    let first = together.first(&[]);
    let second = together.another(&first, &[]);
    let mut third = together.another(&first, &[]);
    let kubectls = [&first, &second].map(SteerUp::kubectl);
    together.wait_for_voters(&kubectls[0]);
    third.stop(Signal::KILL);
    let written = rotate_under_load(&kubectls, [&second, &first]);
    // After a consistent read, a follower has applied the last rotation.
    assert_eq!(count_readable(&kubectls[1]), written);
    assert_eq!((keys(&first).len(), keys(&second)), (3, keys(&first)));
    // It reads the missed keys from the log before the data that needs them.
    let third = SteerUp::start_with(Options { data: Some(third.data()), ..Options::with(&["--nodes", "0"]) });
    assert_eq!(keys(&third), keys(&first));
    for up in [&first, &second, &third] {
        assert_eq!(count_readable(&up.kubectl()), written);
    }
}
