//! The results of a simulation.

use super::jobs::TRACE;
use super::runner::{Script, SimulationResult, is_drained};
use super::stats::{self, Counts};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_core::domain::{
    DaemonSet, Deployment, Job, Node, ObjectMeta, Pod, PodDisruptionBudget, ReplicaSet, Resources, StatefulSet,
};
use steersman_domain::meta::condition;

/// Maximum points of the timeline.
const MAX_POINTS: usize = 1000;

/// The complete report. Times are seconds since the manifests were applied; shares refer to the
/// capacity of ready nodes.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Report {
    pub(crate) seed: u64,
    pub(crate) simulated_seconds: f64,
    /// True if the simulation was stopped after a day in which the cluster never converged.
    pub(crate) unfinished: bool,
    /// The webhooks that a live cluster would have called.
    pub(crate) skipped_webhooks: Vec<String>,
    /// The parts of the imported cluster that are not simulated.
    pub(crate) left_out: Vec<String>,
    /// True if at the end no pod is pending, no workload lacks pods, and all drains are complete.
    pub(crate) fits: bool,
    /// The pods that are still on drained nodes.
    pub(crate) undrained: usize,
    pub(crate) undrained_pods: Vec<UndrainedPod>,
    /// Checksum of all bindings with their nodes and times, in order. It is the same in every run
    /// with the same seed.
    pub(crate) placement_checksum: String,
    pub(crate) pods: Pods,
    pub(crate) waits: Waits,
    pub(crate) utilisation: BTreeMap<String, Utilisation>,
    pub(crate) workloads: Vec<Workload>,
    pub(crate) waiting: Vec<Waiting>,
    pub(crate) failures: Vec<Failure>,
    pub(crate) nodes: Vec<NodeReport>,
    pub(crate) timeline: Vec<Point>,
}

/// Pod counts by outcome.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Pods {
    pub(crate) created: usize,
    pub(crate) bound: usize,
    pub(crate) succeeded: usize,
    pub(crate) failed: usize,
    /// Deleted before completion: replaced, scaled down, preempted, or lost with a node.
    pub(crate) deleted: usize,
    pub(crate) running: usize,
    pub(crate) waiting: usize,
    /// On failed nodes and not evicted yet.
    pub(crate) lost: usize,
}

/// Seconds from the creation of a pod to its binding, or to the end for pods that are still
/// pending.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Waits {
    pub(crate) mean: f64,
    pub(crate) p50: f64,
    pub(crate) p95: f64,
    pub(crate) p99: f64,
    pub(crate) max: f64,
}

/// Requested share of a resource, from 0 to 1.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Utilisation {
    pub(crate) mean: f64,
    pub(crate) peak: f64,
    pub(crate) peak_at: f64,
}

/// Final state of a workload from the manifests.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Workload {
    pub(crate) kind: &'static str,
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// Ready pods; for jobs, succeeded ones.
    pub(crate) done: i64,
    pub(crate) wanted: i64,
}

/// Pods that are pending at the end for the same reason.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Waiting {
    pub(crate) pods: usize,
    pub(crate) example: String,
    pub(crate) reason: String,
}

/// A pod that is still on a drained node at the end.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct UndrainedPod {
    pub(crate) node: String,
    /// `NAMESPACE/NAME`.
    pub(crate) pod: String,
    pub(crate) reason: String,
}

/// A node failure.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Failure {
    pub(crate) node: String,
    pub(crate) at: f64,
    /// Pods on the node at that time.
    pub(crate) pods: usize,
    /// Seconds until the cluster detected the failure.
    pub(crate) noticed_after: Option<f64>,
    /// Ready pods in the cluster before the failure, and the minimum after it. Pods that end by
    /// themselves do not count.
    pub(crate) ready_before: usize,
    pub(crate) ready_least: usize,
    /// Seconds until as many pods were ready as before.
    pub(crate) recovered_after: Option<f64>,
}

/// Final state of a node.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct NodeReport {
    pub(crate) name: String,
    pub(crate) ready: bool,
    pub(crate) cordoned: bool,
    pub(crate) pods: usize,
    /// Requests by resource: CPU and GPUs in thousandths, memory in bytes, others in units.
    pub(crate) requested: BTreeMap<String, i64>,
    pub(crate) allocatable: BTreeMap<String, i64>,
    /// Highest requested share of the node's scarcest resource, from 0 to 1.
    pub(crate) peak: f64,
}

/// State of the whole cluster at one time.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Point {
    pub(crate) at: f64,
    /// Requested share, from 0 to 1.
    pub(crate) cpu: f64,
    pub(crate) memory: f64,
    pub(crate) gpu: f64,
    /// Active pods on ready nodes.
    pub(crate) placed: usize,
    pub(crate) waiting: usize,
    /// Pods on failed nodes that are not evicted yet.
    pub(crate) lost: usize,
    pub(crate) ready_nodes: usize,
}

