//! What a job's function knows about its run.

use crate::context::Worker;
use std::ops::Deref;
use std::time::Duration;
use steersman_domain::JOB_NAME;
use steersman_domain::jobs::ATTEMPT;

/// The context of a running job. It dereferences to [`Worker`], which adds logging, the clock and the stop signal.
///
/// A job does not have to check the stop signal. If it gives up early because of the signal, it must return an error, and
/// it then runs again without using up an attempt. `Ok` always means that the job is done.
#[derive(Clone, Debug)]
pub struct JobContext(pub(super) Worker);

impl JobContext {
    /// Returns the job's ID. It is the same for every attempt, so you can use it to make the job's effects idempotent.
    pub fn id(&self) -> &str {
        let pod = self.pod();
        pod.labels.get(JOB_NAME).unwrap_or(&pod.name)
    }

    /// Returns the attempt number, starting at 1. A run that follows an interruption has the same number as before.
    pub fn attempt(&self) -> u32 {
        self.0.0.annotations.get(ATTEMPT).and_then(|attempt| attempt.parse().ok()).unwrap_or(1)
    }

    /// Sleeps on the cluster's clock, so it also works in virtual time. Unlike [`Worker::sleep`], it does not return early
    /// when the job is asked to stop.
    pub async fn sleep(&self, duration: Duration) {
        let _waiting = self.0.0.activity.wait();
        self.clock().sleep(duration).await;
    }
}

impl Deref for JobContext {
    type Target = Worker;

    fn deref(&self) -> &Worker {
        &self.0
    }
}
