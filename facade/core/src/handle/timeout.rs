//! Timeout errors that include the cluster's last state.

use std::fmt::Write as _;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::snapshot::Snapshot;
use steersman_domain::{Node, Pod};

/// Maximum number of pods in the error: enough to see the cause, and short enough to read.
const MAX_PODS_SHOWN: usize = 40;
/// An error returned when a condition is not met in time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("timed out after {within:?} waiting for: {what}\n{state}{last}")]
pub struct Timeout {
    /// A description of the condition.
    pub what: String,
    /// The timeout, measured on the cluster's clock.
    pub within: Duration,
    /// The state of the nodes and pods when the wait timed out.
    pub state: String,
    /// The most recent changes, if the cluster records them.
    pub last: String,
}

impl Timeout {
    pub(crate) fn new(what: &str, within: Duration, snapshot: &Snapshot, last: &str) -> Self {
        Timeout { what: what.to_owned(), within, state: format_state(snapshot), last: last.to_owned() }
    }
}

/// An error returned when a wait ends before its condition is met.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WaitError {
    /// The condition was not met in time.
    #[error(transparent)]
    Timeout(#[from] Timeout),
    /// The API is unavailable, or rejected the watch.
    #[error(transparent)]
    Api(#[from] ApiError),
}

/// Formats the nodes and pods, one line each.
fn format_state(snapshot: &Snapshot) -> String {
    let mut text = String::new();
    // Writing into a string cannot fail.
    for node in snapshot.all::<Node>() {
        let ready = if node.is_ready() { "ready" } else { "not ready" };
        let taints: Vec<&str> = node.spec.taints.iter().map(|taint| taint.key.as_str()).collect();
        let _ = writeln!(text, "node {} {ready} {}", node.metadata.name, taints.join(" "));
    }
    let pods = snapshot.all::<Pod>().count();
    for pod in snapshot.all::<Pod>().take(MAX_PODS_SHOWN) {
        let meta = &pod.metadata;
        let ready = if pod.is_ready() { "ready" } else { "not ready" };
        let ending = if meta.is_deleting() { ", ending" } else { "" };
        let node = if pod.spec.node_name.is_empty() { "no node" } else { pod.spec.node_name.as_str() };
        let conditions = pod.status.conditions.iter().filter(|condition| !condition.is_true());
        let messages: Vec<&str> = conditions.map(|it| it.message.as_str()).filter(|text| !text.is_empty()).collect();
        let _ = writeln!(
            text,
            "pod {}/{} on {node}: {:?}, {ready}{ending} {}",
            meta.namespace,
            meta.name,
            pod.status.phase,
            messages.join("; ")
        );
    }
    if pods > MAX_PODS_SHOWN {
        let _ = writeln!(text, "and {} more pods", pods - MAX_PODS_SHOWN);
    }
    text
}
