//! How far a workload's rollout is, from its status alone. The rules are those of `kubectl rollout status`.

use std::fmt;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, DaemonSet, Deployment, Job, Object, ReplicaSet, StatefulSet, Str};

/// The progress of a workload or a Job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RolloutStatus {
    /// The pods that it should have, or the completions of a Job.
    pub desired: i32,
    /// The pods that need no update.
    pub updated: i32,
    /// The pods of earlier templates that are still to be replaced.
    pub outdated: i32,
    /// The ready pods of any template, or the succeeded pods of a Job.
    pub ready: i32,
    /// Whether it has ended.
    pub state: RolloutState,
}

/// Whether a rollout has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RolloutState {
    /// All pods are up to date and available. A Job has completed or is suspended.
    Complete,
    /// It is in progress.
    Waiting(Awaited),
    /// Its controller has given up.
    Failed(RolloutFailure),
}

/// The next thing that a rollout waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// Its controller has not seen the current spec, so the numbers are outdated.
    Controller,
    /// Only `have` of `want` pods have the new template.
    Update {
        /// The pods that have it.
        have: i32,
        /// The pods that are to get it.
        want: i32,
    },
    /// This many old pods still exist.
    Termination(i32),
    /// Only `have` of `want` pods are available.
    Availability {
        /// The available pods.
        have: i32,
        /// The pods that have to be available.
        want: i32,
    },
    /// A Job needs more pods to succeed.
    Completion,
}

/// The reason why a controller has given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RolloutFailure {
    /// A Deployment exceeded its `progressDeadlineSeconds`, with this message. Its rollout can still complete.
    Deadline(Str),
    /// A Job failed, with this message.
    Job(Str),
}

impl fmt::Display for RolloutFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (RolloutFailure::Deadline(message) | RolloutFailure::Job(message)) = self;
        f.write_str(message)
    }
}

impl RolloutStatus {
    /// Returns `None` for an object that has no pods of its own.
    pub fn of(workload: &Object) -> Option<Self> {
        match workload {
            Object::Deployment(deployment) => Some(Self::of_deployment(deployment)),
            Object::StatefulSet(set) => Some(Self::of_stateful_set(set)),
            Object::DaemonSet(set) => Some(Self::of_daemon_set(set)),
            Object::ReplicaSet(set) => Some(Self::of_replica_set(set)),
            Object::Job(job) => Some(Self::of_job(job)),
            _ => None,
        }
    }

    /// Works like [`RolloutStatus::of`].
    pub fn of_deployment(deployment: &Deployment) -> Self {
        let status = &deployment.status;
        let desired = deployment.replicas();
        let updated = status.updated_replicas;
        let outdated = (status.replicas - updated).max(0);
        let overdue = condition(&status.conditions, "Progressing").filter(|it| it.reason == "ProgressDeadlineExceeded");
        let state = if deployment.metadata.generation > status.observed_generation {
            RolloutState::Waiting(Awaited::Controller)
        } else if let Some(overdue) = overdue {
            RolloutState::Failed(RolloutFailure::Deadline(overdue.message.clone()))
        } else if updated < desired {
            RolloutState::Waiting(Awaited::Update { have: updated, want: desired })
        } else if outdated > 0 {
            RolloutState::Waiting(Awaited::Termination(outdated))
        } else {
            availability(status.available_replicas, updated)
        };
        RolloutStatus { desired, updated, outdated, ready: status.ready_replicas, state }
    }

    /// Works like [`RolloutStatus::of`].
    pub fn of_stateful_set(set: &StatefulSet) -> Self {
        let strategy = &set.spec.update_strategy;
        let status = &set.status;
        let desired = set.replicas();
        let partition = strategy.rolling_update.as_ref().and_then(|update| update.partition).unwrap_or(0);
        // Pods below the partition are not updated, and with OnDelete only after a user deletes them.
        let to_update = if strategy.kind == "OnDelete" { 0 } else { (desired - partition).max(0) };
        let is_current = status.current_revision == status.update_revision;
        let updated =
            if is_current && status.updated_replicas >= status.replicas.0 { desired } else { status.updated_replicas };
        let outdated = if is_current { 0 } else { (status.replicas.0 - status.updated_replicas).max(0) };
        let state = if set.metadata.generation > status.observed_generation {
            RolloutState::Waiting(Awaited::Controller)
        } else if updated < to_update {
            RolloutState::Waiting(Awaited::Update { have: updated, want: to_update })
        } else {
            availability(status.available_replicas.0, desired)
        };
        RolloutStatus {
            desired,
            updated: updated.max(desired - to_update),
            outdated,
            ready: status.ready_replicas,
            state,
        }
    }

    fn of_daemon_set(set: &DaemonSet) -> Self {
        let status = &set.status;
        let desired = status.desired_number_scheduled.0;
        let is_manual = set.spec.update_strategy.kind == "OnDelete";
        let updated = if is_manual { desired } else { status.updated_number_scheduled };
        let state = if set.metadata.generation > status.observed_generation {
            RolloutState::Waiting(Awaited::Controller)
        } else if updated < desired {
            RolloutState::Waiting(Awaited::Update { have: updated, want: desired })
        } else {
            availability(status.number_available, desired)
        };
        let outdated = (status.current_number_scheduled.0 - updated).max(0);
        RolloutStatus { desired, updated, outdated, ready: status.number_ready.0, state }
    }

    fn of_replica_set(set: &ReplicaSet) -> Self {
        let desired = set.replicas();
        let ready = set.status.ready_replicas;
        let is_observed = set.status.observed_generation >= set.metadata.generation;
        let state = if is_observed { availability(ready, desired) } else { RolloutState::Waiting(Awaited::Controller) };
        RolloutStatus { desired, updated: desired, outdated: 0, ready, state }
    }

    /// Works like [`RolloutStatus::of`].
    pub fn of_job(job: &Job) -> Self {
        let desired = job.spec.completions.or(job.spec.parallelism).unwrap_or(1);
        let is_suspended = condition(&job.status.conditions, "Suspended").is_some_and(Condition::is_true);
        let state = match job.finished() {
            Some(end) if end.kind == "Failed" => {
                let message = if end.message.is_empty() { &end.reason } else { &end.message };
                RolloutState::Failed(RolloutFailure::Job(message.clone()))
            }
            None if !is_suspended => RolloutState::Waiting(Awaited::Completion),
            Some(_) | None => RolloutState::Complete,
        };
        RolloutStatus { desired, updated: desired, outdated: 0, ready: job.status.succeeded, state }
    }

    /// Returns whether the numbers describe the current spec.
    pub fn is_observed(&self) -> bool {
        self.state != RolloutState::Waiting(Awaited::Controller)
    }

    /// Returns whether pods of an earlier template may still exist.
    pub fn is_replacing_pods(&self) -> bool {
        !self.is_observed() || self.outdated > 0
    }
}

fn availability(have: i32, want: i32) -> RolloutState {
    if have < want { RolloutState::Waiting(Awaited::Availability { have, want }) } else { RolloutState::Complete }
}
