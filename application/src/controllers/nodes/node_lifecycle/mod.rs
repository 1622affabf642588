//! The node lifecycle controller. A node without lease renewals becomes `Unknown`. Unknown and
//! unready nodes are tainted, and pods that do not tolerate a `NoExecute` taint are evicted. While
//! heartbeats arrive, the status set by the node agent is never overruled.
//!
//! If many nodes are unreachable at once, pods are evicted from one node after the other, or not at
//! all, because a network failure is more likely. If a node has failed permanently, or an operator
//! set the taint `out-of-service`, its pods count as terminated at once. Source of the rules:
//! Kubernetes `pkg/controller/nodelifecycle`, `pkg/controller/tainteviction` and
//! `pkg/controller/podgc`. Disruption budgets, and the end of unique pods on unreachable nodes, are
//! additions.

mod ages;
mod eviction;
mod heartbeat_tracker;
mod taints;
#[cfg(test)]
mod tests;
mod zones;

use crate::client::{Part, Write};
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::healing::DefaultHealer;
pub use crate::node_lease::{LEASE_NAMESPACE, RENEWALS_PER_LEASE};
use crate::snapshot::Snapshot;
use ages::TaintAges;
use eviction::NodeEviction;
pub use eviction::eviction_time;
pub use heartbeat_tracker::{HeartbeatTracker, ListenGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::ports::{Change, SelfHealer};
use steersman_domain::recovery::HEALTHY;
use steersman_domain::{
    Condition, Key, Kind, Lease, MicroTime, Node, Object, Pod, PodDisruptionBudget, Resource, Str, Time, Uid,
};
use zones::{EvictionPermit, Zones};

/// Default time without a heartbeat after which a node is unreachable, as in Kubernetes: five
/// missed renewals.
pub const NODE_GRACE: Duration = Duration::from_secs(50);

/// The last heartbeat of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
struct LastHeartbeat {
    uid: Uid,
    renew_time: Option<MicroTime>,
    /// Arrival time by this process's monotonic clock; clocks of nodes and leader are never
    /// compared.
    at: Duration,
    /// Time when this leader first saw it. The previous leader may have acknowledged a later one
    /// that was not replicated.
    first_seen: Duration,
}

/// Time since the last heartbeat of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct HeartbeatAge {
    /// As seen by all leaders.
    total: Duration,
    /// As seen by this leader.
    as_leader: Duration,
    /// Lease duration of the node.
    lease_duration: Duration,
}

/// The node lifecycle controller. It remembers when each lease last changed, and starts with the
/// heartbeats that the server observed as a follower. Without any, for example after a restart of
/// all servers, every node gets a full grace period.
pub struct NodeLifecycle {
    grace: Duration,
    tracker: Arc<HeartbeatTracker>,
    healer: Arc<dyn SelfHealer>,
    seen: BTreeMap<Str, LastHeartbeat>,
    ages: TaintAges,
    zones: Zones,
    /// Nodes that were lost in the last pass; newly lost ones trigger a pass by themselves.
    lost: BTreeSet<Str>,
}

impl std::fmt::Debug for NodeLifecycle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeLifecycle").field("grace", &self.grace).field("seen", &self.seen).finish_non_exhaustive()
    }
}

impl NodeLifecycle {
    /// Creates a controller. `grace` is the time without a heartbeat after which a node is
    /// unreachable; the healer limits the eviction rate.
    pub fn new(grace: Duration, healer: Arc<dyn SelfHealer>) -> Self {
        NodeLifecycle {
            grace,
            tracker: Arc::default(),
            healer,
            seen: BTreeMap::new(),
            ages: TaintAges::default(),
            zones: Zones::default(),
            lost: BTreeSet::new(),
        }
    }

    /// Continues from the heartbeats that the server has observed.
    #[must_use]
    pub fn with_tracker(self, tracker: Arc<HeartbeatTracker>) -> Self {
        NodeLifecycle { tracker, ..self }
    }

    /// Returns the time since the last heartbeat of a node. Its lease lasts at least for the grace
    /// period, and as long as the node itself assumes.
    ///
    /// If this process runs again long after the grace period, it may have been suspended itself.
    /// The silence then says nothing about the node, so the time is reset.
    fn silence(&mut self, node: &Node, lease: Option<&Arc<Lease>>, now: Duration) -> HeartbeatAge {
        let requested =
            lease.and_then(|lease| lease.spec.lease_duration_seconds).and_then(|secs| u64::try_from(secs).ok());
        let lease_duration = self.grace.max(Duration::from_secs(requested.unwrap_or(0)));
        let uid = &node.metadata.uid;
        let renew_time = lease.and_then(|l| l.spec.renew_time);
        let max_silence = lease_duration + lease_duration / 4;
        let is_plausible = |silence: Duration| ready_status(node) == Some("Unknown") || silence <= max_silence;
        let known = self.seen.get(&node.metadata.name);
        let seen = known.filter(|s| s.uid == *uid && s.renew_time == renew_time);
        let (at, first_seen) = match seen.filter(|seen| is_plausible(now.saturating_sub(seen.at))) {
            Some(seen) => (seen.at, seen.first_seen),
            None => {
                let before = lease.filter(|_| known.is_none()).map(|lease| self.tracker.silence(lease, now));
                let at = now.saturating_sub(before.filter(|before| is_plausible(*before)).unwrap_or_default());
                lease.into_iter().for_each(|lease| self.tracker.on_renewal(lease, now));
                self.seen.insert(
                    node.metadata.name.clone(),
                    LastHeartbeat { uid: uid.clone(), renew_time, at, first_seen: now },
                );
                (at, now)
            }
        };
        HeartbeatAge { total: now.saturating_sub(at), as_leader: now.saturating_sub(first_seen), lease_duration }
    }
}

