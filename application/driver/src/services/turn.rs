//! Services place pods one after the other. Two that looked at the nodes at the same time would both
//! take the same free room.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use steersman_domain::ports::{PodRepository, RepositoryError, RepositoryLock};
use tokio::sync::{Mutex, MutexGuard};

/// The queues of this process, by the address of their repository. Services are created independently of
/// each other, and the repository of a host program need not have locks.
static QUEUES: parking_lot::Mutex<BTreeMap<usize, Weak<Mutex<()>>>> = parking_lot::Mutex::new(BTreeMap::new());

/// The queue of the services of one repository.
#[derive(Clone)]
pub(super) struct Turns(Arc<Mutex<()>>);

/// The right to place pods, until it is dropped.
pub(super) struct Turn<'a> {
    _among_programs: Box<dyn Send + Sync>,
    _in_process: MutexGuard<'a, ()>,
}

impl Turns {
    pub(super) fn of(pods: &Arc<dyn PodRepository>) -> Self {
        let mut queues = QUEUES.lock();
        queues.retain(|_, queue| queue.strong_count() > 0);
        let entry = queues.entry(Arc::as_ptr(pods).addr()).or_default();
        let queue = entry.upgrade().unwrap_or_default();
        *entry = Arc::downgrade(&queue);
        Turns(queue)
    }

    pub(super) async fn take(&self, pods: &dyn PodRepository) -> Result<Turn<'_>, RepositoryError> {
        let in_process = self.0.lock().await;
        Ok(Turn { _among_programs: pods.acquire_lock(RepositoryLock::Placement).await?, _in_process: in_process })
    }
}
