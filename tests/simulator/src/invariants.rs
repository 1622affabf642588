//! Invariants that hold at every revision, for any number of leaders.
//!
//! A transaction has several revisions. Invariants of single objects, node capacity and the surge
//! of rollouts must hold at each of them. Ledgers are checked at the end of the transaction that
//! writes them, and again when no transaction is in progress.

use crate::deletions::NODE_CONTROLLER;
use crate::hooks::LEADER_PREFIX;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_application::snapshot::Snapshot;
use steersman_domain::ledger::{Resources, counts};
use steersman_domain::ports::Change;
use steersman_domain::{Deployment, Kind, Node, NodeLedger, Pod, PodDisruptionBudget, Stored, Str, Uid};

/// Author name for writers that evict pods within disruption budgets.
pub(crate) const EVICTOR: &str = "evictor";

/// The label that names the Deployment of a pod.
const APP: &str = "app";

/// The cluster at the latest revision, and facts from its history.
#[derive(Default)]
pub(crate) struct Invariants {
    pub(crate) snapshot: Snapshot,
    /// Latest term in which a leader has written.
    term: u64,
    before: Option<Change>,
    /// Nodes whose pods changed in the current transaction.
    touched: BTreeSet<Str>,
    /// For each pod, the controllers that requested its deletion.
    deleters: BTreeMap<Uid, BTreeSet<&'static str>>,
}

fn pod(stored: &Arc<Stored>) -> Option<&Pod> {
    stored.typed::<Pod>().map(|pod| &**pod)
}

/// Returns the old and the new object if they are pods.
fn old_and_new(change: &Change) -> (Option<&Pod>, Option<&Pod>) {
    match change {
        Change::Put { before, after } => (before.as_ref().and_then(pod), pod(after)),
        Change::Delete { before, .. } => (pod(before), None),
    }
}

/// Returns the author of a change.
fn writer(change: &Change) -> &Str {
    match change {
        Change::Put { after, .. } => &after.by,
        Change::Delete { last, .. } => &last.by,
    }
}

fn amounts(of: &Resources) -> [i64; 3] {
    [of.cpu_milli, of.memory_bytes, of.pods]
}

impl Invariants {
    /// Applies the next revision and returns violations.
    pub(crate) fn check(&mut self, change: &Change) -> Vec<String> {
        let mut violations = Vec::new();
        self.check_fencing(change, &mut violations);
        let (old, new) = old_and_new(change);
        if let Some(pod) = old {
            self.check_budget(pod, new, change, &mut violations);
        }
        self.snapshot.apply(change);
        if let (Some(old), Some(new)) = (old, new) {
            let from = &old.spec.node_name;
            let to = &new.spec.node_name;
            if old.metadata.uid == new.metadata.uid && !from.is_empty() && from != to {
                violations.push(format!("{} moved from {from} to {to}", new.metadata.name));
            }
        }
        for pod in [old, new].into_iter().flatten().filter(|pod| !pod.spec.node_name.is_empty()) {
            self.touched.insert(pod.spec.node_name.clone());
        }
        let newly_bound = |pod: &&Pod| counts(pod) && old.is_none_or(|old| old.spec.node_name != pod.spec.node_name);
        if let Some(pod) = new.filter(newly_bound) {
            self.check_capacity(pod, &mut violations);
        }
        if let Some(pod) = new.filter(|pod| old.is_none_or(|old| old.metadata.uid != pod.metadata.uid)) {
            self.check_surge(pod, &mut violations);
        }
        if change.key().kind == Kind::NodeLedger && self.touched.remove(&change.key().name) {
            self.check_ledger(&change.key().name, &mut violations);
        }
        self.before = Some(change.clone());
        violations.into_iter().map(|violations| format!("revision {}: {violations}", change.revision())).collect()
    }

    /// Former leaders must not write after a new leader has written.
    fn check_fencing(&mut self, change: &Change, violations: &mut Vec<String>) {
        let term = writer(change).strip_prefix(LEADER_PREFIX).and_then(|rest| rest.split(' ').next()?.parse().ok());
        let term: u64 = term.unwrap_or(self.term);
        if term < self.term {
            let key = change.key();
            violations
                .push(format!("the leader of term {term} wrote {key}, and one of term {} had written", self.term));
        }
        self.term = self.term.max(term);
    }

    /// Records that a controller of the leader requests the deletion of a pod.
    pub(crate) fn record_deletion(&mut self, pod: &Uid, by: &'static str) {
        self.deleters.entry(pod.clone()).or_default().insert(by);
    }

    /// Returns whether a pod ends only because of an eviction, requested by a user or by draining
    /// its node.
    fn is_evicted(&self, pod: &Pod, by: &str) -> bool {
        let deleters = || self.deleters.get(&pod.metadata.uid);
        let by_controllers = by.starts_with(LEADER_PREFIX) && by.ends_with("(controllers)");
        by.starts_with(EVICTOR) || by_controllers && deleters().is_some_and(|by| by.iter().eq([&NODE_CONTROLLER]))
    }

