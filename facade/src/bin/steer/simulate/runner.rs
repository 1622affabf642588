//! Runs a simulation: the production engine in virtual time, with the given manifests, jobs and
//! failures.

use super::faults::Fault;
use super::gpus::{GPU_MILLI, Gpus};
use super::jobs::Job;
use super::nodes::Spec;
use super::progress::Progress;
use super::stats::Stats;
use anyhow::{Context as _, bail};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman::application::driver::world::Snapshot;
use steersman::domain::Node;
use steersman::simulation::{SimulatedCluster, Simulation};
use steersman_cli::files::Document;

/// Handlers of all runtimes, since the simulation ignores the runtime in a manifest.
const RUNTIMES: [&str; 3] = ["process", "task", "container"];
/// Time without changes after which the simulation counts as finished. It exceeds the five minutes
/// for which pods tolerate an unreachable node, and the longest back-off of a pod.
const QUIET_PERIOD: Duration = Duration::from_secs(660);
/// Maximum time after the last scheduled event for a cluster that never converges.
pub(super) const CONVERGE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Interval at which the simulation checks whether it is finished.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum simulated time.
pub(super) const MAX_SIMULATED_TIME: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Heartbeat intervals for simulations that need frequent heartbeats and for others. Heartbeats are
/// most of the work in a large cluster.
const HEARTBEAT: Duration = Duration::from_secs(10);
const IDLE_HEARTBEAT: Duration = Duration::from_secs(600);

/// Returns the default heartbeat interval. Frequent heartbeats matter if nodes fail, or if
/// autoscalers read pod usage, which is part of them.
pub(super) fn default_heartbeat(manifests: &[Document], faults: &[Fault]) -> Duration {
    let scales = |document: &Document| document.object["kind"] == "HorizontalPodAutoscaler";
    if faults.is_empty() && !manifests.iter().any(scales) { IDLE_HEARTBEAT } else { HEARTBEAT }
}

/// Input of a simulation.
#[derive(Debug)]
pub(super) struct Script {
    pub(super) nodes: Vec<Spec>,
    pub(super) manifests: Vec<Document>,
    pub(super) jobs: Vec<Job>,
    pub(super) faults: Vec<Fault>,
    pub(super) seed: u64,
    pub(super) heartbeat: Duration,
    /// Simulated time; `None` runs until nothing more can happen.
    pub(super) span: Option<Duration>,
}

/// Result of a simulation.
#[derive(Debug)]
pub(super) struct SimulationResult {
    pub(super) stats: Stats,
    pub(super) snapshot: Snapshot,
    /// Simulated time since the first manifest.
    pub(super) span: Duration,
    /// Start time by the cluster's clock.
    pub(super) start: Duration,
    /// True if the simulation was stopped before the cluster converged.
    pub(super) unfinished: bool,
    pub(super) skipped_webhooks: Vec<String>,
}

/// A scheduled event.
#[derive(Debug, Clone, Copy)]
enum Event<'a> {
    Recover(&'a Fault),
    Fail(&'a Fault),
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
        events.extend(self.jobs.iter().map(|job| (job.at, Event::Job(job))));
        events.sort_by_key(|(at, _)| *at);
        events
    }

    /// Returns whether any pod requests a fraction of a GPU. Whole GPUs count like any other
    /// resource.
    fn shares_gpus(&self) -> bool {
        let mut objects = self.jobs.iter().map(|job| &job.object).chain(self.manifests.iter().map(|m| &m.object));
        objects.any(|object| object.to_string().contains(GPU_MILLI))
    }

    fn check(&self) -> anyhow::Result<()> {
        let names: BTreeSet<&str> = self.nodes.iter().map(|spec| spec.node.name()).collect();
        if let Some(fault) = self.faults.iter().find(|fault| !names.contains(fault.node.as_str())) {
            let known: Vec<&str> = names.iter().copied().take(5).collect();
            let more = if names.len() > known.len() { ", …" } else { "" };
            bail!("--fail {fault}: node not found; the nodes are {}{more}", known.join(", "));
        }
        Ok(())
    }
}

/// Runs the simulation.
///
/// # Errors
/// When the cluster rejects an object; the error names its source.
pub(super) fn run(script: &Script) -> anyhow::Result<SimulationResult> {
    script.check()?;
    let stats = Stats::default();
    let recorder = stats.clone();
    let gpus = script.shares_gpus().then(Gpus::default);
    let mut builder = Simulation::builder()
        .seed(script.seed)
        .heartbeat(script.heartbeat)
        .stand_in_for(&RUNTIMES)
        .limit(MAX_SIMULATED_TIME)
        .untraced();
    if let Some(gpus) = &gpus {
        builder = builder.scheduling(gpus.scheduling()?);
    }
    let progress = Progress::new();
    builder = builder.observe(move |at, change| {
        recorder.observe(at, change);
        progress.print_if_due(at, &recorder);
        gpus.iter().for_each(|gpus| gpus.observe(change));
    });
    for spec in &script.nodes {
        builder = builder.machine(spec.node.clone());
    }
    let mut simulation = builder.start()?;
    let start = simulation.cluster().now();
    let (end, unfinished) = simulation.run(async |cluster| run_script(script, cluster, &stats, start).await)??;
    let snapshot = simulation.cluster().snapshot();
    stats.counts().integrate(end);
    let skipped_webhooks = simulation.cluster().skipped_webhooks();
    Ok(SimulationResult { stats, snapshot, span: end.saturating_sub(start), start, unfinished, skipped_webhooks })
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
        script.manifests.iter().partition(|document| steersman_cli::files::is_definition(document));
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
