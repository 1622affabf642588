//! Statistics of a running simulation: pod requests, placements and the load of nodes.

use super::gpus;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::controllers::fnv64;
use steersman_application::scheduling::GPU;
use steersman_core::domain::ports::Change;
use steersman_core::domain::{Key, Kind, Node, Pod, PodPhase, Resources, Str};
use steersman_driver::node_agent::RUN_FOR;

/// A pod that has not completed.
#[derive(Debug)]
struct ActivePod {
    created: Duration,
    node: Option<Str>,
    requests: Resources,
    /// True if it ends by itself.
    finite: bool,
    ready: bool,
    /// True if it is terminating. On a failed node this means that it was evicted.
    terminating: bool,
}

/// Load of a node.
#[derive(Debug, Default, Clone)]
pub(crate) struct NodeLoad {
    pub(crate) allocatable: Resources,
    pub(crate) used: Resources,
    pub(crate) pods: usize,
    /// Terminating pods among them.
    terminating: usize,
    /// Pods that end by themselves, as long as the node has power.
    finite: usize,
    /// Readiness as seen by the cluster.
    pub(crate) ready: bool,
    /// True if the node has no power, even if the cluster has not detected it.
    pub(crate) lost: bool,
    /// Highest requested share of any resource, in thousandths.
    pub(crate) peak: i64,
    /// Changes of that share, with their times.
    pub(crate) shares: Vec<(Duration, i64)>,
    /// Changes between up and down, with their times.
    pub(crate) transitions: Vec<(Duration, bool)>,
}

/// Totals of all ready nodes at one time.
#[derive(Debug, Default, Clone, PartialEq)]
pub(crate) struct Sample {
    pub(crate) at: Duration,
    /// Requested share of these nodes' CPU, in thousandths.
    pub(crate) cpu: i64,
    pub(crate) memory: i64,
    pub(crate) gpu: i64,
    pub(crate) waiting: usize,
    /// Pods on these nodes.
    pub(crate) placed: usize,
    /// Pods on failed nodes that the cluster has not evicted.
    pub(crate) lost: usize,
    pub(crate) ready_nodes: usize,
}

/// A node failure and its effect on pods.
#[derive(Debug, Clone)]
pub(crate) struct NodeFailure {
    pub(crate) node: String,
    pub(crate) at: Duration,
    pub(crate) pods: usize,
    /// Time at which the cluster detected the failure.
    pub(crate) detected: Option<Duration>,
    /// Ready pods before the failure, and the minimum since. Pods that end by themselves do not
    /// count.
    pub(crate) ready_before: usize,
    pub(crate) ready_min: usize,
    /// Time at which as many pods were ready again.
    pub(crate) recovered: Option<Duration>,
}

/// Usage over time: its integral in seconds, and its maximum share with the time.
#[derive(Debug, Default, Clone)]
pub(crate) struct Usage {
    pub(crate) used_seconds: f64,
    pub(crate) capacity_seconds: f64,
    pub(crate) peak: f64,
    pub(crate) peak_at: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Counts {
    live: BTreeMap<Key, ActivePod>,
    pub(crate) nodes: BTreeMap<Str, NodeLoad>,
    pub(crate) samples: Vec<Sample>,
    pub(crate) failures: Vec<NodeFailure>,
    pub(crate) usage: BTreeMap<String, Usage>,
    /// Milliseconds from creation to binding.
    pub(crate) waits: Vec<u64>,
    pub(crate) created: usize,
    pub(crate) succeeded: usize,
    pub(crate) failed: usize,
    /// Bound pods that were deleted before completion.
    pub(crate) deleted: usize,
    /// Totals of all ready nodes.
    used: Resources,
    capacity: Resources,
    waiting: usize,
    ready: usize,
    ready_nodes: usize,
    /// Nodes without power.
    lost: BTreeSet<Str>,
    finite: usize,
    pub(crate) checksum: u64,
    /// Time of the last change to anything but a node.
    pub(crate) last_change: Duration,
    /// Time up to which `usage` is integrated.
    integrated_until: Duration,
}

/// Statistics of a simulation. Clones share them.
#[derive(Debug, Default, Clone)]
pub(crate) struct Stats(Arc<Mutex<Counts>>);

/// Returns the highest share of any resource, in thousandths.
fn share(used: &Resources, capacity: &Resources) -> i64 {
    let of = |used: i64, capacity: i64| if capacity > 0 { used.saturating_mul(1000) / capacity } else { 0 };
    let extended =
        capacity.extended.iter().map(|(name, capacity)| of(used.extended.get(name).copied().unwrap_or(0), *capacity));
    extended.fold(of(used.cpu_milli, capacity.cpu_milli).max(of(used.memory_bytes, capacity.memory_bytes)), i64::max)
}

/// Returns amounts by resource name, without pods and storage.
pub(crate) fn amounts(resources: &Resources) -> impl Iterator<Item = (&str, i64)> {
    let builtin = [("cpu", resources.cpu_milli), ("memory", resources.memory_bytes)];
    builtin.into_iter().chain(resources.extended.iter().map(|(name, amount)| (name.as_str(), *amount)))
}

#[expect(clippy::cast_precision_loss, reason = "approximate shares and sums for display, exact to 52 bits")]
fn float(amount: i64) -> f64 {
    amount as f64
}

fn is_terminal(pod: &Pod) -> bool {
    matches!(pod.status.phase, PodPhase::Succeeded | PodPhase::Failed)
}

impl Stats {
    pub(crate) fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock()
    }