impl Default for NodeLifecycle {
    fn default() -> Self {
        NodeLifecycle::new(NODE_GRACE, Arc::new(DefaultHealer))
    }
}

impl Reconciler for NodeLifecycle {
    fn name(&self) -> &'static str {
        "node-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        match key.kind {
            Kind::Node if changes_zone_health(change) => {
                // Evictions from other nodes of the zone may now start or stop.
                let others = self.lost.iter().filter(|lost| **lost != key.name);
                others.map(|lost| Key::cluster(Kind::Node, lost)).chain([key.clone()]).collect()
            }
            Kind::Node => vec![key.clone()],
            Kind::PodDisruptionBudget if is_budget_replenished(change) => {
                let tainted = |node: &&Arc<Node>| node.spec.taints.iter().any(|taint| taint.effect == "NoExecute");
                snapshot.all::<Node>().filter(tainted).map(|node| node.key()).collect()
            }
            Kind::Lease if key.namespace == LEASE_NAMESPACE => {
                let node = Key::cluster(Kind::Node, &key.name);
                snapshot.object(&node).map(|_| node).into_iter().collect()
            }
            Kind::Pod => match change {
                Change::Put { before, after } => {
                    let before = before.as_ref().and_then(|s| s.typed::<Pod>());
                    pod_trigger(before, after.typed::<Pod>(), snapshot).into_iter().collect()
                }
                Change::Delete { .. } => Vec::new(),
            },
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<Node>().map(|n| n.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(node) = snapshot.get::<Node>("", &key.name) else {
            self.seen.remove(&key.name);
            self.tracker.forget(&key.name);
            self.ages.forget(&key.name);
            self.lost.remove(&key.name);
            return outcome;
        };
        match is_lost(node) {
            true => self.lost.insert(key.name.clone()),
            false => self.lost.remove(&key.name),
        };
        let lease = snapshot.get::<Lease>(LEASE_NAMESPACE, &key.name);
        let silence = self.silence(node, lease, now.monotonic);
        let is_silent = silence.total >= silence.lease_duration || node.is_over();
        if is_silent {
            mark_unreachable(snapshot, node, now.time, &mut outcome);
        } else {
            outcome.requeue_after(silence.lease_duration - silence.total);
        }
        // A new leader has not observed long enough to confirm that the node is still unreachable.
        let uncertain = ready_status(node) == Some("Unknown") && !is_silent;
        let evicting = match uncertain {
            true => taints::has_eviction_taint(node),
            false => self.may_evict(snapshot, node, now.monotonic, &mut outcome),
        };
        // Taints follow from the stored conditions, so they are set one pass later.
        if outcome.writes.is_empty() {
            taints::plan(node, evicting, now.time, &mut outcome);
            if evicting && !taints::has_eviction_taint(node) {
                self.zones.record_eviction(node, now.monotonic);
            }
        }
        let eviction = NodeEviction {
            snapshot,
            node,
            taints: self.ages.of(node, now),
            is_suspended: uncertain || !evicting,
            is_out_of_service: taints::is_out_of_service(node),
            silence: is_silent.then_some((silence.as_leader, silence.lease_duration)),
            now: now.time,
        };
        eviction.plan(&mut outcome);
        outcome
    }
}

impl NodeLifecycle {
    /// Returns whether pods must leave a lost node: its eviction has started or may start now.
    fn may_evict(&mut self, snapshot: &Snapshot, node: &Node, now: Duration, outcome: &mut Outcome) -> bool {
        if !is_lost(node) {
            return false;
        }
        let EvictionPermit { is_allowed, wait, reason } = self.zones.permit(snapshot, node, &*self.healer, now);
        let evicting = is_allowed && (taints::has_eviction_taint(node) || wait.is_zero());
        if evicting {
            outcome.why.push(format!("its pods are evicted according to their tolerations: {reason}"));
        } else if is_allowed {
            outcome.why.push(format!(
                "eviction of the node's pods is delayed for another {} s, because pods on other nodes are evicted \
                 first: {reason}",
                wait.as_secs() + 1
            ));
            outcome.requeue_after(wait);
        } else {
            outcome.why.push(format!("the node's pods are not evicted: {reason}"));
        }
        evicting
    }
}

