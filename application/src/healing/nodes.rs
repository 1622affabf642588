//! Recovery of provisioned nodes: when a node has failed, when its agent is restarted, and when to
//! give up. The recovery controller executes the decisions, and `driver::provisioning` performs the
//! steps.

use std::time::Duration;
use steersman_domain::ports::ProvisionedNode;
use steersman_domain::recovery::{Instance, NodeEvent, NodeLife, Recovery};
use steersman_domain::{Backoff, MicroTime, Node, Resource, Str, Time};

/// A node that was healthy this long starts with a new restart count, like containers.
const RESTART_COUNT_RESET_AFTER: Duration = Duration::from_secs(600);
/// Maximum delay between two restarts.
const MAX_RESTART_DELAY: Duration = Duration::from_secs(300);

/// Limits for restarting nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryRules {
    /// Consecutive restarts after which a node has failed permanently.
    pub restarts: u32,
    /// Delay before the second restart; doubled after each further one, up to five minutes. The
    /// first restart is immediate.
    pub wait: Duration,
    /// Timeout for the first heartbeat of a started agent.
    pub patience: Duration,
}

impl Default for RecoveryRules {
    /// Five restarts, the last 150 seconds after the first: before pods are evicted from an
    /// unreachable node.
    fn default() -> Self {
        RecoveryRules { restarts: 5, wait: Duration::from_secs(10), patience: Duration::from_secs(60) }
    }
}

impl RecoveryRules {
    /// Returns the delay before the next restart.
    fn wait_after(&self, attempts: u32) -> Duration {
        match attempts.checked_sub(1) {
            None => Duration::ZERO,
            Some(doublings) => Backoff::new(self.wait, MAX_RESTART_DELAY).delay(doublings),
        }
    }
}

/// Observed state of a node.
#[derive(Clone, Copy, Debug)]
pub struct NodeObservation<'a> {
    /// State reported by its provisioner.
    pub instance: &'a Instance,
    /// Last renewal of its lease, by the node's clock.
    pub renewed: Option<MicroTime>,
    /// Status of its `Ready` condition: `Unknown` without heartbeats; `None` if it never joined.
    pub ready: Option<&'a str>,
    /// The current time.
    pub now: Time,
}

/// Decision about a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecoveryDecision {
    /// Change to another state.
    To(Recovery),
    /// Keep the state until something changes, or for this duration; `None`: indefinitely.
    Stays(Option<Duration>),
}

/// Decides about a node from its last recovery state and the observations. Returns one transition
/// at a time. After finitely many transitions it returns [`RecoveryDecision::Stays`] until an
/// observation changes.
pub fn decide_recovery(last: &Recovery, observed: &NodeObservation<'_>, rules: &RecoveryRules) -> RecoveryDecision {
    let NodeObservation { instance, renewed, ready, now } = *observed;
    let started = instance.start == last.start;
    let ended = instance.ended.as_ref().filter(|_| started);
    let is_reachable = matches!(ready, Some("True" | "False"));
    let has_heartbeat = started && ended.is_none() && is_reachable && renewed.is_some() && renewed != last.heard;
    let elapsed = now.since(last.since.0);
    let advance = |event, reason: String| transition(last, event, reason, renewed, now);
    match last.state {
        NodeLife::Initializing | NodeLife::Recovering => match ended {
            Some(exit) => advance(NodeEvent::Lost, format!("its agent {exit}")),
            None if has_heartbeat => advance(NodeEvent::Heard, "agent running, heartbeats received".into()),
            None if elapsed >= rules.patience => {
                advance(NodeEvent::Lost, format!("no heartbeat from the agent within {} s", rules.patience.as_secs()))
            }
            None => RecoveryDecision::Stays(Some(rules.patience - elapsed)),
        },
        NodeLife::Healthy => match ended {
            Some(exit) => advance(NodeEvent::Lost, format!("its agent {exit}")),
            None if ready == Some("Unknown") => {
                advance(NodeEvent::Lost, "agent running, but without heartbeats".into())
            }
            None => RecoveryDecision::Stays(None),
        },
        // A suspended machine or a stopped process has resumed before any recovery step.
        NodeLife::Failed if has_heartbeat => advance(NodeEvent::Heard, "heartbeats received again".into()),
        NodeLife::Failed if last.attempts >= rules.restarts => {
            let times = times(last.attempts);
            advance(NodeEvent::GivenUp, format!("{}, after being restarted {times}: its pods are moved", last.reason))
        }
        NodeLife::Failed => match rules.wait_after(last.attempts).checked_sub(elapsed).filter(|left| !left.is_zero()) {
            Some(left) => RecoveryDecision::Stays(Some(left)),
            None => {
                let attempt = last.attempts + 1;
                advance(
                    NodeEvent::Restarted,
                    format!("{}: restarting its agent, attempt {attempt} of {}", last.reason, rules.restarts),
                )
            }
        },
        NodeLife::PermanentlyFailed => RecoveryDecision::Stays(None),
    }
}

fn times(count: u32) -> String {
    if count == 1 { "once".into() } else { format!("{count} times") }
}

