//! The recovery controller for provisioned nodes: writes the decisions of `healing::nodes` into the
//! Node object, where users can see them and `driver::provisioning` executes them. Nodes that
//! joined by themselves are ignored. The node lifecycle controller handles the pods of permanently
//! failed nodes.

use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::{Heal, Moment, Note, Outcome, Reconciler};
use crate::healing::RecoveryRules;
use crate::healing::nodes::{NodeObservation, RecoveryDecision, decide_recovery};
use crate::node_lease::LEASE_NAMESPACE;
use crate::snapshot::Snapshot;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::healing::{HealingEvent, HealingKind};
use steersman_domain::meta::condition;
use steersman_domain::ports::Change;
use steersman_domain::recovery::{NodeLife, Recovery};
use steersman_domain::{Key, Kind, Lease, Node, Resource, Str, Time};

/// Interval at which the remaining pods of a node are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The recovery controller. Stateless: the nodes hold the state.
#[derive(Clone, Copy, Debug, Default)]
pub struct Recoveries {
    rules: RecoveryRules,
}

impl Recoveries {
    /// Creates a controller with these limits.
    pub fn new(rules: RecoveryRules) -> Self {
        Recoveries { rules }
    }
}

impl Reconciler for Recoveries {
    fn name(&self) -> &'static str {
        "recovery-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        let is_provisioned = |node: &Arc<Node>| node.recovery().is_some();
        // A healthy node changes with every heartbeat; only nodes in recovery are relevant.
        let is_recovering = |node: &Arc<Node>| {
            node.recovery().is_some_and(|it| !matches!(it.state, NodeLife::Healthy | NodeLife::PermanentlyFailed))
        };
        match key.kind {
            Kind::Node if snapshot.get::<Node>("", &key.name).is_some_and(is_provisioned) => vec![key.clone()],
            Kind::Lease if key.namespace == LEASE_NAMESPACE => snapshot
                .get::<Node>("", &key.name)
                .filter(|node| is_recovering(node))
                .map(|node| node.key())
                .into_iter()
                .collect(),
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<Node>().filter(|node| node.recovery().is_some()).map(|node| node.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(node) = snapshot.get::<Node>("", &key.name) else { return outcome };
        let Some(last) = node.recovery() else { return outcome };
        if last.retired && node.is_over() {
            retire(snapshot, node, last.since.0, now.time, &mut outcome);
            return outcome;
        }
        let lease = snapshot.get::<Lease>(LEASE_NAMESPACE, &key.name);
        let observed = NodeObservation {
            instance: &node.instance(),
            renewed: lease.and_then(|lease| lease.spec.renew_time),
            ready: condition(&node.status.conditions, "Ready").map(|ready| ready.status.as_str()),
            now: now.time,
        };
        let next = match decide_recovery(&last, &observed, &self.rules) {
            RecoveryDecision::To(next) => next,
            RecoveryDecision::Stays(wait) => {
                wait.into_iter().for_each(|wait| outcome.requeue_after(wait));
                last.clone()
            }
        };
        outcome.why.push(format!("{}: {}", next.state, next.reason));
        let mut decided = Node::clone(node);
        if !decided.decide(&next) {
            return outcome;
        }
        let write = Write::Update(Node::into_object(Arc::new(decided)), Part::Status);
        match notice_of(node, &last, &next, now.time) {
            Some(RecoveryNotice::Heal(event)) => {
                outcome.writes.push(write);
                outcome.heals.push(Heal { about: node.key(), uid: node.metadata.uid.clone(), write: Some(0), event });
            }
            Some(RecoveryNotice::Note(note)) => outcome.write_with_event(write, note),
            None => outcome.writes.push(write),
        }
        outcome
    }
}

/// Maximum time for pods to leave an unwanted node; pods that tolerate every taint never leave.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Deletes an unwanted node without an instance, after its pods have left.
fn retire(snapshot: &Snapshot, node: &Node, since: Time, now: Time, outcome: &mut Outcome) {
    let pods = snapshot.pods_on(&node.metadata.name).count();
    let left = DRAIN_TIMEOUT.saturating_sub(now.since(since));
    if pods > 0 && !left.is_zero() {
        outcome.why.push(format!("the node is no longer needed, and will be deleted after its {pods} pods have moved"));
        outcome.requeue_after(left.min(POLL_INTERVAL));
        return;
    }
    let options = DeleteOptions { uid: Some(node.metadata.uid.clone()), ..DeleteOptions::default() };
    outcome.writes.push(Write::Delete(node.key(), options));
}

/// The event for a state change.
enum RecoveryNotice {
    /// A recovery action.
    Heal(HealingEvent),
    /// Information.
    Note(Note),
}

fn notice_of(node: &Node, last: &Recovery, next: &Recovery, now: Time) -> Option<RecoveryNotice> {
    if last.state == next.state {
        return None;
    }
    let note = |is_warning, reason| {
        let about = node.key();
        let uid = node.metadata.uid.clone();
        let message = next.reason.to_string();
        RecoveryNotice::Note(Note { about, uid, is_warning, reason, message })
    };
    let heal = |kind, action: &str| {
        RecoveryNotice::Heal(HealingEvent {
            event_id: Str::default(),
            timestamp: now,
            event_type: kind,
            pod_id: Str::default(),
            node_id: node.metadata.name.clone(),
            description: next.reason.clone(),
            action_taken: action.into(),
            success: true,
            metadata: [("attempts".into(), next.attempts.to_string().into())].into_iter().collect(),
        })
    };
    Some(match next.state {
        NodeLife::Initializing => note(false, "NodeInitializing"),
        NodeLife::Failed => note(true, "NodeFailed"),
        NodeLife::Healthy if last.state == NodeLife::Initializing => note(false, "NodeHealthy"),
        NodeLife::Healthy => heal(HealingKind::NodeRecovery, "healthy again"),
        NodeLife::Recovering => heal(HealingKind::NodeRestart, "its agent is restarted and adopts its pods"),
        NodeLife::PermanentlyFailed => heal(
            HealingKind::NodeFailure,
            "its processes are stopped, and its pods are \
            moved",
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::garbage::cluster::{Cluster, START, running_pod};
    use crate::controllers::nodes::node_lifecycle::NodeLifecycle;
    use crate::healing::nodes::begin;
    use steersman_domain::recovery::{Instance, OUT_OF_SERVICE};
    use steersman_domain::{Condition, MicroTime, Pod};

    const RULES: RecoveryRules =
        RecoveryRules { restarts: 1, wait: Duration::from_secs(10), patience: Duration::from_secs(60) };

    fn state(cluster: &Cluster) -> NodeLife {
        cluster.get::<Node>("", "n1").recovery().expect("kept").state
    }

    fn report(cluster: &mut Cluster, start: u32, ended: Option<&str>) {
        let ended = ended.map(Str::from);
        cluster.edit::<Node>("", "n1", |node| node.report(&Instance { start, ended, removed: false }));
    }

    fn heartbeat(cluster: &mut Cluster, name: &str) {
        let mut lease = Lease::default();
        (lease.metadata.name, lease.metadata.namespace) = (name.into(), LEASE_NAMESPACE.into());
        lease.spec.renew_time = Some(MicroTime(cluster.now.time));
        cluster.put(lease);
    }

    /// Returns a cluster with a provisioned node that has just become healthy, and one without a
    /// provisioner.
    fn cluster() -> (Cluster, Recoveries) {
        let mut cluster = Cluster::new();
        let ready = Condition::new("Ready", true, "", "", START);
        for name in ["n0", "n1"] {
            let mut node = Node::default();
            node.metadata.name = name.into();
            let mut node = if name == "n1" { begin(name, Some(&node), None, false, START) } else { node };
            node.status.conditions.push(ready.clone());
            cluster.put(node);
        }
        let mut recoveries = Recoveries::new(RULES);
        assert_eq!(cluster.converge(&mut recoveries), 0, "nothing has happened yet");
        report(&mut cluster, 1, None);
        heartbeat(&mut cluster, "n1");
        heartbeat(&mut cluster, "n0");
        cluster.process_changes(&mut recoveries);
        assert_eq!(state(&cluster), NodeLife::Healthy);
        (cluster, recoveries)
    }

    #[test]
    fn exited_agent_is_restarted_and_each_step_is_recorded() {
        let (mut cluster, mut recoveries) = cluster();
        report(&mut cluster, 1, Some("was killed by signal 9"));
        let key = Key::cluster(Kind::Node, "n1");
        let outcome = recoveries.reconcile(&cluster.snapshot, &key, cluster.now);
        assert_eq!(outcome.why, ["Failed: its agent was killed by signal 9"]);
        assert_eq!(outcome.notes_of_writes[0].1.reason, "NodeFailed");
        cluster.perform_twice(&outcome);
        let outcome = recoveries.reconcile(&cluster.snapshot, &key, cluster.now);
        assert_eq!(outcome.heals[0].event.event_type, HealingKind::NodeRestart);
        cluster.process_changes(&mut recoveries);
        assert_eq!(state(&cluster), NodeLife::Recovering);
        assert_eq!(cluster.converge(&mut recoveries), 0, "it waits for the provisioner");
        report(&mut cluster, 2, None);
        cluster.advance(1);
        heartbeat(&mut cluster, "n1");
        cluster.process_changes(&mut recoveries);
        assert_eq!(state(&cluster), NodeLife::Healthy);
    }

    #[test]
    fn a_crash_after_any_write_changes_nothing() {
        let (mut cluster, _) = cluster();
        report(&mut cluster, 1, Some("ended with 1"));
        assert_eq!(cluster.converge_with_crashes(|| Recoveries::new(RULES)), 2);
        assert_eq!(state(&cluster), NodeLife::Recovering);
    }

    #[test]
    fn all_pods_of_a_permanently_failed_node_are_released_at_once() {
        let (mut cluster, mut recoveries) = cluster();
        let mut unique = running_pod("ns", "unique", "n1", "10.0.0.1");
        unique.metadata.annotations.insert(steersman_domain::fencing::UNIQUE, "true".into());
        cluster.put(unique);
        cluster.put(running_pod("ns", "plain", "n1", "10.0.0.2"));
        cluster.put(running_pod("ns", "elsewhere", "n0", "10.0.0.3"));
        let mut life = NodeLifecycle::default();
        cluster.converge(&mut life);
        for start in 1..=2 {
            report(&mut cluster, start, Some("ended with 1"));
            cluster.process_changes(&mut recoveries);
        }
        assert_eq!(state(&cluster), NodeLife::PermanentlyFailed);
        assert_eq!(cluster.converge(&mut life), 0, "something of it may still run");
        cluster.edit::<Node>("", "n1", |node| node.report(&Instance { start: 2, ended: None, removed: true }));
        cluster.converge(&mut life);
        assert_eq!(cluster.names(Kind::Pod, "ns"), ["elsewhere"]);
        let node = cluster.get::<Node>("", "n1");
        assert!(!node.is_ready() && node.spec.taints.iter().any(|taint| taint.key == OUT_OF_SERVICE), "{node:?}");
        assert_eq!(cluster.converge(&mut recoveries), 0, "it stays as it is");

        // The node is no longer wanted: it is deleted, because it has no pods left.
        let mut retired = cluster.get::<Node>("", "n1").recovery().expect("kept");
        retired.retired = true;
        let before = cluster.get::<Node>("", "n1");
        cluster.edit::<Node>("", "n1", |node| assert!(node.decide(&retired)));
        assert_eq!(cluster.process_changes(&mut recoveries), 1);
        assert!(cluster.find::<Node>("", "n1").is_none());
        cluster.put(Node::clone(&before));

        // The node is recreated and accepts pods again.
        cluster.edit::<Node>("", "n1", |node| *node = begin("n1", Some(&node.clone()), None, false, START));
        cluster.converge(&mut life);
        let taints = cluster.get::<Node>("", "n1").spec.taints.clone();
        assert!(taints.iter().all(|taint| taint.key != OUT_OF_SERVICE), "{taints:?}");
        assert!(cluster.find::<Pod>("ns", "elsewhere").is_some());
    }
}
