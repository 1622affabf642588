//! Writes the objects of a stage, and judges its workloads.

use super::{Run, Verdict, plain};
use crate::controllers::releases::backends::are_containers_ready;
use crate::controllers::releases::gate;
use crate::controllers::releases::health::{self, Health, Problem};
use crate::controllers::releases::target::{Target, has_mark, unblock};
use crate::releases::{Reference, WRITTEN_BY};
use crate::rollout::current_pods;
use std::time::Duration;
use steersman_domain::{Kind, Object, Time};

impl<'a> Run<'a> {
    /// Writes the objects of a stage, and judges the workloads as soon as the snapshot has all of them.
    pub(super) fn reach(&mut self, target: &Target, stage: u32) -> Result<Verdict, Problem> {
        if let Some(rejection) = self.memory.rejection.take() {
            return Err(plain(rejection));
        }
        if self.memory.is_written {
            return Ok(self.judge(target, stage));
        }
        let missing = target.missing(stage, &self.memory.held, &self.stamp(), self.snapshot);
        if !missing.writes.is_empty() || missing.awaits_deletion.is_some() {
            self.outcome.writes.extend(missing.writes);
            let awaited = missing
                .awaits_deletion
                .map(|key| format!("the previous {} is still being deleted", Reference::of(&key)));
            return Ok(Verdict::Waiting(plain(awaited.unwrap_or_else(|| "writing its objects".to_owned()))));
        }
        self.memory.is_written = true;
        Ok(self.judge(target, stage))
    }

    /// Returns whether a workload is still starting by itself, rather than waiting for a site check.
    pub(super) fn is_any_starting(&self, target: &Target) -> bool {
        self.judged(&target.workloads(self.status.stage, self.snapshot)).into_iter().any(|workload| {
            let pods = current_pods(workload, self.snapshot);
            let awaits_check = pods.iter().any(|pod| gate::is_closed(pod) && are_containers_ready(pod));
            !awaits_check && self.health(workload).waits.is_some()
        })
    }

    /// Returns the workloads that decide the result. A release is not undone for a workload that it has not changed,
    /// since that would block the very release that fixes another.
    pub(super) fn judged(&self, workloads: &[&'a Object]) -> Vec<&'a Object> {
        let stamp = self.stamp();
        // A rollback that interrupts a release also waits for the workloads that the undo has restored.
        let is_rollback = self.release.spec.rollback_to.is_some() && stamp.undoes.is_none();
        let is_changed = |workload: &Object| has_mark(workload, &stamp.mark) || (is_rollback && was_undone(workload));
        let judges_all = stamp.undoes.is_none() && !workloads.iter().any(|it| it.kind() != Kind::Job && is_changed(it));
        workloads.iter().copied().filter(|it| judges_all || it.kind() == Kind::Job || is_changed(it)).collect()
    }

    pub(super) fn health(&self, workload: &Object) -> Health {
        let since = self.release.metadata.creation_timestamp.unwrap_or_default();
        health::of(workload, self.snapshot, since, self.now.time)
    }

    pub(super) fn judge(&mut self, target: &Target, stage: u32) -> Verdict {
        let is_last_stage = target.stage_after(stage).is_none();
        let mut workloads = target.workloads(stage, self.snapshot);
        if is_last_stage {
            workloads = self.judged(&workloads);
        } else {
            workloads.retain(|it| it.kind() == Kind::Job || has_mark(it, &self.release.mark()));
        }
        let states: Vec<Health> = workloads.iter().map(|workload| self.health(workload)).collect();
        let is_unsettled = states.iter().any(|state| state.is_starting);
        if is_unsettled {
            self.memory.unsettled_at = self.now.time.truncated();
        }
        // A program may exit until its database is there, so such an exit decides nothing.
        let is_settled_at = |exit: Time| !is_unsettled && exit >= self.memory.unsettled_at;
        let mut failures = states.iter().filter_map(|state| state.failure.as_ref());
        if let Some(failure) = failures.find(|failure| failure.retried_after.is_none_or(is_settled_at)) {
            return Verdict::Failed(failure.problem.clone());
        }
        for workload in &workloads {
            if let Object::StatefulSet(set) = workload {
                self.outcome.writes.extend(unblock(set, self.snapshot));
            }
        }
        // The next stage awaits only the Jobs.
        let awaited = workloads.iter().zip(states).filter(|(it, _)| is_last_stage || it.kind() == Kind::Job);
        let mut waiting: Vec<Health> = awaited.map(|(_, state)| state).filter(|it| it.waits.is_some()).collect();
        waiting.sort_by_key(|state| (state.failure.is_none(), !state.is_starting));
        waiting.into_iter().find_map(|state| state.waits).map_or(Verdict::Ready, Verdict::Waiting)
    }

    /// Returns whether a verdict is `Ready`, and an error if the step has failed or has used up its time.
    pub(super) fn is_ready(&self, verdict: &Verdict, limit: Duration) -> Result<bool, Problem> {
        match verdict {
            Verdict::Ready => Ok(true),
            Verdict::Waiting(_) if self.elapsed() < limit => Ok(false),
            Verdict::Waiting(problem) => {
                Err(Problem { message: format!("after {}s, {}", limit.as_secs(), problem.message), ..problem.clone() })
            }
            Verdict::Failed(problem) => Err(problem.clone()),
        }
    }
}

fn was_undone(workload: &Object) -> bool {
    workload.meta().annotations.get(WRITTEN_BY).is_some_and(|mark| mark.ends_with("/undo"))
}
