//! The working copy of a queue during one decision.

use std::collections::BTreeMap;
use steersman_domain::jobs::{JobOptions, JobRecord, QueueChanges, QueueState, QueueView};
use steersman_domain::{Str, Time};

/// The kind of change that a decision made to a job.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Edit {
    None,
    Inserted,
    Updated,
    Replaced,
    Deleted,
}

/// A view that decisions edit in place. It works out which changes to write.
pub(super) struct Draft {
    pub(super) now: Time,
    pub(super) state: QueueState,
    stored_state: Option<QueueState>,
    jobs: BTreeMap<Str, (JobRecord, Edit)>,
}

impl Draft {
    /// `options` are used if the queue has no state yet.
    pub(super) fn new(view: QueueView, options: &JobOptions) -> Self {
        let state = view.state.clone().unwrap_or_else(|| QueueState::new(*options));
        let mut jobs = BTreeMap::new();
        for job in view.jobs.into_iter().chain(view.due) {
            // A job can be in the view twice, and only one copy may have its parameters.
            if job.parameters.is_some() || !jobs.contains_key(&job.id) {
                jobs.insert(job.id.clone(), (job, Edit::None));
            }
        }
        Draft { now: view.now, state, stored_state: view.state, jobs }
    }

    pub(super) fn is_new_queue(&self) -> bool {
        self.stored_state.is_none()
    }

    pub(super) fn get(&self, id: &str) -> Option<&JobRecord> {
        self.jobs.get(id).filter(|(_, edit)| *edit != Edit::Deleted).map(|(job, _)| job)
    }

    pub(super) fn jobs(&self) -> impl Iterator<Item = &JobRecord> {
        self.jobs.values().filter(|(_, edit)| *edit != Edit::Deleted).map(|(job, _)| job)
    }

    /// Returns a job for changing. It is written even if the caller leaves it as it is.
    pub(super) fn edit(&mut self, id: &str) -> Option<&mut JobRecord> {
        let (job, edit) = self.jobs.get_mut(id).filter(|(_, edit)| *edit != Edit::Deleted)?;
        if *edit == Edit::None {
            *edit = Edit::Updated;
        }
        Some(job)
    }

    /// Adds a job, or replaces the finished job with the same ID.
    pub(super) fn put(&mut self, job: JobRecord) {
        let edit = match self.jobs.get(&job.id) {
            None | Some((_, Edit::Inserted)) => Edit::Inserted,
            Some(_) => Edit::Replaced,
        };
        self.jobs.insert(job.id.clone(), (job, edit));
    }

    pub(super) fn delete(&mut self, id: &str) {
        if let Some((_, edit)) = self.jobs.get_mut(id) {
            *edit = Edit::Deleted;
        }
    }

    /// Returns whether anything has changed that makes the decision depend on the queue's state. New jobs don't, so
    /// submitters never conflict with runners.
    pub(super) fn writes_state(&self) -> bool {
        self.stored_state.as_ref() != Some(&self.state)
            || self.jobs.values().any(|(_, edit)| !matches!(edit, Edit::None | Edit::Inserted))
    }

    pub(super) fn into_changes(self) -> QueueChanges {
        let mut changes = QueueChanges { state: self.writes_state().then_some(self.state), ..QueueChanges::default() };
        for (job, edit) in self.jobs.into_values() {
            match edit {
                Edit::None => {}
                Edit::Inserted => changes.insert.push(job),
                Edit::Updated => changes.update.push(job),
                Edit::Replaced => changes.replace.push(job),
                Edit::Deleted => changes.delete.push(job.id),
            }
        }
        changes
    }
}
