//! Runs a simulation: the production engine in virtual time, with the given manifests, jobs and
//! failures.

use super::faults::Fault;
use super::import::Import;
use super::jobs::Job;
use super::nodes::Spec;
use super::progress::Progress;
use super::stats::Stats;
use anyhow::Context as _;
use std::time::Duration;
use steersman_application::client::{DeleteOptions, Selection, Write, WriteOptions};
use steersman_core::domain::ports::Scope;
use steersman_core::domain::selector::{FieldRequirement, FieldSelector};
use steersman_core::domain::{Kind, Node, Pod};
use steersman_core::simulation::{SimulatedCluster, Simulation};
use steersman_core::{Handle, Scheduling, Snapshot};
use steersman_projects::files::Document;

/// Handlers of all runtimes, since the simulation ignores the runtime in a manifest.
const RUNTIMES: [&str; 3] = ["process", "task", "container"];
/// Time without changes after which the simulation counts as finished. It exceeds the five minutes
/// for which pods tolerate an unreachable node, and the longest back-off of a pod.
const QUIET_PERIOD: Duration = Duration::from_secs(660);
/// Maximum time after the last scheduled event for a cluster that never converges.
pub(crate) const CONVERGE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Interval at which the simulation checks whether it is finished.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum simulated time.
pub(crate) const MAX_SIMULATED_TIME: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Heartbeat intervals for simulations that need frequent heartbeats and for others. Heartbeats are
/// most of the work in a large cluster.
const HEARTBEAT: Duration = Duration::from_secs(10);
const IDLE_HEARTBEAT: Duration = Duration::from_secs(600);

/// Returns the default heartbeat interval. Frequent heartbeats matter if nodes fail, or if
/// autoscalers read pod usage, which is part of them.
pub(crate) fn default_heartbeat(manifests: &[Document], faults: &[Fault]) -> Duration {
    let scales = |document: &Document| document.object["kind"] == "HorizontalPodAutoscaler";
    if faults.is_empty() && !manifests.iter().any(scales) { IDLE_HEARTBEAT } else { HEARTBEAT }
}

/// Input of a simulation.
#[derive(Debug)]
pub(crate) struct Script {
    pub(crate) nodes: Vec<Spec>,
    pub(crate) manifests: Vec<Document>,
    pub(crate) jobs: Vec<Job>,
    pub(crate) faults: Vec<Fault>,
    pub(crate) drains: Vec<Fault>,
    /// The cluster at the start.
    pub(crate) import: Import,
    pub(crate) seed: u64,
    pub(crate) heartbeat: Duration,
    /// Simulated time; `None` runs until nothing more can happen.
    pub(crate) span: Option<Duration>,
}

/// Result of a simulation.
#[derive(Debug)]
pub(crate) struct SimulationResult {
    pub(crate) stats: Stats,
    pub(crate) snapshot: Snapshot,
    /// Simulated time since the first manifest.
    pub(crate) span: Duration,
    /// Start time by the cluster's clock.
    pub(crate) start: Duration,
    /// True if the simulation was stopped before the cluster converged.
    pub(crate) unfinished: bool,
    pub(crate) skipped_webhooks: Vec<String>,
    /// The parts of the imported cluster that are not simulated.
    pub(crate) left_out: Vec<String>,
}

