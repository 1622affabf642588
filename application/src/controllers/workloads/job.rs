//! The Job controller: runs pods until enough have succeeded or too many have failed. Each
//! terminated pod counts exactly once, even if it is deleted: a finalizer keeps it until the
//! status has recorded it. Source of the algorithm: Kubernetes `pkg/controller/job`.
//!
//! A Job with a queue label gets no pods, because it [stands for a background job](crate::jobs::requests).

mod backoff;
mod counts;
mod failure;
mod ownership;
mod pods;
mod status;
#[cfg(test)]
mod tests;
mod verdict;

use super::pod_names::PodNames;
use super::replica_set::is_owner_gone;
use crate::client::{ApiError, DeleteOptions, Part, Write};
use crate::controllers::changes::pod_versions;
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::limits::pods_per_pass;
use crate::snapshot::Snapshot;
use counts::PodCounts;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::jobs;
use steersman_domain::ports::Change;
use steersman_domain::{JOB_TRACKING, Job, Key, Kind, Namespace, Object, Pod, Resource, Uid};
use verdict::Verdict;

/// Maximum number of pods created or deleted for one Job per pass; the next pass continues.
const MAX_CHANGES_PER_PASS: usize = 500;
/// The value of `managedBy` that leaves the Job to this controller.
const CONTROLLER_NAME: &str = "kubernetes.io/job-controller";

/// State of a Job between passes. Losing it costs a reused pod name.
#[derive(Clone, Debug, Default)]
struct JobState {
    uid: Uid,
    names: PodNames,
    /// Error of the last rejected create requests.
    last_error: Option<String>,
}

/// The Job controller.
#[derive(Clone, Debug, Default)]
pub struct Jobs {
    states: BTreeMap<Key, JobState>,
}

impl Reconciler for Jobs {
    fn name(&self) -> &'static str {
        "job-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        match change.key().kind {
            Kind::Job => vec![change.key().clone()],
            Kind::Pod => {
                let mut keys: Vec<Key> = pod_versions(change).filter_map(|pod| owner(pod)).collect();
                keys.extend(pod_versions(change).last().into_iter().flat_map(|pod| ownership::adopters(pod, snapshot)));
                keys
            }
            _ => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let mut keys: Vec<Key> = snapshot.all::<Job>().map(|job| job.key()).collect();
        // Includes pods whose Job was deleted while no controller was running; they still have the
        // finalizer.
        keys.extend(
            snapshot.all::<Pod>().filter(|pod| pod.metadata.has_finalizer(JOB_TRACKING)).filter_map(|p| owner(p)),
        );
        keys.sort();
        keys.dedup();
        keys
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let Some(job) = snapshot.get::<Job>(&key.namespace, &key.name) else {
            self.states.remove(key);
            return release_orphans(snapshot, key);
        };
        if !job.spec.managed_by.is_empty() && job.spec.managed_by != CONTROLLER_NAME {
            return explained(&format!("managed by {}", job.spec.managed_by));
        }
        let state = self.states.entry(key.clone()).or_default();
        if state.uid != job.metadata.uid {
            let previous = std::mem::replace(state, JobState { uid: job.metadata.uid.clone(), ..JobState::default() });
            // The Job was deleted and recreated since the last pass.
            if snapshot.controlled::<Pod>(&previous.uid).any(|pod| is_tracked(pod)) {
                return release_orphans(snapshot, key);
            }
        }
        if job.finished().is_some() {
            return sync_finished(job, snapshot, now);
        }
        if jobs::queue(&job.metadata).is_some() {
            return release_pods(job, snapshot, "it runs as a background job, without pods");
        }
        let pass = JobPass { job, key, snapshot, now };
        ownership::plan(job, snapshot).unwrap_or_else(|| pass.sync(state))
    }

    fn answered(&mut self, key: &Key, error: Option<&ApiError>) {
        if let Some(states) = self.states.get_mut(key) {
            states.last_error = error.map(ToString::to_string);
        }
    }
}