    /// The eviction of a ready pod must update its budget in the same transaction.
    fn check_budget(&self, old: &Pod, new: Option<&Pod>, change: &Change, violations: &mut Vec<String>) {
        let ends = !old.metadata.is_deleting() && new.is_none_or(|new| new.metadata.is_deleting());
        let budgets = self.snapshot.in_namespace::<PodDisruptionBudget>(&old.metadata.namespace);
        let is_covered = budgets.into_iter().any(|budget| budget.covers(old));
        if !ends || !self.is_evicted(old, writer(change)) || !old.is_ready() || !is_covered {
            return;
        }
        let allowed = |stored: &Stored| Some(stored.typed::<PodDisruptionBudget>()?.status.disruptions_allowed.0);
        let charged = match &self.before {
            Some(Change::Put { before: Some(before), after }) => allowed(before).zip(allowed(after)),
            _ => None,
        };
        if !charged.is_some_and(|(before, after)| after >= 0 && after == before - 1) {
            violations.push(format!("{} was evicted, and its budget was not charged", old.metadata.name));
        }
    }

    /// A new pod must fit on its node together with the existing ones.
    fn check_capacity(&self, pod: &Pod, violations: &mut Vec<String>) {
        let name = &pod.spec.node_name;
        let Some(node) = self.snapshot.get::<Node>("", name) else { return };
        let allocated = amounts(&self.allocated(name));
        let allocatable = amounts(&Resources::of_list(&node.status.allocatable));
        if allocated.iter().zip(allocatable).any(|(allocated, allocatable)| *allocated > allocatable) {
            violations.push(format!(
                "{} was bound to {name}, where {allocated:?} are taken of {allocatable:?}",
                pod.metadata.name
            ));
        }
    }

    fn allocated(&self, node: &str) -> Resources {
        let mut allocated = Resources::default();
        self.snapshot.pods_on(node).filter(|pod| counts(pod)).for_each(|pod| allocated.add(&pod.requests()));
        allocated
    }

    /// The ledger of a node must match its pods.
    fn check_ledger(&self, node: &str, violations: &mut Vec<String>) {
        let ledger = self.snapshot.get::<NodeLedger>("", node);
        let written = ledger.map(|ledger| amounts(&ledger.allocated)).unwrap_or_default();
        let allocated = amounts(&self.allocated(node));
        if written != allocated {
            violations.push(format!("{allocated:?} of {node} are taken, and its ledger says {written:?}"));
        }
    }

    /// A new pod must not exceed the desired replicas plus the surge.
    fn check_surge(&self, pod: &Pod, violations: &mut Vec<String>) {
        let (namespace, Some(name)) = (&pod.metadata.namespace, pod.metadata.labels.get(APP)) else { return };
        let Some(deployment) = self.snapshot.get::<Deployment>(namespace, name) else { return };
        let pods = self.snapshot.in_namespace::<Pod>(namespace);
        let is_replica = |pod: &&Arc<Pod>| pod.metadata.labels.get(APP) == Some(name) && pod.is_active();
        let active = pods.filter(is_replica).count();
        let surge = surge(deployment);
        if i32::try_from(active).unwrap_or(i32::MAX) > deployment.replicas() + surge {
            let desired = deployment.replicas();
            violations.push(format!("{name} has {active} pods, and wants {desired} and {surge} more"));
        }
    }

    /// Checks invariants between transactions and returns violations.
    pub(crate) fn check_transaction(&mut self) -> Vec<String> {
        let mut violations = Vec::new();
        let at = self.snapshot.revision();
        std::mem::take(&mut self.touched).iter().for_each(|node| self.check_ledger(node, &mut violations));
        violations.into_iter().map(|violations| format!("revision {at}: {violations}")).collect()
    }
}

