//! Former names of public methods. They stay for programs that were written for earlier versions.

use crate::scheduler::Pass;
use std::sync::Arc;
use steersman_application::client::{ApiError, Write};
use steersman_application::controllers::Moment;
use steersman_domain::Stored;

impl crate::controllers::ControllerHost {
    /// Former name.
    #[deprecated(note = "renamed to `apply_results`")]
    pub fn settle(
        &mut self,
        pass: crate::controllers::Pass,
        results: &[Result<Arc<Stored>, ApiError>],
        now: Moment,
    ) -> Vec<Write> {
        self.apply_results(pass, results, now)
    }

    /// Former name.
    #[deprecated(note = "renamed to `apply_event_results`")]
    pub fn recorded(&mut self, events: &[Write], results: &[Result<Arc<Stored>, ApiError>]) {
        self.apply_event_results(events, results);
    }
}

impl crate::scheduler::SchedulerCore {
    /// Former name.
    #[deprecated(note = "renamed to `apply_results`")]
    pub fn settle(&mut self, pass: &Pass, results: &[Result<Arc<Stored>, ApiError>]) -> Vec<Write> {
        self.apply_results(pass, results)
    }

    /// Former name.
    #[deprecated(note = "renamed to `apply_bind_results`")]
    pub fn settle_binds(
        &mut self,
        pass: &Pass,
        decisions: &[usize],
        results: &[Result<Arc<Stored>, ApiError>],
    ) -> Vec<Write> {
        self.apply_bind_results(pass, decisions, results)
    }
}
