//! The commands that users and operators apply to jobs and queues.

use super::attempts::set_state;
use super::draft::Draft;
use steersman_domain::jobs::{JobDetails, JobOptions, JobRecord, JobState, QueueChanges, QueueRead, QueueView};
use steersman_domain::{MicroTime, Str};

/// A command for individual jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobCommand {
    /// Cancels an unfinished job. A running job keeps its place until its function has stopped.
    Cancel,
    /// Queues a failed or cancelled job again, with all of its attempts.
    Retry,
    /// Deletes a job in any state, and stops its function.
    Delete,
    /// Deletes a job only if it has failed. Someone may have retried it since it was listed.
    DeleteFailed,
}

impl JobCommand {
    /// Returns what the command has to read.
    pub fn read(self, ids: &[Str]) -> QueueRead {
        QueueRead { ids: ids.to_vec(), with_parameters: self == JobCommand::Retry, ..QueueRead::default() }
    }

    /// Applies the command. Also returns the IDs of the jobs that it applied to.
    pub fn decide(self, view: QueueView, ids: &[Str]) -> (QueueChanges, Vec<Str>) {
        let mut draft = Draft::new(view, &JobOptions::DEFAULT);
        let applied = Vec::from_iter(ids.iter().filter(|id| self.apply(&mut draft, id)).cloned());
        (if applied.is_empty() { QueueChanges::default() } else { draft.into_changes() }, applied)
    }

    pub(super) fn apply(self, draft: &mut Draft, id: &str) -> bool {
        let Some(mut job) = draft.get(id).cloned() else { return false };
        let now = draft.now;
        let was_running = job.state == JobState::Running;
        match (self, job.state) {
            (JobCommand::Cancel, JobState::Queued) => {
                draft.edit(id).into_iter().for_each(|job| set_state(job, JobState::Cancelled, now));
            }
            (JobCommand::Cancel, JobState::Running) if !job.details.is_cancelling => {
                draft.edit(id).into_iter().for_each(|job| job.details.is_cancelling = true);
            }
            (JobCommand::Retry, JobState::Failed | JobState::Rejected | JobState::Cancelled) => {
                set_state(&mut job, JobState::Queued, now);
                let details = JobDetails { runs: job.details.runs, ..JobDetails::default() };
                draft.put(JobRecord { run_at: MicroTime(now), details, ..job });
            }
            // The job has not stopped yet. Once it does, it goes back to the queue like any interrupted job.
            (JobCommand::Retry, JobState::Running) if job.details.is_cancelling => {
                let details = JobDetails { is_cancelling: false, failures: 0, ..job.details };
                draft.edit(id).into_iter().for_each(|job| job.details = details.clone());
            }
            (JobCommand::Delete, _) | (JobCommand::DeleteFailed, JobState::Failed | JobState::Rejected) => {
                draft.delete(id);
            }
            (JobCommand::Cancel | JobCommand::Retry | JobCommand::DeleteFailed, _) => return false,
        }
        draft.state.interventions += u64::from(was_running);
        draft.state.unreadable.take_if(|unreadable| unreadable.id == id);
        true
    }
}

/// A command for a whole queue. Its effect lasts across restarts and deploys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueCommand {
    /// Stops starting jobs. Running jobs continue.
    Pause,
    /// Ends a pause.
    Resume,
    /// Overrides the job type's concurrency limit, or goes back to it.
    SetConcurrency(Option<u32>),
}

impl QueueCommand {
    /// Applies the command. `options` are used if the queue is new.
    pub fn decide(self, view: QueueView, options: &JobOptions) -> QueueChanges {
        let mut draft = Draft::new(view, options);
        match self {
            QueueCommand::Pause => draft.state.is_paused = true,
            QueueCommand::Resume => draft.state.is_paused = false,
            QueueCommand::SetConcurrency(limit) => draft.state.concurrency_override = limit,
        }
        draft.into_changes()
    }
}
