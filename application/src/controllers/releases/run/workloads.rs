//! Writes the objects of a stage, and judges its workloads.

use super::{Run, Verdict, plain};
use crate::controllers::releases::backends::are_containers_ready;
use crate::controllers::releases::gate;
use crate::controllers::releases::health::{self, Health, Problem};
use crate::controllers::releases::target::{Stamp, Target, has_mark, unblock};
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
        let mut deciding = workloads.to_vec();
        deciding.retain(|it| it.kind() == Kind::Job || self.has_changed(it, &stamp));
        let judges_all = stamp.undoes.is_none() && deciding.iter().all(|it| it.kind() == Kind::Job);
        if judges_all { workloads.to_vec() } else { deciding }
    }

    /// Returns whether this release changed a workload. A rollback that interrupts a release also waits for the
    /// workloads that the undo restored.
    fn has_changed(&self, workload: &Object, stamp: &Stamp) -> bool {
        let is_rollback = self.release.spec.rollback_to.is_some() && stamp.undoes.is_none();
        has_mark(workload, &stamp.mark) || (is_rollback && was_undone(workload))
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
        let mut failures = states.iter().filter_map(|state| state.failure.as_ref());
        if let Some(failure) =
            failures.find(|failure| failure.retried_after.is_none_or(|exit| self.is_settled_at(exit, is_unsettled)))
        {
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

    /// Returns whether a container exited after all workloads had finished starting. A program may keep exiting until
    /// its database is up, so an earlier exit decides nothing.
    fn is_settled_at(&self, exit: Time, is_unsettled: bool) -> bool {
        !is_unsettled && exit >= self.memory.unsettled_at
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
