//! Status of a Deployment: counts over its ReplicaSets, minimum availability and rollout progress.

use super::Rollout;
use super::conditions::{
    self, AVAILABLE, NEW_SET_AVAILABLE, PAUSED, PROGRESSING, REPLICA_FAILURE, RESUMED, SET_UPDATED, TIMED_OUT,
};
use crate::rollout::bounds;
use std::time::Duration;
use steersman_domain::{Condition, DeploymentStatus, ReplicaSet, meta};

/// Margin after a deadline before the next pass, so that whole seconds have passed.
const AFTER_DEADLINE: Duration = Duration::from_secs(1);

impl Rollout<'_> {
    /// Records that the Deployment was paused or resumed, so that the progress deadline stops
    /// meanwhile.
    pub(super) fn check_paused(&mut self) {
        if conditions::progress_deadline(self.before).is_none() {
            return;
        }
        let is_paused = self.deployment.spec.paused;
        let list = &mut self.deployment.status.conditions;
        let reason = meta::condition(list, PROGRESSING).map(|c| c.reason.as_str());
        // A pause does not hide a reported failure.
        let change = match (is_paused, reason) {
            (_, Some(TIMED_OUT)) | (true, Some(PAUSED)) => None,
            (true, _) => Some((PAUSED, "Deployment is paused")),
            (false, Some(PAUSED)) => Some((RESUMED, "Deployment is resumed")),
            (false, _) => None,
        };
        if let Some((reason, message)) = change {
            conditions::set(list, conditions::new(PROGRESSING, "Unknown", reason, message.into(), self.now));
        }
    }

    /// Returns the counts and the `Available` condition.
    pub(super) fn compute_status(&self) -> DeploymentStatus {
        let sum =
            |of: &dyn Fn(&ReplicaSet) -> i32| self.sets.iter().map(|s| of(&s.desired)).fold(0, i32::saturating_add);
        let available = sum(&|s| s.status.available_replicas);
        let mut status = DeploymentStatus {
            observed_generation: self.deployment.metadata.generation,
            replicas: sum(&|s| s.status.replicas.0),
            updated_replicas: self.new.map_or(0, |at| self.sets[at].desired.status.replicas.0),
            ready_replicas: sum(&|s| s.status.ready_replicas),
            available_replicas: available,
            unavailable_replicas: self.total().saturating_sub(available).max(0),
            ..self.deployment.status.clone()
        };
        let enough = available >= self.deployment.replicas() - bounds::max_unavailable(&self.deployment);
        let (value, reason, message) = match enough {
            true => ("True", "MinimumReplicasAvailable", "Deployment has minimum availability."),
            false => ("False", "MinimumReplicasUnavailable", "Deployment does not have minimum availability."),
        };
        conditions::set(&mut status.conditions, conditions::new(AVAILABLE, value, reason, message.into(), self.now));
        status
    }

    /// Updates the status outside of a rollout, without an estimate of progress.
    pub(super) fn sync_status(&mut self) {
        self.deployment.status = self.compute_status();
    }

    /// Returns whether all pods have the new template and are available, and no others are left.
    pub(super) fn is_complete(&self, status: &DeploymentStatus) -> bool {
        let wanted = self.deployment.replicas();
        status.updated_replicas == wanted
            && status.replicas == wanted
            && status.available_replicas == wanted
            && status.observed_generation >= self.deployment.metadata.generation
    }

    /// Returns whether there was progress since the last status.
    fn is_progressing(&self, new: &DeploymentStatus) -> bool {
        let old = &self.before.status;
        let of_old_templates = |s: &DeploymentStatus| s.replicas - s.updated_replicas;
        new.updated_replicas > old.updated_replicas
            || of_old_templates(new) < of_old_templates(old)
            || new.ready_replicas > old.ready_replicas
            || new.available_replicas > old.available_replicas
    }

    /// Updates the status during a rollout.
    pub(super) fn sync_rollout_status(&mut self) {
        let mut status = self.compute_status();
        match conditions::progress_deadline(self.before) {
            None => conditions::remove(&mut status.conditions, PROGRESSING),
            Some(deadline) => self.update_progress(&mut status, Duration::from_secs(deadline)),
        }
        match self.failure() {
            Some(failure) => conditions::set(&mut status.conditions, failure),
            None => conditions::remove(&mut status.conditions, REPLICA_FAILURE),
        }
        if self.is_complete(&status) {
            self.explain(format!("complete: {} pods are up to date and available", status.available_replicas));
        } else {
            let wanted = self.deployment.replicas();
            let new = status.updated_replicas;
            let all = status.available_replicas;
            self.explain(format!("rolling out: {wanted} desired, {new} updated, {all} available"));
        }
        self.deployment.status = status;
    }

    fn update_progress(&mut self, status: &mut DeploymentStatus, deadline: Duration) {
        let current = meta::condition(&self.deployment.status.conditions, PROGRESSING);
        let is_done =
            status.replicas == status.updated_replicas && current.is_some_and(|c| c.reason == NEW_SET_AVAILABLE);
        if is_done {
            return;
        }
        let subject = match self.new.map(|at| &self.sets[at].desired.metadata.name) {
            Some(name) => format!("ReplicaSet {name:?}"),
            None => format!("Deployment {:?}", self.before.metadata.name),
        };
        let new =
            |value, reason, text| conditions::new(PROGRESSING, value, reason, format!("{subject} {text}"), self.now);
        let list = &mut status.conditions;
        if self.is_complete_with(status.updated_replicas, status.replicas, status.available_replicas) {
            conditions::set(list, new("True", NEW_SET_AVAILABLE, "has successfully progressed."));
        } else if self.is_progressing(status) {
            conditions::renew(&mut status.conditions, new("True", SET_UPDATED, "is progressing."));
        } else if self.is_timed_out(status, deadline) {
            conditions::set(&mut status.conditions, new("False", TIMED_OUT, "has timed out progressing."));
        }
        self.watch_deadline(status, deadline);
    }

    fn is_complete_with(&self, updated: i32, all: i32, available: i32) -> bool {
        let wanted = self.deployment.replicas();
        [updated, all, available] == [wanted; 3]
    }

    fn is_timed_out(&self, status: &DeploymentStatus, deadline: Duration) -> bool {
        meta::condition(&status.conditions, PROGRESSING).is_some_and(|c| {
            let from = c.last_update_time.unwrap_or_default();
            c.reason == TIMED_OUT || c.reason != NEW_SET_AVAILABLE && from.after(deadline) < self.now
        })
    }

    /// Schedules a pass for the time after the deadline.
    fn watch_deadline(&mut self, status: &DeploymentStatus, deadline: Duration) {
        let Some(condition) = meta::condition(&status.conditions, PROGRESSING) else { return };
        if condition.reason == TIMED_OUT || condition.reason == NEW_SET_AVAILABLE {
            return;
        }
        if let Some(from) = condition.last_update_time {
            self.outcome.requeue_after(from.after(deadline).since(self.now) + AFTER_DEADLINE);
        }
    }

    /// Returns the `ReplicaFailure` condition of a ReplicaSet; that of the new one takes
    /// precedence.
    fn failure(&self) -> Option<Condition> {
        let new = self.new.into_iter();
        let order = new.chain(self.old());
        let mut found =
            order.filter_map(|at| meta::condition(&self.sets[at].desired.status.conditions, REPLICA_FAILURE));
        let failure = found.next()?;
        Some(Condition { last_update_time: failure.last_transition_time, ..failure.clone() })
    }
}