    /// Records the change of a revision.
    pub(crate) fn observe(&self, at: Duration, change: &Change) {
        let key = change.key();
        if !matches!(
            key.kind,
            Kind::Node
                | Kind::Lease
                | Kind::NodeLedger
                | Kind::QuotaLedger
                | Kind::AddressLedger
                | Kind::Dynamic
                | Kind::Event
        ) {
            self.counts().last_change = at;
        }
        let after = match change {
            Change::Put { after, .. } => Some(after),
            Change::Delete { .. } => None,
        };
        match key.kind {
            Kind::Pod => {
                self.counts().observe_pod(at, key, after.and_then(|stored| stored.typed::<Pod>()).map(|pod| &**pod))
            }
            Kind::Node => {
                self.counts().observe_node(
                    at,
                    key,
                    after.and_then(|stored| stored.typed::<Node>()).map(|node| &**node),
                );
            }
            _ => {}
        }
    }

    /// Records the power failure of a node.
    pub(crate) fn record_failure(&self, at: Duration, node: &str) {
        let mut counts = self.counts();
        let pods = counts.nodes.get(node).map_or(0, |load| load.pods);
        let ready_before = counts.ready;
        let ready_min = counts.ready;
        let failure =
            NodeFailure { node: node.to_owned(), at, pods, detected: None, ready_before, ready_min, recovered: None };
        counts.failures.push(failure);
        counts.set_power(at, node, false);
    }

    /// Records that a node has power again.
    pub(crate) fn record_recovery(&self, at: Duration, node: &str) {
        self.counts().set_power(at, node, true);
    }

    /// Returns the number of running pods that end by themselves, and the time of the last change.
    /// Pods on nodes without power do not count, since they can only end if the node returns.
    pub(crate) fn activity(&self) -> (usize, Duration) {
        let counts = self.counts();
        (counts.finite - counts.sum_on_lost_nodes(|load| load.finite), counts.last_change)
    }
}

impl Counts {
    /// Returns the current number of ready nodes.
    pub(crate) fn ready_nodes(&self) -> usize {
        self.ready_nodes
    }

