//! The history of a cluster by revision, and the invariants that hold at each revision.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use steersman::simulation::{Entry, Trace};
use steersman_application::snapshot::Snapshot;
use steersman_domain::ledger::{Resources, counts};
use steersman_domain::ports::Change;
use steersman_domain::quota::{charge, is_counted};
use steersman_domain::{
    Deployment, Event, Kind, Node, NodeLedger, Pod, QuotaLedger, ReplicaSet, Resource, ResourceQuota, Revision, Stored,
    Str,
};

/// All objects at one revision.
#[derive(Clone, Default)]
pub(crate) struct State(Snapshot);

impl State {
    pub(crate) fn of(snapshot: Snapshot) -> Self {
        State(snapshot)
    }

    /// Returns the JSON of a typed or dynamic object; null if there is none.
    pub(crate) fn json(&self, key: &steersman_domain::Key) -> serde_json::Value {
        self.0.object(key).map(|object| serde_json::from_slice(&object.manifest()).expect("JSON")).unwrap_or_default()
    }

    /// All objects of a kind.
    pub(crate) fn all<T: Resource>(&self) -> impl Iterator<Item = &T> {
        self.0.all::<T>().map(|object| &**object)
    }

    /// Returns an object in the namespace `default`, or a cluster-scoped one.
    pub(crate) fn get<T: Resource>(&self, name: &str) -> Option<&T> {
        let namespace = if T::KIND.info().namespaced { "default" } else { "" };
        self.0.get::<T>(namespace, name).map(|object| &**object)
    }

    /// Returns the number of objects of a kind in a namespace.
    pub(crate) fn count_in(&self, kind: Kind, namespace: &str) -> usize {
        self.0.objects_in(kind, namespace).count()
    }

    /// Returns all pods with the label `app`, including ended and terminating ones.
    pub(crate) fn pods(&self, app: &str) -> Vec<&Pod> {
        let labelled = |p: &&Pod| p.metadata.labels.get("app").is_some_and(|a| a == app);
        self.all::<Pod>().filter(labelled).collect()
    }

    /// Returns the pods that are neither ended nor terminating.
    pub(crate) fn active(&self, app: &str) -> Vec<&Pod> {
        self.pods(app).into_iter().filter(|p| p.is_active()).collect()
    }

    /// Returns the pods that are active and ready.
    pub(crate) fn available(&self, app: &str) -> usize {
        self.active(app).iter().filter(|p| p.is_ready()).count()
    }

    /// Returns whether exactly `replicas` pods of this version exist, all ready, and the status of
    /// the Deployment agrees.
    pub(crate) fn rolled_out(&self, app: &str, version: &str, replicas: i32) -> bool {
        let pods = self.pods(app);
        let right = |p: &&Pod| p.is_active() && p.is_ready() && image(p) == version;
        let reported = self.get::<Deployment>(app).is_some_and(|d| {
            let s = &d.status;
            s.observed_generation == d.metadata.generation
                && (s.replicas, s.updated_replicas, s.available_replicas) == (replicas, replicas, replicas)
        });
        reported && i32::try_from(pods.len()) == Ok(replicas) && pods.iter().all(right)
    }
}

/// Returns the image of the first container, which the scenarios use as the version.
pub(crate) fn image(pod: &Pod) -> &str {
    pod.spec.containers.first().map_or("", |c| c.image.as_str())
}

impl fmt::Display for State {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        for n in self.all::<Node>() {
            let taints: Vec<&str> = n.spec.taints.iter().map(|t| t.key.as_str()).collect();
            writeln!(to, "node {} ready={} taints={taints:?}", n.metadata.name, n.is_ready())?;
        }
        for d in self.all::<Deployment>() {
            writeln!(to, "deployment {} wants {} {:?}", d.metadata.name, d.replicas(), d.status)?;
        }
        for r in self.all::<ReplicaSet>() {
            writeln!(to, "replicaset {} wants {} {:?}", r.metadata.name, r.replicas(), r.status)?;
        }
        // Forty are enough to show the problem.
        for p in self.all::<Pod>().take(40) {
            let name = &p.metadata.name;
            let spec = &p.spec;
            let status = &p.status;
            let ending = if p.metadata.is_deleting() { " ending" } else { "" };
            writeln!(
                to,
                "pod {name} {} on {:?} {:?} ready={}{ending} {:?}",
                image(p),
                spec.node_name,
                status.phase,
                p.is_ready(),
                status.conditions.iter().filter(|c| !c.is_true()).map(|c| &c.message).collect::<Vec<_>>()
            )?;
        }
        for e in self.all::<Event>().filter(|e| e.kind == "Warning").take(20) {
            writeln!(to, "event {} {}: {}", e.involved_object.name, e.reason, e.message)?;
        }
        Ok(())
    }
}

