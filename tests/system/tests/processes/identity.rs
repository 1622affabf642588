//! Agents whose machine is replaced or revoked, and how they are stopped.

use super::{TIMEOUT, serving, version};
use std::process::Command;
use steersman_tests::agent::token;
use steersman_tests::kubectl::{Output, Running};
use steersman_tests::manifests::Web;
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::until;

/// The data directory of an agent. Dropping it ends all processes there.
struct Machine(tempfile::TempDir);

impl Machine {
    fn new() -> Self {
        Machine(tempfile::tempdir().expect("a temporary folder"))
    }

    fn steer(&self, args: &[&str]) -> Running {
        let mut command = Command::new(binary());
        command.args(args).arg("--data-dir").arg(self.0.path());
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default()).env("HOME", self.0.path());
        Running::start(command)
    }

    fn agent(&self, up: &SteerUp, more: &[&str]) -> Running {
        self.steer(&[&["agent", "--server", up.url(), "--node-name", "worker"], more].concat())
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        process::kill_all_using(self.0.path());
    }
}

fn cluster() -> SteerUp {
    SteerUp::start_with(Options::with(&["--default-runtime", "process", "--nodes", "0"]))
}

/// Runs one pod, and waits for its process.
fn run(up: &SteerUp, version: &str) {
    up.kubectl().ok_with(&["apply", "-f", "-"], &Web { replicas: 1, version, ..Web::named("web") }.deployment());
    until(TIMEOUT, "the pod runs", || serving(version).len() == 1, || up.output());
}

#[track_caller]
fn is_expelled(output: &Output, reason: &str) {
    let explains = output.stderr.contains(reason) && output.stderr.contains("steer token create");
    assert!(output.status == Some(1) && explains, "{output}");
}

#[test]
fn a_replaced_machine_that_returns_ends_its_pods() {
    let up = cluster();
    let version = version("replaced");
    let first = Machine::new();
    let used = token(&up);
    let agent = first.agent(&up, &["--token", &used]);
    run(&up, &version);
    let old = serving(&version);
    assert!(process::signal(agent.pid(), Signal::KILL));
    agent.finish(TIMEOUT);
    up.kubectl().ok(&["delete", "node", "worker"]);
    let second = Machine::new();
    let successor = second.agent(&up, &["--token", &token(&up)]);
    successor.wait_for_output(TIMEOUT, "joined as worker");
    assert!(serving(&version).is_superset(&old));

    let returned = first.agent(&up, &["--token", &used]).finish(TIMEOUT);
    is_expelled(&returned, "another machine joined as worker");
    assert_eq!(returned.stdout, "");
    assert!(serving(&version).is_disjoint(&old));
}

#[test]
fn a_copy_of_a_data_directory_replaces_its_original() {
    let up = cluster();
    let original = Machine::new();
    let agent = original.agent(&up, &["--token", &token(&up)]);
    agent.wait_for_output(TIMEOUT, "joined as worker");
    let clone = Machine::new();
    for file in ["membership.json", "place"] {
        std::fs::copy(original.0.path().join(file), clone.0.path().join(file)).expect("copied");
    }
    let _successor = clone.agent(&up, &[]);
    is_expelled(&agent.finish(2 * TIMEOUT), "another machine joined as worker");
    is_expelled(&original.agent(&up, &[]).finish(TIMEOUT), "another machine joined as worker");
    run(&up, &version("copied"));
}

#[test]
fn a_revoked_agent_ends_its_pods_and_returns_with_a_new_token() {
    let up = cluster();
    let version = version("revoked");
    let machine = Machine::new();
    let agent = machine.agent(&up, &["--token", &token(&up), "--leave-pods"]);
    run(&up, &version);
    let revoked = up.kubectl().with_program(binary()).ok(&["node", "revoke", "worker"]);
    assert!(revoked.contains("steer delete node worker"), "{revoked}");
    is_expelled(&agent.finish(2 * TIMEOUT), "worker was revoked");
    assert!(serving(&version).is_empty());
    is_expelled(&machine.agent(&up, &[]).finish(TIMEOUT), "worker was revoked");

    let _again = machine.agent(&up, &["--token", &token(&up)]);
    until(TIMEOUT, "the pod runs again", || serving(&version).len() == 1, || up.output());
}

#[test]
fn down_stops_an_agent_with_its_pods_also_in_the_background() {
    let up = cluster();
    let version = version("down");
    let machine = Machine::new();
    let down = || {
        let output = machine.steer(&["down"]).finish(2 * TIMEOUT);
        assert!(output.status == Some(0) && output.stdout.starts_with("the agent in "), "{output}");
        assert!(serving(&version).is_empty());
    };
    let agent = machine.agent(&up, &["--token", &token(&up)]);
    agent.wait_for_output(TIMEOUT, "joined as worker");
    run(&up, &version);
    down();
    assert_eq!(agent.finish(TIMEOUT).status, Some(0));

    let detached = machine.agent(&up, &["--detach"]).finish(TIMEOUT);
    assert!(detached.status == Some(0) && detached.stdout.contains("steer down --data-dir"), "{detached}");
    until(TIMEOUT, "the pod runs again", || serving(&version).len() == 1, || up.output());
    down();
}
