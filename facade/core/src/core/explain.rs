//! Explanations of scheduler and controller decisions for the API.

use super::own_thread::on_own_thread;
use crate::Scheduling;
use async_trait::async_trait;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::scheduling::SchedulingContext;
use steersman_domain::ports::{Clock, Entropy, Placement};
use steersman_domain::{Key, Kind, Object, Pod, Resource as _, Stored, Str, Time};
use steersman_driver::api::explain::{ExplainedEvent, ExplainedNode, Explainer, Explanation, PredictedPlacement};
use steersman_driver::controllers::{ReasonLog, Reasons};
use steersman_driver::scheduler::{DetailedRecord, Records, SchedulerCore};
use steersman_driver::spawner::Task;
use steersman_driver::supervision::Supervisor;
use tokio::sync::Semaphore;

/// Maximum number of dry runs of a custom scheduler at a time. One that hangs keeps its thread.
pub(crate) const MAX_DRY_RUNS: usize = 4;

/// Explains pods from the scheduler's records, and all other objects from those of the controllers.
pub(crate) struct RecordExplainer {
    pub(crate) records: Records,
    pub(crate) reasons: ReasonLog,
    /// Description of each score, by name.
    pub(crate) legend: BTreeMap<Str, Str>,
    /// The scheduler and the default runtime, for the dry run of pods that do not exist.
    pub(crate) scheduling: Scheduling,
    pub(crate) default_runtime: Str,
    pub(crate) dry_runs: Arc<Semaphore>,
    pub(crate) supervisor: Supervisor,
}

/// A fixed time and fixed randomness for a dry run.
struct DryRunClock(Time);

#[async_trait]
impl Clock for DryRunClock {
    fn now(&self) -> Time {
        self.0
    }

    fn monotonic(&self) -> Duration {
        Duration::ZERO
    }

    async fn sleep(&self, _: Duration) {
        std::future::pending().await
    }
}

impl Entropy for DryRunClock {
    fn random(&self) -> u64 {
        0
    }
}

impl Explainer for RecordExplainer {
    fn explain(&self, key: &Key) -> Option<Explanation> {
        if key.kind == Kind::Pod {
            let scheduled = self.records.detailed(key).map(|record| explanation(&record, &self.legend));
            let healed = self.reasons.get(key);
            return match scheduled {
                Some(scheduled) => {
                    let mut history = [scheduled.history, explain_reasons(&healed).history].concat();
                    history.sort_by_key(|event| event.time);
                    Some(Explanation { history, ..scheduled })
                }
                None => (!healed.is_empty()).then(|| explain_reasons(&healed)),
            };
        }
        let reasons = self.reasons.get(key);
        // Pods that rebalancing moved away from a node.
        let moved = self.records.get(key).map(|record| record.history).unwrap_or_default();
        if reasons.is_empty() && moved.is_empty() {
            return None;
        }
        let mut result = explain_reasons(&reasons);
        if reasons.is_empty() {
            result.summary = moved.back().map(|(_, reason)| reason.clone()).unwrap_or_default();
        }
        let moved =
            moved.into_iter().map(|(time, reason)| ExplainedEvent { time, what: "Rebalanced".into(), why: reason });
        result.history.extend(moved);
        result.history.sort_by_key(|event| event.time);
        Some(result)
    }

    fn predict(&self, pods: &[Arc<Pod>], objects: &[Arc<Stored>], now: Time) -> Option<Vec<PredictedPlacement>> {
        let Scheduling { scheduler, profiles, .. } = self.scheduling.clone();
        let context = SchedulingContext::new(profiles, &self.default_runtime);
        let records = Records::default();
        let clock = Arc::new(DryRunClock(now));
        let mut core = SchedulerCore::new(scheduler, context, records.clone(), clock.clone(), clock);
        objects.iter().for_each(|stored| core.put(stored));
        let decide = |pod: &Arc<Pod>| {
            let key = pod.key();
            core.put(&Stored::new(key.clone(), pod.metadata.resource_version, Object::Pod(pod.clone())));
            let decision = core.pass().decisions.into_iter().find(|decision| decision.pod.key() == key);
            let node = match decision.map(|decision| decision.placement) {
                Some(Placement::Node(node)) => node,
                Some(Placement::Unschedulable(_) | Placement::Preempt(_)) | None => Str::default(),
            };
            let record = records.detailed(&key);
            let explanation = record.map_or_else(Explanation::default, |record| explanation(&record, &self.legend));
            PredictedPlacement { pod: key.name, node, explanation }
        };
        Some(pods.iter().map(decide).collect())
    }

    fn isolate(&self, dry_run: Task) -> Task {
        if !self.scheduling.is_custom {
            return dry_run;
        }
        let dry_runs = self.dry_runs.clone();
        let supervisor = self.supervisor.clone();
        Box::pin(async move {
            let permit = dry_runs.acquire_owned().await;
            let with_permit = async move {
                dry_run.await;
                drop(permit);
            };
            on_own_thread("dry-run", Box::pin(with_permit), supervisor).await;
        })
    }
}

/// Returns the latest reasons of each controller.
fn explain_reasons(reasons: &[Reasons]) -> Explanation {
    let last = reasons.iter().max_by_key(|entry| entry.since);
    let history = reasons.iter().flat_map(|entry| {
        entry.reasons.iter().map(|reason| ExplainedEvent {
            time: entry.since,
            what: entry.controller.into(),
            why: reason.clone(),
        })
    });
    Explanation {
        phase: "Reconciled".into(),
        summary: last.map(|entry| entry.reasons.join("; ")).unwrap_or_default(),
        history: history.collect(),
        ..Explanation::default()
    }
}

fn explanation(detailed: &DetailedRecord, legend: &BTreeMap<Str, Str>) -> Explanation {
    let record = &detailed.record;
    let nodes = record.verdicts.list().into_iter().map(|verdict| ExplainedNode {
        node: verdict.node.clone(),
        feasible: verdict.rejected.is_none(),
        reason: verdict.rejected.as_ref().map(|(filter, reason)| format!("{filter}: {reason}")).unwrap_or_default(),
        scores: verdict.scores.iter().map(|(name, score)| (Str::new_static(name), score)).collect(),
        total: verdict.total,
    });
    let nodes: Vec<ExplainedNode> = nodes.collect();
    let scored = |name: &Str| nodes.iter().any(|node| node.scores.contains_key(name));
    let scores = legend
        .iter()
        .filter(|(name, _)| scored(name))
        .map(|(name, description)| (name.clone(), description.clone()))
        .collect();
    let history = detailed.decisions().map(|(time, outcome, reason)| ExplainedEvent {
        time,
        what: outcome.as_str().into(),
        why: reason.to_owned(),
    });
    Explanation {
        phase: detailed.phase().as_str().into(),
        summary: record.summary.clone(),
        nodes,
        scores,
        waiting_for: record.waits_for.map(str::to_owned).into_iter().collect(),
        history: history.collect(),
    }
}