#[expect(clippy::cast_precision_loss, reason = "approximate figures for display")]
fn thousandth(number: u64) -> f64 {
    number as f64 / 1000.0
}

fn permille(number: i64) -> f64 {
    thousandth(u64::try_from(number).unwrap_or(0))
}

fn seconds_between(from: Duration, to: Duration) -> f64 {
    thousandth(stats::millis(to.saturating_sub(from)))
}

impl Report {
    pub(crate) fn of(script: &Script, result: &SimulationResult) -> Report {
        let counts = result.stats.counts();
        let start = result.start;
        let end = start.saturating_add(result.span);
        let undrained_pods = undrained_pods(script, result);
        let undrained = undrained_pods.len();
        let workloads = workloads(result);
        Report {
            fits: counts.waiting() == 0 && undrained == 0 && !workloads.iter().any(Workload::lacks_pods),
            undrained,
            undrained_pods,
            left_out: result.left_out.clone(),
            seed: script.seed,
            simulated_seconds: seconds_between(start, end),
            unfinished: result.unfinished,
            skipped_webhooks: result.skipped_webhooks.clone(),
            placement_checksum: format!("{:016x}", counts.checksum),
            pods: Pods {
                created: counts.created,
                bound: counts.waits.len(),
                succeeded: counts.succeeded,
                failed: counts.failed,
                deleted: counts.deleted,
                running: counts.placed(),
                waiting: counts.waiting(),
                lost: counts.lost(),
            },
            waits: waits(&counts, end),
            utilisation: counts.usage.iter().map(|(name, usage)| (name.clone(), utilisation(usage, start))).collect(),
            workloads,
            waiting: waiting(result),
            failures: counts.failures.iter().map(|recorded| failure(recorded, start)).collect(),
            nodes: nodes(&counts, result),
            timeline: timeline(&counts, start),
        }
    }
}

fn utilisation(usage: &stats::Usage, start: Duration) -> Utilisation {
    let mean = if usage.capacity_seconds > 0.0 { usage.used_seconds / usage.capacity_seconds } else { 0.0 };
    Utilisation { mean, peak: usage.peak, peak_at: seconds_between(start, usage.peak_at) }
}

fn failure(recorded: &stats::NodeFailure, start: Duration) -> Failure {
    // A failure that has cost no ready pod counts as recovered at once.
    let is_harmless = recorded.ready_min == recorded.ready_before;
    let recovered = recorded.recovered.or(is_harmless.then_some(recorded.at));
    Failure {
        node: recorded.node.clone(),
        at: seconds_between(start, recorded.at),
        pods: recorded.pods,
        noticed_after: recorded.detected.map(|detected| seconds_between(recorded.at, detected)),
        ready_before: recorded.ready_before,
        ready_least: recorded.ready_min,
        recovered_after: recovered.map(|recovered| seconds_between(recorded.at, recovered)),
    }
}

/// Returns a percentile of sorted numbers, or 0 if there are none.
fn percentile(sorted: &[u64], percent: usize) -> u64 {
    sorted.get(sorted.len() * percent / 100).or(sorted.last()).copied().unwrap_or(0)
}

fn waits(counts: &Counts, end: Duration) -> Waits {
    let mut all: Vec<u64> = counts.waits.iter().copied().chain(counts.pending_waits(end)).collect();
    all.sort_unstable();
    let count = u64::try_from(all.len()).unwrap_or(u64::MAX).max(1);
    Waits {
        mean: thousandth(all.iter().sum::<u64>() / count),
        p50: thousandth(percentile(&all, 50)),
        p95: thousandth(percentile(&all, 95)),
        p99: thousandth(percentile(&all, 99)),
        max: thousandth(all.last().copied().unwrap_or(0)),
    }
}

impl Workload {
    fn new(kind: &'static str, meta: &ObjectMeta, done: i64, wanted: i64) -> Self {
        Workload { kind, namespace: meta.namespace.to_string(), name: meta.name.to_string(), done, wanted }
    }

    /// Returns whether fewer pods are ready than wanted. A Job may still be at work, and the number of a DaemonSet
    /// depends on the nodes, so neither counts.
    fn lacks_pods(&self) -> bool {
        self.done < self.wanted && !matches!(self.kind, "DaemonSet" | "Job")
    }
}