/// All changes of a store, in order.
pub(crate) struct History {
    pub(crate) trace: Trace,
}

/// A revision with its change, its time and the resulting state.
pub(crate) struct Step<'a> {
    pub(crate) change: &'a Change,
    pub(crate) state: &'a State,
    /// True at the end of a transaction.
    pub(crate) ends_transaction: bool,
}

impl History {
    pub(crate) fn of(trace: Trace) -> History {
        for (at, entry) in trace.entries().iter().enumerate() {
            assert_eq!(entry.change.revision().0, at as u64 + 1, "the trace has a gap");
        }
        History { trace }
    }

    /// Visits every revision in order.
    pub(crate) fn each(&self, mut visit: impl FnMut(Step<'_>)) {
        let mut state = State::default();
        for Entry { change, ends_transaction, .. } in self.trace.entries() {
            state.0.apply(change);
            visit(Step { change, state: &state, ends_transaction: *ends_transaction });
        }
    }

    /// Checks the bounds of a Deployment at every revision, starting with the first that satisfies
    /// `from`: at least `min` available and at most `max` active pods. Returns the number of
    /// revisions checked.
    pub(crate) fn check_bounds(&self, app: &str, from: impl Fn(&State) -> bool, min: usize, max: usize) -> usize {
        let mut started = false;
        let mut looked = 0;
        self.each(|step| {
            started |= from(step.state);
            if !started || !step.ends_transaction {
                return;
            }
            looked += 1;
            let serve = step.state.available(app);
            let active = step.state.active(app).len();
            let at = step.change.revision();
            assert!(serve >= min, "revision {at}: {serve} of {min} serve\n{}", step.state);
            assert!(active <= max, "revision {at}: {active} pods, {max} are allowed\n{}", step.state);
        });
        looked
    }
}

/// Returns a typed object before and after a change.
fn before_and_after<T: Resource>(change: &Change) -> Option<(Option<&T>, Option<&T>)> {
    let typed = |s: &'_ Arc<Stored>| s.typed::<T>().is_some();
    match change {
        Change::Put { before, after } if typed(after) => {
            let before = before.as_ref().and_then(|s| s.typed::<T>());
            Some((before.map(|o| &**o), after.typed::<T>().map(|o| &**o)))
        }
        Change::Delete { before, .. } if typed(before) => Some((before.typed::<T>().map(|o| &**o), None)),
        Change::Put { .. } | Change::Delete { .. } => None,
    }
}

/// Invariants of every history. The ledger of a node equals the sum of its bound pods and never
/// exceeds the node's capacity. Quota usage equals the sum over existing objects. A pod is bound
/// once, its phase only changes legally, and restarts are always counted.
pub(crate) fn check_invariants(history: &History) {
    let mut bound: BTreeMap<Str, Resources> = BTreeMap::new();
    let mut touched: BTreeSet<Str> = BTreeSet::new();
    history.each(|step| {
        check_quota_usage(&step);
        let at = step.change.revision();
        if let Some((before, after)) = before_and_after::<Pod>(step.change) {
            if let Some(pod) = before.filter(|p| counts(p)) {
                bound.entry(pod.spec.node_name.clone()).or_default().subtract(&pod.requests());
                touched.insert(pod.spec.node_name.clone());
            }
            if let Some(pod) = after.filter(|p| counts(p)) {
                bound.entry(pod.spec.node_name.clone()).or_default().add(&pod.requests());
                touched.insert(pod.spec.node_name.clone());
            }
            if let (Some(before), Some(after)) = (before, after) {
                check_pod_transition(before, after, at);
            }
        }
        if let Some((before, Some(after))) = before_and_after::<NodeLedger>(step.change) {
            touched.insert(after.metadata.name.clone());
            check_capacity(before, after, &step);
        }
        if step.ends_transaction {
            for node in std::mem::take(&mut touched) {
                let sum = bound.get(&node).cloned().unwrap_or_default();
                let ledger = step.state.get::<NodeLedger>(&node).map(|l| l.allocated.clone()).unwrap_or_default();
                assert_eq!(
                    amounts(&ledger),
                    amounts(&sum),
                    "revision {at}: the ledger of {node} is not the sum of its pods"
                );
            }
        }
    });
}

fn check_quota_usage(step: &Step<'_>) {
    for ledger in step.state.all::<QuotaLedger>().filter(|ledger| step.ends_transaction && ledger.counted) {
        let at = step.change.revision();
        let namespace = &ledger.metadata.name;
        let mut sum = QuotaLedger::default();
        for kind in Kind::ALL.iter().filter(|kind| is_counted(**kind, namespace)) {
            step.state.0.objects_in(*kind, namespace).for_each(|object| sum.enter(&charge(object)));
        }
        for kind in step.state.0.dynamic_kinds() {
            step.state.0.dynamic_in(&kind, namespace).for_each(|object| sum.enter(&charge(object)));
        }
        assert_eq!((&ledger.pods, &ledger.others), (&sum.pods, &sum.others), "revision {at}: quotas of {namespace}");
        for quota in step.state.0.in_namespace::<ResourceQuota>(namespace) {
            assert_eq!(quota.status, sum.status(quota), "revision {at}: {}", quota.metadata.name);
        }
    }
}

fn amounts(of: &Resources) -> [i64; 4] {
    [of.cpu_milli, of.memory_bytes, of.storage_bytes, of.pods]
}

fn check_capacity(before: Option<&NodeLedger>, after: &NodeLedger, step: &Step<'_>) {
    let Some(node) = step.state.get::<Node>(&after.metadata.name) else { return };
    // The ledger also counts a resize that the node has not granted.
    let is_resized = |pod: &Pod| {
        let enacted = |name: &str| pod.status.container(name)?.resources.get().cloned();
        pod.spec.containers.iter().any(|c| enacted(&c.name).is_some_and(|enacted| enacted != c.resources))
    };
    if step.state.0.pods_on(&after.metadata.name).any(|pod| is_resized(pod)) {
        return;
    }
    let old = before.map(|l| amounts(&l.allocated)).unwrap_or_default();
    let capacity = amounts(&Resources::of_list(&node.status.allocatable));
    for (at, new) in amounts(&after.allocated).into_iter().enumerate() {
        let node = &after.metadata.name;
        assert!(
            new <= old[at] || new <= capacity[at],
            "revision {}: {node} is oversubscribed: {new} of {}",
            step.change.revision(),
            capacity[at]
        );
    }
}

fn check_pod_transition(before: &Pod, after: &Pod, at: Revision) {
    let name = &after.metadata.name;
    if before.metadata.uid != after.metadata.uid {
        assert!(!before.is_ready(), "revision {at}: {name} served, and gave its place to another pod");
        assert!(after.status.container_statuses.is_empty(), "revision {at}: {name} is new and has a past");
        return;
    }
    let from = &before.spec.node_name;
    let to = &after.spec.node_name;
    assert!(from.is_empty() || from == to, "revision {at}: {name} moved from {from} to {to}");
    if before.status.phase != after.status.phase {
        assert!(
            before.status.phase.on(after.status.phase).is_ok(),
            "revision {at}: {name} {:?} to {:?}",
            before.status.phase,
            after.status.phase
        );
    }
    for container in &before.status.container_statuses {
        let now = after.status.container_statuses.iter().find(|c| c.name == container.name);
        assert!(
            now.is_none_or(|now| now.restart_count >= container.restart_count),
            "revision {at}: restarts of {name} were uncounted"
        );
    }
}