/// Returns the Job that controls a pod, whether or not it exists.
fn owner(pod: &Pod) -> Option<Key> {
    let owner = pod.metadata.controller().filter(|owner| owner.kind == "Job")?;
    Some(Key::from_parts(Kind::Job, pod.metadata.namespace.clone(), owner.name.clone()))
}

fn explained(reason: &str) -> Outcome {
    Outcome { why: vec![reason.to_owned()], ..Outcome::default() }
}

/// Removes the tracking finalizer of a pod.
fn release(pod: &Pod) -> Write {
    let mut released = pod.clone();
    released.metadata.finalizers.retain(|f| f != JOB_TRACKING);
    Write::Update(Object::Pod(Arc::new(released)), Part::Main)
}

fn is_tracked(pod: &Pod) -> bool {
    pod.metadata.has_finalizer(JOB_TRACKING)
}

/// Releases the pods of a deleted Job, which need not be counted.
fn release_orphans(snapshot: &Snapshot, key: &Key) -> Outcome {
    let mut outcome = Outcome::default();
    for pod in snapshot.with_finalizers(&key.namespace).filter_map(Pod::from_object) {
        let owner = pod.metadata.controller().filter(|o| o.kind == "Job" && o.name == key.name);
        if is_tracked(pod) && owner.is_some() && snapshot.manager::<Job>(&pod.metadata).is_none() {
            outcome.why.push(format!("releasing its pod {}", pod.metadata.name));
            outcome.writes.push(release(pod));
        }
    }
    outcome
}

/// Releases the pods of a Job that no longer counts them.
fn release_pods(job: &Job, snapshot: &Snapshot, reason: &str) -> Outcome {
    let mut outcome = explained(reason);
    let tracked = snapshot.controlled::<Pod>(&job.metadata.uid).filter(|pod| is_tracked(pod));
    outcome.writes.extend(tracked.map(|pod| release(pod)));
    outcome
}

/// Handles a finished Job: releases its pods, and deletes it after `ttlSecondsAfterFinished`.
fn sync_finished(job: &Arc<Job>, snapshot: &Snapshot, now: Moment) -> Outcome {
    let mut outcome = release_pods(job, snapshot, "finished");
    if job.metadata.is_deleting() {
        return outcome;
    }
    let Some(ttl) = job.spec.ttl_seconds_after_finished else { return outcome };
    let ended = job.finished().and_then(|end| end.last_transition_time);
    let due = ended.unwrap_or(now.time).after(Duration::from_secs(u64::try_from(ttl).unwrap_or(0)));
    if due > now.time {
        outcome.why.push(format!("the Job is finished, and will be deleted when its TTL of {ttl} s expires"));
        outcome.requeue_after(due.since(now.time));
        return outcome;
    }
    outcome.why.push(format!("finished {ttl} s ago: deleting it"));
    let options = DeleteOptions {
        uid: Some(job.metadata.uid.clone()),
        resource_version: Some(job.metadata.resource_version),
        ..DeleteOptions::default()
    };
    outcome.writes.push(Write::Delete(job.key(), options));
    outcome
}

/// Input of a decision about a Job.
struct JobPass<'a> {
    job: &'a Arc<Job>,
    key: &'a Key,
    snapshot: &'a Snapshot,
    now: Moment,
}