fn workloads(result: &SimulationResult) -> Vec<Workload> {
    let snapshot = &result.snapshot;
    let mut all = Vec::new();
    for item in snapshot.all::<Deployment>() {
        all.push(Workload::new(
            "Deployment",
            &item.metadata,
            item.status.ready_replicas.into(),
            item.spec.replicas.unwrap_or(1).into(),
        ));
    }
    for item in snapshot.all::<StatefulSet>() {
        all.push(Workload::new(
            "StatefulSet",
            &item.metadata,
            item.status.ready_replicas.into(),
            item.spec.replicas.unwrap_or(1).into(),
        ));
    }
    for item in snapshot.all::<DaemonSet>() {
        all.push(Workload::new(
            "DaemonSet",
            &item.metadata,
            item.status.number_ready.0.into(),
            item.status.desired_number_scheduled.0.into(),
        ));
    }
    for item in snapshot.all::<ReplicaSet>().filter(|set| set.metadata.controller().is_none()) {
        all.push(Workload::new(
            "ReplicaSet",
            &item.metadata,
            item.status.ready_replicas.into(),
            item.spec.replicas.unwrap_or(1).into(),
        ));
    }
    for item in snapshot.all::<Job>().filter(|job| !job.metadata.labels.contains_key(TRACE)) {
        let wanted = item.spec.completions.or(item.spec.parallelism).unwrap_or(1);
        all.push(Workload::new("Job", &item.metadata, item.status.succeeded.into(), wanted.into()));
    }
    for item in snapshot.all::<Pod>().filter(|pod| pod.metadata.controller().is_none()) {
        all.push(Workload::new("Pod", &item.metadata, i64::from(item.is_ready()), 1));
    }
    all
}

/// Returns the pending pods by reason, the most frequent first.
fn waiting(result: &SimulationResult) -> Vec<Waiting> {
    let mut by_reason: BTreeMap<String, Waiting> = BTreeMap::new();
    for pod in result.snapshot.all::<Pod>().filter(|pod| pod.spec.node_name.is_empty()) {
        let scheduled = condition(&pod.status.conditions, "PodScheduled").filter(|condition| !condition.is_true());
        let reason = scheduled.map_or_else(|| "not scheduled yet".into(), |c| c.message.to_string());
        let entry = by_reason.entry(reason.clone());
        entry.or_insert_with(|| Waiting { pods: 0, example: qualified_name(pod), reason }).pods += 1;
    }
    let mut all: Vec<Waiting> = by_reason.into_values().collect();
    all.sort_by_key(|waiting| std::cmp::Reverse(waiting.pods));
    all
}

fn qualified_name(pod: &Pod) -> String {
    format!("{}/{}", pod.metadata.namespace, pod.metadata.name)
}

fn undrained_pods(script: &Script, result: &SimulationResult) -> Vec<UndrainedPod> {
    // A node may be drained by its name and by a label.
    let nodes: BTreeSet<&str> = script.drains.iter().map(|drain| drain.node.as_str()).collect();
    let mut undrained = Vec::new();
    for node in nodes {
        for pod in result.snapshot.pods_on(node).filter(|pod| is_drained(pod)) {
            let name = qualified_name(pod);
            undrained.push(UndrainedPod { node: node.to_owned(), pod: name, reason: why_undrained(pod, result) });
        }
    }
    undrained
}

fn why_undrained(pod: &Pod, result: &SimulationResult) -> String {
    if pod.metadata.deletion_timestamp.is_some() {
        return "It was evicted, and is still terminating".into();
    }
    let budgets = result.snapshot.in_namespace::<PodDisruptionBudget>(&pod.metadata.namespace);
    let budgets: Vec<_> = budgets.filter(|budget| budget.covers(pod)).collect();
    if budgets.len() > 1 {
        let names: Vec<&str> = budgets.iter().map(|budget| budget.metadata.name.as_str()).collect();
        return format!("A pod with several disruption budgets cannot be evicted: {}", names.join(", "));
    }
    let refusal = budgets.first().and_then(|budget| budget.refusal());
    refusal.unwrap_or_else(|| "The simulation ended before its eviction".into())
}

fn amounts_by_name(resources: &Resources) -> BTreeMap<String, i64> {
    stats::amounts(resources).map(|(name, amount)| (name.to_owned(), amount)).collect()
}

fn nodes(counts: &Counts, result: &SimulationResult) -> Vec<NodeReport> {
    let mut reports = Vec::new();
    for (name, load) in &counts.nodes {
        reports.push(NodeReport {
            name: name.to_string(),
            ready: load.ready && !load.lost,
            cordoned: result.snapshot.get::<Node>("", name).is_some_and(|node| node.spec.unschedulable),
            pods: load.pods,
            requested: amounts_by_name(&load.used),
            allocatable: amounts_by_name(&load.allocatable),
            peak: permille(load.peak),
        });
    }
    reports
}

/// Reduces the samples: keeps the last one of each equal interval.
fn timeline(counts: &Counts, start: Duration) -> Vec<Point> {
    let samples = &counts.samples;
    let every = samples.len().div_ceil(MAX_POINTS).max(1);
    let picked = samples.chunks(every).filter_map(<[_]>::last);
    picked
        .map(|sample| Point {
            at: seconds_between(start, sample.at),
            cpu: permille(sample.cpu),
            memory: permille(sample.memory),
            gpu: permille(sample.gpu),
            placed: sample.placed,
            waiting: sample.waiting,
            lost: sample.lost,
            ready_nodes: sample.ready_nodes,
        })
        .collect()
}