/// Returns the next state, with the counters updated for the event.
fn transition(
    last: &Recovery,
    event: NodeEvent,
    reason: String,
    renewed: Option<MicroTime>,
    now: Time,
) -> RecoveryDecision {
    // All callers request valid transitions. For an invalid one, doing nothing is the safest
    // result.
    let Ok(state) = last.state.on(event) else { return RecoveryDecision::Stays(None) };
    let mut next = Recovery { state, since: MicroTime(now), heard: renewed, reason: reason.into(), ..last.clone() };
    match event {
        NodeEvent::Lost if last.state == NodeLife::Healthy && now.since(last.since.0) >= RESTART_COUNT_RESET_AFTER => {
            next.attempts = 0
        }
        NodeEvent::Restarted => (next.attempts, next.start) = (last.attempts + 1, last.start + 1),
        // From now on it may have pods, which its next agent adopts.
        NodeEvent::Heard => next.fresh = false,
        NodeEvent::Lost | NodeEvent::GivenUp => {}
    }
    RecoveryDecision::To(next)
}

/// Returns the initial state of a node, at the start of its provisioner or after its object was
/// deleted.
///
/// Remains of a node that was initializing or had failed permanently are removed, as are those of
/// an unknown node. The pods of all other nodes continue under a restarted agent. `keep_agent`: a
/// running agent is left alone.
pub fn begin(name: &str, old: Option<&Node>, found: Option<&ProvisionedNode>, keep_agent: bool, now: Time) -> Node {
    let before = old.and_then(Node::recovery);
    let running = found.filter(|found| keep_agent && found.ended.is_none());
    let fresh = match before.as_ref().map(|before| before.state) {
        _ if running.is_some() => false,
        Some(NodeLife::Initializing | NodeLife::PermanentlyFailed) | None => true,
        Some(NodeLife::Healthy | NodeLife::Failed | NodeLife::Recovering) => false,
    };
    let starts = before.iter().map(|before| before.start).chain(found.map(|found| found.start)).max();
    let mut node = old.cloned().unwrap_or_default();
    node.metadata.name = name.into();
    if fresh {
        // As for a new node, so that it can join.
        node.status = Default::default();
    }
    node.decide(&Recovery {
        state: NodeLife::Initializing,
        since: MicroTime(now),
        start: running.map_or_else(|| starts.unwrap_or(0) + 1, |running| running.start),
        fresh,
        retired: false,
        attempts: 0,
        heard: None,
        reason: "starting its agent".into(),
    });
    node
}

/// Returns the state of a node that is no longer wanted: like a permanently failed one, but deleted
/// once its pods have moved.
fn retire(node: &Node, recovery: &Recovery, now: Time) -> Node {
    let mut node = node.clone();
    node.decide(&Recovery {
        state: NodeLife::PermanentlyFailed,
        since: MicroTime(now),
        retired: true,
        reason: "no longer needed: its pods are moved".into(),
        ..recovery.clone()
    });
    node
}

/// The next step for the driver of the provisioner.
#[derive(Clone, Debug, PartialEq)]
pub enum RecoveryStep {
    /// Write the node object with its initial or final state.
    Enter(Box<Node>),
    /// Create the node, with this start number.
    Provision(u32),
    /// Restart its agent, with this start number.
    Restart(u32),
    /// Remove its remains.
    Remove,
    /// Write the observed instance into the node object.
    Report(Instance),
    /// Nothing until something changes.
    Rest,
}

/// Compares the desired state of a node with its instance. Repeated steps lead to the desired
/// state; each is idempotent.
pub fn next_step(
    name: &str,
    node: Option<&Node>,
    found: Option<&ProvisionedNode>,
    (wanted, now): (bool, Time),
) -> RecoveryStep {
    let decided = node.and_then(|node| Some((node.recovery()?, node.instance())));
    let Some((decided, reported)) = decided else {
        return match (wanted, found) {
            (true, _) => RecoveryStep::Enter(Box::new(begin(name, node, found, true, now))),
            (false, Some(_)) => RecoveryStep::Remove,
            (false, None) => RecoveryStep::Rest,
        };
    };
    if let Some(node) = node.filter(|_| !wanted && !decided.retired) {
        return RecoveryStep::Enter(Box::new(retire(node, &decided, now)));
    }
    let start = decided.start;
    let report = |ended: Option<Str>, removed| {
        let actual = Instance { start, ended, removed };
        if actual == reported { RecoveryStep::Rest } else { RecoveryStep::Report(actual) }
    };
    if decided.state == NodeLife::PermanentlyFailed {
        return if found.is_some() { RecoveryStep::Remove } else { report(reported.ended.clone(), true) };
    }
    match found {
        Some(found) if found.start == start => report(found.ended.clone(), false),
        // The desired state is outdated.
        Some(found) if found.start > start => RecoveryStep::Rest,
        // The start failed or the instance is gone: the recovery controller decides what follows.
        _ if reported.start == start && reported.ended.is_some() => RecoveryStep::Rest,
        None if reported.start == start => report(Some("no longer exists".into()), false),
        Some(_) if !decided.fresh => RecoveryStep::Restart(start),
        Some(_) | None => RecoveryStep::Provision(start),
    }
}

/// Returns existing nodes that are no longer wanted, left by an earlier run with more nodes.
pub fn surplus<'a>(nodes: impl Iterator<Item = &'a Node>, found: &[ProvisionedNode], wanted: &[Str]) -> Vec<Str> {
    let provisioned = nodes.filter(|node| node.recovery().is_some()).map(|node| node.key().name);
    let mut all: Vec<Str> = provisioned.chain(found.iter().map(|found| found.name.clone())).collect();
    all.retain(|name| !wanted.contains(name));
    all.sort();
    all.dedup();
    all
}

#[cfg(test)]
mod tests;
