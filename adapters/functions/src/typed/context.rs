//! What a job's function knows about its run.

use crate::context::Worker;
use parking_lot::Mutex;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::jobs::Progress;

#[derive(Debug)]
pub(crate) struct JobRun {
    pub(crate) worker: Worker,
    pub(crate) progress: Mutex<Option<Progress>>,
}

/// The context of a running job. It dereferences to [`Worker`], which adds logging, the clock and the stop signal.
///
/// A job does not have to check the stop signal. If it gives up early because of the signal, it must return an error, and
/// it then runs again without using up an attempt. `Ok` always means that the job is done.
#[derive(Clone, Debug)]
pub struct JobContext(pub(crate) Arc<JobRun>);

impl JobContext {
    /// Returns the job's ID. It is the same for every attempt, so you can use it to make the job's effects idempotent.
    pub fn id(&self) -> &str {
        &self.pod().name
    }

    /// Returns the attempt number, starting at 1. A run that follows an interruption has the same number as before.
    pub fn attempt(&self) -> u32 {
        self.pod().attempt.saturating_add(1)
    }

    /// Reports how much of the work is done, for example 40 of 100 rows. The call is cheap, and any host can read the
    /// latest value within about two seconds.
    pub fn report_progress(&self, done: u64, total: u64) {
        *self.0.progress.lock() = Some(Progress { done, total });
    }

    /// Sleeps on the cluster's clock, so it also works in virtual time. Unlike [`Worker::sleep`], it does not return early
    /// when the job is asked to stop. The job keeps its place in the meantime.
    pub async fn sleep(&self, duration: Duration) {
        self.clock().sleep(duration).await;
    }

    pub(crate) fn signal_stop(&self) {
        self.0.worker.0.stop.send_replace(true);
    }
}

impl Deref for JobContext {
    type Target = Worker;

    fn deref(&self) -> &Worker {
        &self.0.worker
    }
}