/// Returns the maximum surge; the workloads here use absolute numbers.
fn surge(deployment: &Deployment) -> i32 {
    let rolling = deployment.spec.strategy.rolling_update.as_ref();
    let surge = rolling.and_then(|rolling| rolling.max_surge.as_ref());
    surge.and_then(|surge| surge.scaled(deployment.replicas(), true)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use steersman_domain::{Key, Object, Revision};

    /// A hand-written history.
    #[derive(Default)]
    struct History {
        invariants: Invariants,
        there: BTreeMap<Key, Arc<Stored>>,
        revision: u64,
    }

    impl History {
        fn put(&mut self, by: &str, kind: Kind, name: &str, mut object: Value) -> Vec<String> {
            object["metadata"]["name"] = name.into();
            let namespace = if kind.info().namespaced { "default" } else { "" };
            object["metadata"]["namespace"] = namespace.into();
            let object = Object::from_value(kind, object).expect("a good object");
            self.revision += 1;
            let key = Key::new(kind, namespace, name);
            let after = Arc::new(Stored::new(key.clone(), Revision(self.revision), object).written_by(&by.into()));
            let before = self.there.insert(key, after.clone());
            self.invariants.check(&Change::Put { before, after })
        }

        fn pod(&mut self, by: &str, name: &str, node: &str, meta: Value) -> Vec<String> {
            let container = json!({"name": "main", "resources": {"requests": {"cpu": "600m"}}});
            let ready = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
            let pod = json!({"metadata": meta, "spec": {"nodeName": node, "containers": [container]}, "status": ready});
            self.put(by, Kind::Pod, name, pod)
        }
    }

    fn web(uid: &str) -> Value {
        json!({"uid": uid, "labels": {"app": "web"}})
    }

    #[track_caller]
    fn assert_only(violations: &[String], expected: &str) {
        assert!(
            violations.len() == 1 && violations[0].contains(expected),
            "{expected:?} is not what {violations:?} say"
        );
    }

    #[test]
    fn overcommitted_nodes_and_moved_pods_are_violations() {
        let mut history = History::default();
        let allocatable = json!({"status": {"allocatable": {"cpu": "1", "pods": "9"}}});
        for node in ["a", "b", "c"] {
            assert_eq!(history.put("", Kind::Node, node, allocatable.clone()), Vec::<String>::new());
        }
        assert_eq!(history.pod("", "one", "a", web("1")), Vec::<String>::new());
        assert_only(&history.invariants.check_transaction(), "of a are taken, and its ledger says");
        let ledger = json!({"allocated": {"cpuMilli": 600, "pods": 1}});
        history.put("", Kind::NodeLedger, "a", ledger);
        history.pod("", "one", "a", web("1"));
        assert_eq!(history.invariants.check_transaction(), Vec::<String>::new());
        assert_only(&history.pod("", "two", "a", web("2")), "two was bound to a");
        assert_only(&history.pod("", "one", "b", web("1")), "one moved from a to b");
        assert_eq!(history.pod("", "one", "c", web("3")), Vec::<String>::new(), "another of the same name");
    }

    #[test]
    fn writes_of_former_leaders_are_violations() {
        let mut history = History::default();
        let mut by = |who: &str| history.pod(who, "one", "", web("1"));
        assert_eq!([by("leader-of-term-3 (controllers)"), by("user"), by("leader-of-term-5")].concat().len(), 0);
        assert_only(&by("leader-of-term-4 (scheduler)"), "the leader of term 4 wrote");
    }

    #[test]
    fn evictions_are_charged() {
        let mut history = History::default();
        let budget = |allowed: i32| json!({"spec": {"selector": {"matchLabels": {"app": "web"}}}, "status": {"disruptionsAllowed": allowed}});
        let going = json!({"uid": "1", "labels": {"app": "web"}, "deletionTimestamp": "2024-01-01T00:00:00Z"});
        for (left, good) in [(1, true), (2, false)] {
            history.pod("", "one", "", web("1"));
            history.put("", Kind::PodDisruptionBudget, "web", budget(2));
            history.put(EVICTOR, Kind::PodDisruptionBudget, "web", budget(left));
            let violations = history.pod(EVICTOR, "one", "", going.clone());
            assert_eq!(violations.is_empty(), good, "{violations:?}");
        }
    }

    #[test]
    fn node_drains_must_respect_budgets() {
        let leader = "leader-of-term-1 (controllers)";
        let going = json!({"uid": "1", "labels": {"app": "web"}, "deletionTimestamp": "2024-01-01T00:00:00Z"});
        for (deleters, good) in
            [(&[NODE_CONTROLLER][..], false), (&[NODE_CONTROLLER, "replicaset-controller"], true), (&[], true)]
        {
            let mut history = History::default();
            history.put(
                "",
                Kind::PodDisruptionBudget,
                "web",
                json!({"spec": {"selector": {"matchLabels": {"app": "web"}}}}),
            );
            history.pod("", "one", "", web("1"));
            deleters.iter().for_each(|by| history.invariants.record_deletion(&"1".into(), by));
            let violations = history.pod(leader, "one", "", going.clone());
            assert_eq!(violations.is_empty(), good, "{deleters:?}: {violations:?}");
        }
    }

    #[test]
    fn rollouts_keep_their_surge() {
        let mut history = History::default();
        let strategy = json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1}});
        history.put("", Kind::Deployment, "web", json!({"spec": {"replicas": 1, "strategy": strategy}}));
        for (pod, good) in [("one", true), ("two", true), ("three", false)] {
            assert_eq!(history.pod("", pod, "", web(pod)).is_empty(), good, "{pod}");
        }
    }
}
