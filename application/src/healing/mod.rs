//! Self-healing decisions: what to do with a pod that fails repeatedly, how fast pods are evicted
//! from lost nodes, and when a node is restarted.
//!
//! The node agent restarts failed containers by itself. This module decides when that no longer
//! helps. Source of the eviction rates: Kubernetes `pkg/controller/nodelifecycle`.
//! `controllers::healing` and `controllers::nodes::node_lifecycle` execute the decisions.

mod node_finder;
pub mod nodes;
#[cfg(test)]
mod tests;

pub use node_finder::NodeFinder;
pub use nodes::RecoveryRules;
use std::time::Duration;
use steersman_domain::healing::HealingRule;
use steersman_domain::ports::{EvictionRate, HealDecision, HealInput, Remedy, SelfHealer, ZoneHealth};
use steersman_domain::{Backoff, Pod, RestartPolicy};

/// Number of failures that are left to the node agent.
pub const RESTARTS: usize = 5;

/// Minimum time between two moves of a pod.
const MOVES: Backoff = Backoff::new(Duration::from_secs(600), Duration::from_secs(6 * 3600));

/// One node per ten seconds, as in Kubernetes.
const EVICTION_INTERVAL: Duration = Duration::from_secs(10);
/// One node per hundred seconds, if most of a large zone is lost.
const SLOW_EVICTION_INTERVAL: Duration = Duration::from_secs(100);
/// Zones with more nodes are large.
const LARGE_ZONE_THRESHOLD: usize = 50;
/// Percentage of lost nodes above which a network failure is assumed instead of node failures.
const NETWORK_FAILURE_PERCENT: usize = 55;
/// Minimum number of lost nodes for this assumption.
const MIN_LOST_NODES: usize = 3;

/// The built-in healer.
///
/// With Kubernetes' rule, pods of ReplicaSets and StatefulSets are moved after five consecutive
/// failures if another node has room and their disruption budget allows. The next move is possible
/// after ten minutes, then twenty, and so on. All other pods stay and keep restarting. In
/// KubernetesOrchestrator compatibility mode, a pod is restarted five times and then moved to a
/// node on which it has not failed. If there is none, it fails permanently.
#[derive(Clone, Copy, Debug, Default)]
pub struct DefaultHealer;

impl SelfHealer for DefaultHealer {
    fn heal(&self, input: &HealInput<'_>) -> HealDecision {
        let failures = input.failures.len();
        let decided = match input.pod.healing_rule() {
            HealingRule::Founding if failures <= RESTARTS => Err(format!("restart {failures} of {RESTARTS}")),
            HealingRule::Founding => match (input.elsewhere)() {
                Ok(node) => Ok(node),
                Err(cause) => {
                    let reason = format!("failed {failures} times, and no other node is available: {cause}");
                    return HealDecision { remedy: Remedy::GiveUp, reason };
                }
            },
            HealingRule::Kubernetes => move_target(input),
        };
        match decided {
            Ok(node) => HealDecision { remedy: Remedy::Move(node), reason: format!("{failures} consecutive failures") },
            Err(reason) => HealDecision { remedy: Remedy::Restart, reason },
        }
    }

    fn pace(&self, zone: &ZoneHealth) -> EvictionRate {
        let ZoneHealth { nodes, lost, all_lost } = *zone;
        let rate = |every, reason: String| EvictionRate { every, reason };
        if all_lost {
            return rate(None, "all nodes are lost, so their pods have nowhere to go".into());
        }
        if lost == nodes || lost < MIN_LOST_NODES || lost * 100 < nodes * NETWORK_FAILURE_PERCENT {
            return rate(Some(EVICTION_INTERVAL), format!("{lost} of {nodes} nodes in the zone are lost"));
        }
        let reason = format!("{lost} of {nodes} nodes in the zone are lost: probably a network failure");
        if nodes > LARGE_ZONE_THRESHOLD { rate(Some(SLOW_EVICTION_INTERVAL), reason) } else { rate(None, reason) }
    }
}

/// Returns the node to which a pod moves under Kubernetes' rule. The error says why it stays.
fn move_target(input: &HealInput<'_>) -> Result<steersman_domain::Str, String> {
    let failures = input.failures.len();
    if failures < RESTARTS {
        return Err(format!("{failures} consecutive failures; the pod may be moved after {RESTARTS} failures"));
    }
    if let Some(cause) = reason_to_stay(input.pod) {
        return Err(format!("{failures} consecutive failures; not moved: {cause}"));
    }
    if let Some(last) = input.departures.last() {
        let interval = move_interval(input.departures.len());
        let until = last.at.after(interval);
        if until > input.now {
            let left = until.since(input.now).as_secs();
            return Err(format!(
                "{failures} consecutive failures; the pod was moved recently, and cannot move again for {left} s"
            ));
        }
    }
    if let Err(cause) = input.budget {
        return Err(format!("{failures} consecutive failures; not moved: {cause}"));
    }
    (input.elsewhere)().map_err(|cause| format!("{failures} consecutive failures; not moved: {cause}"))
}

/// Returns why a pod must not be moved.
fn reason_to_stay(pod: &Pod) -> Option<&'static str> {
    if pod.spec.restart_policy != RestartPolicy::Always {
        return Some("its restart policy allows it to terminate");
    }
    match pod.metadata.controller().map(|owner| owner.kind.as_str()) {
        Some("ReplicaSet" | "ReplicationController" | "StatefulSet") => None,
        Some("DaemonSet") => Some("pods of a DaemonSet are tied to their node"),
        Some(_) => Some("its controller handles failures itself"),
        None => Some("it has no controller"),
    }
}

/// Returns the minimum time on a node after this many moves.
fn move_interval(moves: usize) -> Duration {
    MOVES.delay(moves.saturating_sub(1))
}
