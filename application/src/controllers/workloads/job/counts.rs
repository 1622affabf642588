//! Counts the pods of a Job. A terminated pod is first recorded in the status (by uid, or by index
//! if it succeeded in an indexed Job). Then its finalizer is removed, and then it is added to the
//! counters. So it counts once, whatever is retried or lost.

use super::failure::{self, FailureEffect};
use super::is_tracked;
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::indexes::Indexes;
use steersman_domain::{Job, Pod, PodPhase, Uid, UncountedTerminatedPods};

/// The counted pods of a Job.
#[derive(Debug, Default)]
pub(super) struct PodCounts<'a> {
    /// Running and pending pods, in name order.
    pub(super) active: Vec<&'a Arc<Pod>>,
    /// Number of pods that are being deleted and still run.
    pub(super) terminating: usize,
    pub(super) ready: usize,
    /// Total successes and failures, including those not in the counters yet.
    pub(super) succeeded: i32,
    pub(super) failed: i32,
    /// The new values of the status counters.
    pub(super) counted: (i32, i32),
    pub(super) uncounted: UncountedTerminatedPods,
    pub(super) completed: Indexes,
    /// Indexes that failed permanently; `None`: there is no limit per index.
    pub(super) failed_indexes: Option<Indexes>,
    /// Number of failures by index.
    pub(super) index_failures: BTreeMap<i32, i32>,
    /// Failed pods that count.
    pub(super) failures: Vec<&'a Arc<Pod>>,
    /// Succeeded pods.
    pub(super) successes: Vec<&'a Arc<Pod>>,
    /// Message of the failure that ends the Job.
    pub(super) fatal: Option<String>,
    /// Pods that the stored status has recorded, or that do not count.
    pub(super) to_release: Vec<&'a Arc<Pod>>,
}

/// State of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PodOutcome {
    Active,
    Terminating,
    Succeeded,
    Failed,
}

fn outcome_of(job: &Job, pod: &Pod) -> PodOutcome {
    match pod.status.phase {
        PodPhase::Succeeded => PodOutcome::Succeeded,
        PodPhase::Failed => PodOutcome::Failed,
        _ if !pod.metadata.is_deleting() => PodOutcome::Active,
        // No agent will report the result: the pod never had a node, or was deleted by force.
        _ if is_tracked(pod) && pod.metadata.deletion_grace_period_seconds == Some(0) => PodOutcome::Failed,
        // With this policy a terminating pod is replaced, and so counted, at once; otherwise after
        // it has terminated.
        _ if is_tracked(pod) && job.spec.pod_replacement_policy != "Failed" => PodOutcome::Failed,
        _ => PodOutcome::Terminating,
    }
}

impl<'a> PodCounts<'a> {
    pub(super) fn of(job: &'a Job, snapshot: &'a Snapshot) -> Self {
        let status = &job.status;
        let mut counts = PodCounts {
            counted: (status.succeeded, status.failed),
            completed: Indexes::parse(&status.completed_indexes).unwrap_or_default(),
            failed_indexes: job.spec.backoff_limit_per_index.map(|_| {
                status.failed_indexes.as_deref().and_then(|text| Indexes::parse(text).ok()).unwrap_or_default()
            }),
            ..PodCounts::default()
        };
        let recorded = status.uncounted_terminated_pods.clone().unwrap_or_default();
        let mut tracked: BTreeSet<&Uid> = BTreeSet::new();
        let mut completed_indexes = BTreeSet::new();
        let mut failed_indexes = BTreeSet::new();
        for pod in snapshot.controlled::<Pod>(&job.metadata.uid) {
            if is_tracked(pod) {
                tracked.insert(&pod.metadata.uid);
            }
            match outcome_of(job, pod) {
                PodOutcome::Active => {
                    counts.ready += usize::from(pod.is_ready());
                    counts.active.push(pod);
                }
                PodOutcome::Terminating => counts.terminating += 1,
                PodOutcome::Succeeded => counts.add_success(job, pod, &recorded, &mut completed_indexes),
                PodOutcome::Failed => {
                    counts.terminating += usize::from(!pod.is_terminal());
                    counts.add_failure(job, pod, &recorded, &mut failed_indexes);
                }
            }
        }
        counts.sum(job, recorded, &tracked, completed_indexes, failed_indexes);
        counts.active.sort_by(|a, b| a.metadata.name.cmp(&b.metadata.name));
        counts
    }

    fn add_success(
        &mut self,
        job: &Job,
        pod: &'a Arc<Pod>,
        recorded: &UncountedTerminatedPods,
        new_indexes: &mut BTreeSet<i32>,
    ) {
        self.successes.push(pod);
        if !is_tracked(pod) {
            return;
        }
        if job.is_indexed() {
            match pod.completion_index().filter(|index| *index < job.spec.completions.unwrap_or(0)) {
                Some(index) if self.completed.contains(index) => self.to_release.push(pod),
                Some(index) => drop(new_indexes.insert(index)),
                // The index is no longer part of the Job.
                None => self.to_release.push(pod),
            }
        } else if recorded.succeeded.contains(&pod.metadata.uid) {
            self.to_release.push(pod);
        } else {
            self.uncounted.succeeded.push(pod.metadata.uid.clone());
        }
    }

