//! All supported versions of kubectl against a running `steer up`.
//!
//! Each test has its own namespace per kubectl. Tests that change nodes start their own cluster.

mod auth;
mod autoscale;
mod commands;
mod compat;
mod custom;
mod delete;
mod diagnosis;
mod discovery;
mod dumps;
mod functions;
mod get;
mod jobs;
mod kinds;
mod logs;
mod mirror;
mod nodes;
mod objects;
mod plugin;
mod probes;
mod quotas;
mod rebalance;
mod rollout;
mod server_side;
mod services;
mod sets;
mod streams;
mod top;
mod volumes;
mod why;

use std::sync::OnceLock;
use std::time::Duration;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::SteerUp;

/// Timeout for operations that take about a second on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The cluster shared by the tests in this file; it stops when the test process ends.
fn cluster() -> &'static SteerUp {
    static CLUSTER: OnceLock<SteerUp> = OnceLock::new();
    CLUSTER.get_or_init(SteerUp::start)
}

/// Runs a test with every kubectl, each with its own namespace, which is deleted afterwards.
fn each(purpose: &str, test: impl Fn(&Kubectl)) {
    for kubectl in cluster().kubectls() {
        eprintln!("--- kubectl 1.{}", kubectl.minor());
        let kubectl = kubectl.in_new_namespace(purpose);
        test(&kubectl);
        kubectl.ok(&["delete", "namespace", kubectl.namespace(), "--wait=false"]);
    }
}

/// Applies a valid manifest.
#[track_caller]
fn apply(kubectl: &Kubectl, manifest: &str) -> String {
    kubectl.ok_with(&["apply", "--filename", "-"], manifest)
}

/// Asserts that a text contains a part.
#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in:\n{text}");
}