    /// Returns the current number of pending pods.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting
    }

    /// Returns the number of active pods on ready nodes.
    pub(crate) fn placed(&self) -> usize {
        self.live.len() - self.waiting - self.sum_on_lost_nodes(|load| load.pods)
    }

    fn sum_on_lost_nodes(&self, count: impl Fn(&NodeLoad) -> usize) -> usize {
        self.lost.iter().filter_map(|node| self.nodes.get(node)).map(count).sum()
    }

    /// Returns the number of pods on failed nodes that are not evicted yet.
    pub(crate) fn lost(&self) -> usize {
        self.sum_on_lost_nodes(|load| load.pods - load.terminating)
    }

    /// Returns the milliseconds that each pending pod has waited.
    pub(crate) fn pending_waits(&self, now: Duration) -> impl Iterator<Item = u64> {
        let waiting = self.live.values().filter(|live| live.node.is_none());
        waiting.map(move |live| millis(now.saturating_sub(live.created)))
    }

    fn observe_pod(&mut self, at: Duration, key: &Key, after: Option<&Pod>) {
        self.integrate(at);
        let Some(pod) = after.filter(|pod| !is_terminal(pod)) else {
            self.remove_pod(at, key, after);
            return self.sample(at);
        };
        if !self.live.contains_key(key) {
            self.created += 1;
            self.waiting += 1;
            let finite = pod.metadata.annotations.contains_key(RUN_FOR);
            let live = ActivePod {
                created: at,
                node: None,
                requests: gpus::request_in_milli(pod.requests()),
                finite,
                ready: false,
                terminating: false,
            };
            self.live.insert(key.clone(), live);
        }
        self.bind(at, key, pod);
        self.mark_terminating(key, pod);
        self.set_ready(at, key, pod.is_ready());
        self.sample(at);
    }

    fn bind(&mut self, at: Duration, key: &Key, pod: &Pod) {
        let node = &pod.spec.node_name;
        let Some(live) = self.live.get_mut(key).filter(|live| live.node.is_none() && !node.is_empty()) else { return };
        live.node = Some(node.clone());
        self.waiting -= 1;
        self.finite += usize::from(live.finite);
        self.waits.push(millis(at.saturating_sub(live.created)));
        let load = self.nodes.entry(node.clone()).or_default();
        load.used.add(&live.requests);
        if load.is_up() {
            self.used.add(&live.requests);
        }
        load.pods += 1;
        load.finite += usize::from(live.finite);
        load.record_share(at);
        let before = format!("{:016x}", self.checksum);
        self.checksum = fnv64(&[&before, &key.namespace, &key.name, node, &millis(at).to_string()]);
    }

    fn mark_terminating(&mut self, key: &Key, pod: &Pod) {
        let live = self.live.get_mut(key).filter(|live| pod.metadata.is_deleting() && !live.terminating);
        let Some((live, node)) = live.and_then(|live| live.node.clone().map(|node| (live, node))) else { return };
        live.terminating = true;
        if let Some(load) = self.nodes.get_mut(&node) {
            load.terminating += 1;
        }
    }

    fn remove_pod(&mut self, at: Duration, key: &Key, last: Option<&Pod>) {
        let Some(live) = self.live.remove(key) else { return };
        self.update_ready_count(at, live.ready, false);
        match last.map(|pod| pod.status.phase) {
            Some(PodPhase::Succeeded) => self.succeeded += 1,
            Some(_) => self.failed += 1,
            None if live.node.is_some() => self.deleted += 1,
            None => {}
        }
        let Some(node) = live.node else {
            self.waiting -= 1;
            return;
        };
        self.finite -= usize::from(live.finite);
        if let Some(load) = self.nodes.get_mut(&node) {
            if load.is_up() {
                self.used.subtract(&live.requests);
            }
            load.used.subtract(&live.requests);
            load.pods -= 1;
            load.terminating -= usize::from(live.terminating);
            load.finite -= usize::from(live.finite);
            load.record_share(at);
        }
    }

    fn set_ready(&mut self, at: Duration, key: &Key, ready: bool) {
        // Pods that end by themselves say nothing about the effect of a failure.
        let Some(live) = self.live.get_mut(key).filter(|live| !live.finite) else { return };
        let before = std::mem::replace(&mut live.ready, ready);
        self.update_ready_count(at, before, ready);
    }

    fn update_ready_count(&mut self, at: Duration, before: bool, after: bool) {
        if before == after {
            return;
        }
        self.ready = if after { self.ready + 1 } else { self.ready - 1 };
        for failure in self.failures.iter_mut().filter(|failure| failure.recovered.is_none()) {
            failure.ready_min = failure.ready_min.min(self.ready);
            if failure.ready_min < failure.ready_before && self.ready >= failure.ready_before {
                failure.recovered = Some(at);
            }
        }
    }

    fn observe_node(&mut self, at: Duration, key: &Key, after: Option<&Node>) {
        let ready = after.is_some_and(Node::is_ready);
        let allocatable = after.map(|node| Resources::of_list(&node.status.allocatable)).unwrap_or_default();
        let allocatable = gpus::capacity_in_milli(allocatable);
        // Heartbeats change nothing here, and the integral must stop at the last change.
        if self.nodes.get(&key.name).is_some_and(|was| was.ready == ready && was.allocatable == allocatable) {
            return;
        }
        if !ready && self.nodes.get(&key.name).is_some_and(|was| was.ready) {
            let undetected = |failure: &&mut NodeFailure| failure.detected.is_none() && failure.node == key.name;
            self.failures.iter_mut().filter(undetected).for_each(|failure| failure.detected = Some(at));
        }
        self.update_node(at, &key.name, |load| {
            load.allocatable = allocatable;
            load.ready = ready;
        });
    }

    fn set_power(&mut self, at: Duration, node: &str, has_power: bool) {
        let node = Str::from(node);
        if has_power {
            self.lost.remove(&node);
        } else {
            self.lost.insert(node.clone());
        }
        self.update_node(at, &node, |load| load.lost = !has_power);
    }

    /// Changes a node and updates the totals of ready nodes.
    fn update_node(&mut self, at: Duration, node: &Str, change: impl FnOnce(&mut NodeLoad)) {
        self.integrate(at);
        let load = self.nodes.entry(node.clone()).or_default();
        let was_up = load.is_up();
        if was_up {
            self.capacity.subtract(&load.allocatable);
            self.used.subtract(&load.used);
            self.ready_nodes -= 1;
        }
        change(load);
        if load.is_up() {
            self.capacity.add(&load.allocatable);
            self.used.add(&load.used);
            self.ready_nodes += 1;
        }
        if was_up != load.is_up() {
            load.transitions.push((at, !was_up));
            load.record_share(at);
        }
        self.sample(at);
    }

    /// Integrates usage up to this time. Called before every change and at the end.
    pub(crate) fn integrate(&mut self, at: Duration) {
        let seconds = at.saturating_sub(self.integrated_until).as_secs_f64();
        self.integrated_until = at;
        if seconds == 0.0 {
            return;
        }
        let used: BTreeMap<&str, i64> = amounts(&self.used).collect();
        for (name, capacity) in amounts(&self.capacity).filter(|(_, capacity)| *capacity > 0) {
            let used = float(used.get(name).copied().unwrap_or(0));
            let capacity = float(capacity);
            if !self.usage.contains_key(name) {
                self.usage.insert(name.to_owned(), Usage::default());
            }
            let entry = self.usage.get_mut(name).expect("it was just inserted");
            entry.used_seconds += used * seconds;
            entry.capacity_seconds += capacity * seconds;
            if used / capacity > entry.peak {
                entry.peak = used / capacity;
                entry.peak_at = at.saturating_sub(Duration::from_secs_f64(seconds));
            }
        }
    }

    fn sample(&mut self, at: Duration) {
        let gpus = |resources: &Resources| resources.extended.get(GPU).copied().unwrap_or(0);
        let sample = Sample {
            at,
            cpu: permille(self.used.cpu_milli, self.capacity.cpu_milli),
            memory: permille(self.used.memory_bytes, self.capacity.memory_bytes),
            gpu: if gpus(&self.capacity) > 0 { permille(gpus(&self.used), gpus(&self.capacity)) } else { 0 },
            waiting: self.waiting,
            placed: self.placed(),
            lost: self.lost(),
            ready_nodes: self.ready_nodes,
        };
        match self.samples.last_mut() {
            Some(last) if last.at == at => *last = sample,
            Some(last) if Sample { at, ..last.clone() } == sample => {}
            _ => self.samples.push(sample),
        }
    }
}

/// Returns a share in thousandths.
fn permille(used: i64, capacity: i64) -> i64 {
    if capacity > 0 { used.saturating_mul(1000) / capacity } else { 0 }
}

impl NodeLoad {
    /// Returns whether pods can run on the node.
    fn is_up(&self) -> bool {
        self.ready && !self.lost
    }

    fn record_share(&mut self, at: Duration) {
        let share = if self.is_up() { share(&self.used, &self.allocatable) } else { 0 };
        self.peak = self.peak.max(share);
        match self.shares.last_mut() {
            Some(last) if last.0 == at => last.1 = share,
            _ => self.shares.push((at, share)),
        }
    }
}

pub(crate) fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}