    fn add_failure(
        &mut self,
        job: &Job,
        pod: &'a Arc<Pod>,
        recorded: &UncountedTerminatedPods,
        new_indexes: &mut BTreeSet<i32>,
    ) {
        let effect = failure::effect(job, pod);
        if effect == FailureEffect::Ignored {
            if is_tracked(pod) {
                self.to_release.push(pod);
            }
            return;
        }
        self.failures.push(pod);
        if let Some(index) = pod.completion_index() {
            let before = failure::prior_index_failures(pod);
            let count = self.index_failures.entry(index).or_default();
            *count = (*count).max(before + 1);
            let limit = job.spec.backoff_limit_per_index.unwrap_or(i32::MAX);
            if effect == FailureEffect::FailsIndex || before + 1 > limit {
                new_indexes.insert(index);
            }
        }
        if !is_tracked(pod) {
            return;
        }
        if let FailureEffect::FailsJob(reason) = effect {
            self.fatal.get_or_insert(reason);
        }
        if recorded.failed.contains(&pod.metadata.uid) {
            self.to_release.push(pod);
        } else {
            self.uncounted.failed.push(pod.metadata.uid.clone());
        }
    }

    fn sum(
        &mut self,
        job: &Job,
        recorded: UncountedTerminatedPods,
        tracked: &BTreeSet<&Uid>,
        completed: BTreeSet<i32>,
        failed: BTreeSet<i32>,
    ) {
        // Released pods move to the counters.
        for uid in recorded.succeeded {
            match tracked.contains(&uid) {
                true => self.uncounted.succeeded.push(uid),
                false => self.counted.0 += 1,
            }
        }
        for uid in recorded.failed {
            match tracked.contains(&uid) {
                true => self.uncounted.failed.push(uid),
                false => self.counted.1 += 1,
            }
        }
        self.uncounted.succeeded.sort();
        self.uncounted.failed.sort();
        let count = |uids: &[Uid]| i32::try_from(uids.len()).unwrap_or(i32::MAX);
        self.succeeded = self.counted.0 + count(&self.uncounted.succeeded);
        self.failed = self.counted.1 + count(&self.uncounted.failed);
        if job.is_indexed() {
            self.completed = self.completed.with(&completed).below(job.spec.completions.unwrap_or(0));
            self.succeeded = self.completed.len();
            self.counted.0 = self.succeeded;
        }
        let done = self.completed.clone();
        self.failed_indexes = self.failed_indexes.take().map(|indexes| {
            let failed = failed.into_iter().filter(|index| !done.contains(*index)).collect();
            indexes.with(&failed).below(job.spec.completions.unwrap_or(0))
        });
    }

    /// Returns whether the counters include every terminated pod.
    pub(super) fn is_complete(&self) -> bool {
        self.uncounted == UncountedTerminatedPods::default()
    }

    /// Returns whether an index has succeeded or failed permanently.
    pub(super) fn is_index_finished(&self, index: i32) -> bool {
        self.completed.contains(index) || self.failed_indexes.as_ref().is_some_and(|f| f.contains(index))
    }

    /// Returns how many pods should run.
    fn wanted(&self, job: &Job) -> usize {
        let parallelism = usize::try_from(job.parallelism()).unwrap_or(0);
        let Some(completions) = job.spec.completions else {
            // After the first success no new pods are created; the others terminate by themselves.
            return if self.succeeded > 0 { self.active.len().min(parallelism) } else { parallelism };
        };
        let failed = self.failed_indexes.as_ref().map_or(0, Indexes::len);
        let left = completions.saturating_sub(self.succeeded).saturating_sub(failed);
        usize::try_from(left).unwrap_or(0).min(parallelism)
    }

    /// Returns how many pods to create.
    pub(super) fn missing(&self, job: &Job) -> usize {
        let terminating = if job.spec.pod_replacement_policy == "Failed" { self.terminating } else { 0 };
        self.wanted(job).saturating_sub(self.active.len() + terminating)
    }

    /// Returns surplus pods: those with duplicate or invalid indexes first, then those that have
    /// made the least progress.
    pub(super) fn surplus(&self, job: &Job) -> Vec<&'a Arc<Pod>> {
        let mut taken = BTreeSet::new();
        let completions = job.spec.completions.unwrap_or(0);
        let is_duplicate = |pod: &&'a Arc<Pod>, taken: &mut BTreeSet<i32>| {
            job.is_indexed()
                && !pod
                    .completion_index()
                    .is_some_and(|index| index < completions && !self.is_index_finished(index) && taken.insert(index))
        };
        let mut first: Vec<&'a Arc<Pod>> = Vec::new();
        let mut rest: Vec<&'a Arc<Pod>> = Vec::new();
        for pod in &self.active {
            if is_duplicate(pod, &mut taken) { first.push(pod) } else { rest.push(pod) }
        }
        let more = rest.len().saturating_sub(self.wanted(job));
        rest.sort_by_key(|pod| {
            let progress = (!pod.spec.node_name.is_empty(), pod.status.phase == PodPhase::Running, pod.is_ready());
            (progress, std::cmp::Reverse(pod.metadata.creation_timestamp), pod.metadata.name.clone())
        });
        first.extend(rest.into_iter().take(more));
        first
    }
}
