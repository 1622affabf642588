//! The job store of a core.

use std::sync::Arc;
use steersman_domain::jobs::JobStore;
use steersman_domain::ports::{Clock, Spawner, Store};
use steersman_store::{MemoryJobs, ObjectJobs};

/// Where background jobs are kept, and where the tasks that talk to that store run.
pub(crate) struct CoreJobs {
    pub(crate) store: Arc<dyn JobStore>,
    pub(crate) spawner: Arc<dyn Spawner>,
    /// True if the jobs are objects in the cluster's store.
    pub(crate) are_objects: bool,
}

impl CoreJobs {
    pub(crate) fn in_memory(clock: Arc<dyn Clock>, spawner: Arc<dyn Spawner>) -> Self {
        CoreJobs { store: Arc::new(MemoryJobs::new(clock)), spawner, are_objects: false }
    }

    pub(crate) fn in_objects(store: Arc<dyn Store>, clock: Arc<dyn Clock>, spawner: Arc<dyn Spawner>) -> Self {
        CoreJobs { store: Arc::new(ObjectJobs::new(store, clock)), spawner, are_objects: true }
    }
}