/// A scheduled event.
#[derive(Debug, Clone, Copy)]
enum Event<'a> {
    Recover(&'a Fault),
    Fail(&'a Fault),
    Drain(&'a Fault),
    Job(&'a Job),
}

impl Script {
    /// Returns the events in order. At equal times, nodes return first, then others fail, then jobs
    /// arrive.
    fn events(&self) -> Vec<(Duration, Event<'_>)> {
        let returns = self
            .faults
            .iter()
            .filter_map(|f| f.duration.map(|duration| (f.at.saturating_add(duration), Event::Recover(f))));
        let mut events: Vec<_> = returns.collect();
        events.extend(self.faults.iter().map(|fault| (fault.at, Event::Fail(fault))));
        events.extend(self.drains.iter().map(|drain| (drain.at, Event::Drain(drain))));
        events.extend(self.jobs.iter().map(|job| (job.at, Event::Job(job))));
        events.sort_by_key(|(at, _)| *at);
        events
    }
}

/// Runs the simulation.
///
/// # Errors
/// When the cluster rejects an object; the error names its source.
pub(crate) fn run(script: &Script, scheduling: Scheduling) -> anyhow::Result<SimulationResult> {
    let stats = Stats::default();
    let recorder = stats.clone();
    let mut builder = Simulation::builder()
        .seed(script.seed)
        .heartbeat(script.heartbeat)
        .stand_in_for(&RUNTIMES)
        .limit(MAX_SIMULATED_TIME)
        .scheduling(scheduling)
        .untraced();
    let progress = Progress::new();
    builder = builder.observe(move |at, change| {
        recorder.observe(at, change);
        progress.print_if_due(at, &recorder);
    });
    for spec in &script.nodes {
        builder = builder.machine(spec.node.clone());
    }
    let mut simulation = builder.start()?;
    let left_out = if script.import.is_empty() {
        Vec::new()
    } else {
        simulation.run(async |cluster| script.import.create(cluster).await)??
    };
    let start = simulation.cluster().now();
    let (end, unfinished) = simulation.run(async |cluster| run_script(script, cluster, &stats, start).await)??;
    let snapshot = simulation.cluster().snapshot();
    stats.counts().integrate(end);
    let skipped_webhooks = simulation.cluster().skipped_webhooks();
    Ok(SimulationResult {
        stats,
        snapshot,
        span: end.saturating_sub(start),
        start,
        unfinished,
        skipped_webhooks,
        left_out,
    })
}

async fn run_script(
    script: &Script,
    cluster: &SimulatedCluster,
    stats: &Stats,
    start: Duration,
) -> anyhow::Result<(Duration, bool)> {
    for spec in script.nodes.iter().filter(|spec| spec.cordoned) {
        cluster.edit::<Node>("", spec.node.name(), |node| node.spec.unschedulable = true).await?;
    }
    let (definitions, others): (Vec<_>, Vec<_>) =
        script.manifests.iter().partition(|document| steersman_projects::files::is_definition(document));
    for document in definitions.into_iter().chain(others) {
        let applied = cluster.apply(&document.object.to_string()).await;
        applied.with_context(|| format!("in {}", document.origin))?;
    }
    let last = script.span.map_or(Duration::MAX, |span| start.saturating_add(span));
    for (at, event) in script.events() {
        let at = start.saturating_add(at);
        if at >= last {
            break;
        }
        cluster.sleep(at.saturating_sub(cluster.now())).await;
        match event {
            Event::Job(job) => drop(cluster.apply(&job.object.to_string()).await?),
            Event::Fail(fault) => {
                cluster.lose_node(&fault.node)?;
                stats.record_failure(cluster.now(), &fault.node);
            }
            Event::Drain(Fault { node, .. }) => {
                cluster.edit::<Node>("", node, |node| node.spec.unschedulable = true).await?;
                cluster.spawn("drain", drain(cluster.handle().clone(), node.clone())).detach();
            }
            Event::Recover(fault) => {
                cluster.return_node(&fault.node)?;
                stats.record_recovery(cluster.now(), &fault.node);
            }
        }
    }
    if script.span.is_some() {
        cluster.sleep(last.saturating_sub(cluster.now())).await;
        return Ok((cluster.now(), false));
    }
    let wait_start = cluster.now();
    let deadline = wait_start.saturating_add(CONVERGE_TIMEOUT);
    loop {
        cluster.sleep(POLL_INTERVAL).await;
        let (running, changed) = stats.activity();
        let changed = changed.max(wait_start);
        if running == 0 && cluster.now().saturating_sub(changed) >= QUIET_PERIOD {
            return Ok((changed, false));
        }
        // Pods that run for days are no reason to stop, since they will end.
        if running == 0 && cluster.now() >= deadline {
            return Ok((cluster.now(), true));
        }
    }
}

/// Returns whether a pod must leave a node that is drained.
pub(crate) fn is_drained(pod: &Pod) -> bool {
    !pod.is_terminal() && pod.metadata.controller().is_none_or(|owner| owner.kind != "DaemonSet")
}

/// Evicts the pods of a node, and tries again while budgets refuse, as `kubectl drain` does.
async fn drain(cluster: Handle, node: String) {
    let clock = cluster.clock();
    let fields =
        FieldSelector(vec![FieldRequirement { path: "spec.nodeName".into(), value: node.into(), equal: true }]);
    let selection = Selection { scope: Scope::kind(Kind::Pod), fields, ..Selection::default() };
    while let Ok(page) = cluster.client().list(&selection).await {
        let pods = page.items.iter().filter(|stored| stored.typed::<Pod>().is_some_and(|pod| is_drained(pod)));
        let evictions: Vec<Write> =
            pods.map(|stored| Write::Evict(stored.key.clone(), DeleteOptions::default())).collect();
        if evictions.is_empty() {
            return;
        }
        for eviction in evictions {
            cluster.client().write(vec![eviction], &WriteOptions::default()).await;
        }
        clock.sleep(Duration::from_secs(5)).await;
    }
}
