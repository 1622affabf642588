//! The leader's share of the work on job queues. None of it is needed to run jobs, so a change of leader does not
//! interrupt them.

mod queues;
mod records;
mod requests;

use super::JobClient;
pub use records::adopt_records;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection, WriteOptions};
use steersman_domain::Stored;
use steersman_domain::ports::{Clock, Task, WatchStream};

/// The delay after an error.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The upkeep task's dependencies.
#[derive(Clone)]
pub struct Upkeep {
    /// The jobs.
    pub jobs: JobClient,
    /// The API.
    pub api: Arc<dyn Client>,
    /// True if the jobs are kept in the cluster's object store. Otherwise, jobs that appear there are moved.
    pub are_jobs_objects: bool,
}

impl std::fmt::Debug for Upkeep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Upkeep").finish_non_exhaustive()
    }
}

impl Upkeep {
    /// Returns the task, which never ends.
    pub fn run(self) -> Task {
        Box::pin(async move {
            tokio::join!(biased; queues::run(&self), requests::run(&self), records::run(&self));
        })
    }

    fn clock(&self) -> &dyn Clock {
        &*self.jobs.ports().clock
    }

    /// Lists objects, and starts a watch that tells when to list them again.
    async fn list(&self, selection: &Selection) -> Result<(Vec<Arc<Stored>>, Box<dyn WatchStream>), ApiError> {
        let page = self.api.list(selection).await?;
        Ok((page.items, self.api.watch(selection, page.revision).await?))
    }

    async fn pause_after(&self, error: &ApiError) {
        tracing::debug!(%error, "the upkeep of job queues failed, retrying");
        self.clock().sleep(RETRY_INTERVAL).await;
    }
}

fn write_options() -> WriteOptions {
    WriteOptions { field_manager: "job-queues".into(), ..WriteOptions::default() }
}
