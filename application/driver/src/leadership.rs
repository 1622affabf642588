//! Leader election for cluster tasks: they run only on the leader. A new leader first raises the
//! term of the store and then writes with this term. A former leader that was paused or partitioned
//! can no longer change anything.

use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Selection, Write, WriteOptions};
use steersman_domain::ports::{
    Clock, Consensus, Leadership, ListPage, Precondition, Rejected, SpawnHandle, Spawner, Store, StoreError, Task, Txn,
    WatchStream,
};
use steersman_domain::{Key, MetricReport, Revision, Stored};

/// Delay before a retry if the store does not respond, or the consensus does not wait.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// An API client fenced by a term: its writes are rejected once the term has ended.
#[derive(Clone)]
pub struct Fenced {
    client: Arc<dyn Client>,
    term: u64,
}

impl std::fmt::Debug for Fenced {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Fenced").field("term", &self.term).finish_non_exhaustive()
    }
}

impl Fenced {
    /// Creates a client for the leader of this term.
    pub fn new(client: Arc<dyn Client>, term: u64) -> Self {
        Fenced { client, term }
    }
}

#[async_trait::async_trait]
impl Client for Fenced {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.client.get(key).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        self.client.list(selection).await
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        self.client.watch(selection, after).await
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        self.client.write(writes, &WriteOptions { term: Some(self.term), ..options.clone() }).await
    }

    async fn report(&self, reports: Vec<MetricReport>) -> Result<(), ApiError> {
        self.client.report(reports).await
    }
}

/// Creates the leader's tasks. Called for each term, because they start without state.
pub type Leading = Box<dyn Fn(u64) -> Vec<(&'static str, Task)> + Send + Sync>;

/// Runs tasks only while this server is the leader.
pub struct Gate {
    /// Source of the current leader.
    pub consensus: Arc<dyn Consensus>,
    /// The fenced store.
    pub store: Arc<dyn Store>,
    /// Clock.
    pub clock: Arc<dyn Clock>,
    /// Spawner for the tasks.
    pub spawner: Arc<dyn Spawner>,
}

impl std::fmt::Debug for Gate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gate").finish_non_exhaustive()
    }
}

impl Gate {
    /// Runs the tasks whenever this server leads, until the future is dropped. Drops them at once
    /// when another server may have become leader.
    pub async fn run(self, make_tasks: Leading) {
        let mut current = self.consensus.leadership();
        loop {
            let next = match current.is_self {
                true => self.lead(&current, &make_tasks).await,
                false => self.changed(&current).await,
            };
            tracing::info!(term = next.term, leads = next.is_self, "the leader has changed");
            current = next;
        }
    }

    /// Waits for another leadership. A consensus that returns the known one at once, as a mock does, is polled.
    async fn changed(&self, known: &Leadership) -> Leadership {
        loop {
            let next = self.consensus.changed(known).await;
            if next != *known {
                return next;
            }
            self.clock.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Runs the tasks until the leadership changes.
    async fn lead(&self, current: &Leadership, make_tasks: &Leading) -> Leadership {
        let mut changed = std::pin::pin!(self.changed(current));
        tokio::select! {
            biased;
            next = &mut changed => return next,
            () = self.raise_term(current.term) => {}
        }
        let start = |(name, task)| self.spawner.spawn(name, task);
        let _running: Vec<SpawnHandle> = make_tasks(current.term).into_iter().map(start).collect();
        changed.await
    }

    /// Makes the store reject writes of leaders with earlier terms.
    async fn raise_term(&self, term: u64) {
        while let Err(error) = self.store.set_term(term).await {
            tracing::warn!(%error, term, "failed to raise the store's term");
            self.clock.sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Returns the term of a store. The store reports it when it rejects a term that never existed.
///
/// # Errors
/// If the store does not respond.
pub async fn term_of(store: &dyn Store, clock: &dyn Clock) -> Result<u64, StoreError> {
    let probe = Txn {
        preconditions: vec![Precondition::Term(u64::MAX)],
        ops: Vec::new(),
        at: clock.now(),
        by: Default::default(),
    };
    match store.commit(vec![probe]).await?.pop() {
        Some(Err(Rejected::Term { found, .. })) => Ok(found),
        _ => Err(StoreError::Unavailable("the store did not report its term".into())),
    }
}