/// Returns whether a node was created or deleted, became lost or recovered.
fn changes_zone_health(change: &Change) -> bool {
    let lost = |stored: &Arc<steersman_domain::Stored>| stored.typed::<Node>().is_some_and(|node| is_lost(node));
    match change {
        Change::Put { before: Some(before), after } => lost(before) != lost(after),
        Change::Put { before: None, .. } | Change::Delete { .. } => true,
    }
}

/// Returns whether an exhausted disruption budget allows disruptions again.
fn is_budget_replenished(change: &Change) -> bool {
    let refuses = |stored: &Arc<steersman_domain::Stored>| {
        stored.typed::<PodDisruptionBudget>().is_some_and(|budget| budget.refusal().is_some())
    };
    match change {
        Change::Put { before, after } => before.as_ref().is_some_and(refuses) && !refuses(after),
        Change::Delete { before, .. } => refuses(before),
    }
}

/// Returns whether a node is unready or unreachable. A node that never sent a heartbeat does not
/// count.
fn is_lost(node: &Node) -> bool {
    ready_status(node).is_some_and(|status| status != "True")
}

/// Returns the node of a pod if the pod was just bound to it and the node has relevant taints.
fn pod_trigger(before: Option<&Arc<Pod>>, after: Option<&Arc<Pod>>, snapshot: &Snapshot) -> Option<Key> {
    let after = after?;
    let node = snapshot.get::<Node>("", &after.spec.node_name)?;
    let changed = before.is_none_or(|before| {
        before.spec.node_name != after.spec.node_name
            || before.spec.tolerations != after.spec.tolerations
            || before.is_ready() != after.is_ready()
    });
    // A terminating pod on an unreachable node must be released in time.
    let terminates = before.is_some_and(|before| !before.metadata.is_deleting()) && after.metadata.is_deleting();
    let troubled = ready_status(node) == Some("Unknown") || node.spec.taints.iter().any(|t| t.effect == "NoExecute");
    ((changed || terminates) && troubled).then(|| node.key())
}

/// Returns the status of the node's `Ready` condition.
fn ready_status(node: &Node) -> Option<&str> {
    condition(&node.status.conditions, "Ready").map(|c| c.status.as_str())
}

/// Marks an unreachable node: its conditions and pods become unknown.
fn mark_unreachable(snapshot: &Snapshot, node: &Arc<Node>, now: Time, outcome: &mut Outcome) {
    let name = &node.metadata.name;
    outcome.why.push(format!("node {name} has not renewed its lease"));
    let mut updated = (**node).clone();
    let mut kinds: Vec<Str> = node.status.conditions.iter().map(|c| c.kind.clone()).collect();
    if !kinds.iter().any(|k| k == "Ready") {
        kinds.push("Ready".into());
    }
    let mut changed = false;
    // The recovery controller maintains this condition.
    for kind in kinds.into_iter().filter(|kind| kind != HEALTHY) {
        let old = condition(&node.status.conditions, &kind);
        if old.is_some_and(|c| c.status == "Unknown") {
            continue;
        }
        changed |= set_condition(&mut updated.status.conditions, unknown_condition(&kind, old, now));
    }
    if changed {
        let write = Write::Update(Node::into_object(Arc::new(updated)), Part::Status);
        if ready_status(node) == Some("True") {
            let note = Note {
                about: node.key(),
                uid: node.metadata.uid.clone(),
                is_warning: false,
                reason: "NodeNotReady",
                message: format!("Node {name} status is now: NodeNotReady"),
            };
            outcome.write_with_event(write, note);
        } else {
            outcome.writes.push(write);
        }
    }
    outcome.writes.extend(snapshot.pods_on(name).filter(|p| p.is_ready()).map(|pod| mark_not_ready(pod, now)));
}

fn unknown_condition(kind: &str, old: Option<&Condition>, now: Time) -> Condition {
    let (reason, message) = match old {
        Some(_) => ("NodeStatusUnknown", "Kubelet stopped posting node status."),
        None => ("NodeStatusNeverUpdated", "Kubelet never posted node status."),
    };
    let mut condition = Condition::new(kind, false, reason, message, now.truncated());
    condition.status = "Unknown".into();
    condition.last_heartbeat_time = old.and_then(|c| c.last_heartbeat_time);
    condition
}

/// Marks a pod on an unreachable node as not ready, so that it receives no traffic.
fn mark_not_ready(pod: &Arc<Pod>, now: Time) -> Write {
    let mut updated = (**pod).clone();
    let mut condition = condition(&pod.status.conditions, "Ready").cloned().unwrap_or_default();
    condition.kind = "Ready".into();
    condition.status = "False".into();
    condition.reason = "NodeNotReady".into();
    condition.message = "the pod's node is unreachable".into();
    condition.last_transition_time = Some(now.truncated());
    set_condition(&mut updated.status.conditions, condition);
    Write::Update(Object::Pod(Arc::new(updated)), Part::Status)
}