impl JobPass<'_> {
    fn sync(&self, state: &mut JobState) -> Outcome {
        let mut outcome = Outcome::default();
        let mut counts = PodCounts::of(self.job, self.snapshot);
        outcome.writes.extend(counts.to_release.iter().map(|pod| release(pod)));
        let verdict = verdict::verdict(self.job, &counts, self.now, &mut outcome);
        if !self.job.metadata.is_deleting() {
            match &verdict {
                Verdict::Failed(_) => self.delete_active(&mut counts, false, &mut outcome),
                Verdict::Succeeded(_) => self.delete_active(&mut counts, true, &mut outcome),
                Verdict::Running if self.job.is_suspended() => self.delete_active(&mut counts, true, &mut outcome),
                Verdict::Running => self.manage(state, &mut counts, &mut outcome),
            }
        }
        status::report(self, &counts, &verdict, &mut outcome);
        outcome
    }

    /// Deletes all running pods. If the Job has succeeded, they do not count as failures.
    fn delete_active(&self, counts: &mut PodCounts<'_>, uncounted: bool, outcome: &mut Outcome) {
        let pods = std::mem::take(&mut counts.active);
        for pod in pods.into_iter().take(MAX_CHANGES_PER_PASS) {
            self.delete_pod(pod, uncounted, outcome);
            counts.terminating += 1;
        }
    }

    fn delete_pod(&self, pod: &Pod, uncounted: bool, outcome: &mut Outcome) {
        if uncounted && is_tracked(pod) {
            outcome.writes.push(release(pod));
        }
        let options = DeleteOptions { uid: Some(pod.metadata.uid.clone()), ..DeleteOptions::default() };
        let note = self.note(false, "SuccessfulDelete", format!("Deleted pod: {}", pod.metadata.name));
        outcome.write_with_event(Write::Delete(pod.key(), options), note);
    }

    /// Creates or deletes pods until the desired number runs.
    fn manage(&self, state: &mut JobState, counts: &mut PodCounts<'_>, outcome: &mut Outcome) {
        state.names.skip_observed(self.snapshot, &self.key.namespace);
        let surplus = counts.surplus(self.job);
        if !surplus.is_empty() {
            outcome.why.push(format!("deleting {} surplus pods", surplus.len()));
            for pod in surplus.into_iter().take(MAX_CHANGES_PER_PASS) {
                self.delete_pod(pod, true, outcome);
                counts.active.retain(|p| p.metadata.uid != pod.metadata.uid);
                counts.terminating += 1;
            }
            return;
        }
        let missing = counts.missing(self.job);
        let running = counts.active.len();
        if missing == 0 {
            state.last_error = None;
            outcome
                .why
                .push(format!("{running} pods running, {} succeeded, {} failed", counts.succeeded, counts.failed));
            return;
        }
        if is_owner_gone(&self.job.metadata, self.snapshot) {
            outcome.why.push("its owner no longer exists: waiting for garbage collection".into());
            return;
        }
        if self.snapshot.get::<Namespace>("", &self.key.namespace).is_some_and(|n| n.is_terminating()) {
            outcome.why.push(format!("{missing} pods are missing, but the namespace is terminating"));
            return;
        }
        let wait = backoff::of_job(self.job, counts, self.now.time);
        if wait > Duration::ZERO {
            outcome.why.push(format!("{} pods failed: the next one is created in {wait:?}", counts.failed));
            outcome.requeue_after(wait);
            return;
        }
        // After a rejection, a single pod tests whether the cause is resolved.
        let max = if state.last_error.is_some() { 1 } else { missing.min(MAX_CHANGES_PER_PASS) };
        let max = max.min(pods_per_pass(&self.job.spec.template));
        let new_pods = pods::missing(self, &mut state.names, counts, max, outcome);
        if !new_pods.is_empty() {
            outcome.why.push(format!("{missing} pods are missing: creating {}", new_pods.len()));
        }
        for pod in new_pods {
            let note = self.note(false, "SuccessfulCreate", format!("Created pod: {}", pod.metadata.name));
            outcome.write_with_event(Write::Create(Object::Pod(Arc::new(pod))), note);
        }
    }

    fn note(&self, is_warning: bool, reason: &'static str, message: String) -> Note {
        Note { about: self.key.clone(), uid: self.job.metadata.uid.clone(), is_warning, reason, message }
    }
}
