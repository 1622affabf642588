//! The job store of a live cluster, and the host that runs its jobs.

use super::{Cluster, ClusterBuilder, StartError};
use crate::core::{Core, CoreJobs};
use crate::functions::{self, FunctionEnvironment};
use std::sync::Arc;
use steersman_domain::ports::{Clock, Store};
use steersman_driver::jobs::upkeep::adopt_records;
#[cfg(feature = "postgres")]
use steersman_store::PostgresJobs;
use steersman_system::TokioSpawner;
use tokio::runtime::Handle;

/// Where a cluster keeps its background jobs.
#[derive(Clone)]
pub(super) enum JobStorage {
    /// In memory, like its objects.
    Memory,
    /// As objects in its store.
    Objects,
    /// In tables beside its store.
    #[cfg(feature = "postgres")]
    Postgres(Arc<PostgresJobs>),
}

impl JobStorage {
    pub(super) fn open(&self, store: &Arc<dyn Store>, clock: &Arc<dyn Clock>) -> CoreJobs {
        let spawner = Arc::new(TokioSpawner::new(Handle::current()));
        match self {
            JobStorage::Memory => CoreJobs::in_memory(clock.clone(), spawner),
            JobStorage::Objects => CoreJobs::in_objects(store.clone(), clock.clone(), spawner),
            #[cfg(feature = "postgres")]
            JobStorage::Postgres(jobs) => CoreJobs {
                store: jobs.clone(),
                spawner: Arc::new(TokioSpawner::new(jobs.runtime().clone())),
                are_objects: false,
            },
        }
    }
}

impl Cluster {
    /// Prepares the job store, and starts running jobs if this process has a node for functions.
    pub(super) async fn start_jobs(&mut self, core: &Core, options: &ClusterBuilder) -> Result<(), StartError> {
        if core.is_mirror {
            return Ok(());
        }
        if !core.are_jobs_objects {
            // This creates the tables, so that other programs can insert jobs as soon as the cluster has started.
            if let Err(error) = core.jobs.ports().store.queues().await {
                tracing::warn!(%error, "background jobs are unavailable until this is fixed");
            }
            adopt_records(&core.jobs, &*core.client()).await?;
        }
        let runs_functions = options.runtimes.as_ref().is_none_or(|offered| offered.iter().any(|name| name == "task"));
        if runs_functions && let Some(node) = self.names.first() {
            let environment = FunctionEnvironment {
                clock: core.clock.clone(),
                entropy: core.entropy.clone(),
                spawner: Arc::new(TokioSpawner::new(options.functions_on.clone().unwrap_or_else(Handle::current))),
                addresses: functions::ADDRESSES,
                scratch: None,
                live: true,
            };
            self.job_host = self.functions.start_job_host(node, environment, |store| store);
        }
        Ok(())
    }
}
