//! The job store in PostgreSQL. The backlog stays in a table, so a host's memory does not depend on its length.
//!
//! An update is one statement that reads and one that writes, with the decision in between. The write applies only if the
//! queue's state still has the version that was read, so no transaction stays open. If another host got in first, the
//! update is repeated with that row locked, which lets hosts take turns fairly.

mod connections;
mod notices;
mod producer;
mod queries;
mod rows;

use super::super::SqlError;
use super::session::timeout_error;
use super::url::parse_url;
use async_trait::async_trait;
use connections::Connections;
use notices::{Listener, payloads};
pub use producer::{InsertTarget, InsertedJob, insert_jobs};
use queries::{MAX_DELETED_PER_STEP, Notify};
use sqlx::Executor as _;
use sqlx::postgres::PgConnection;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use steersman_domain::Object;
use steersman_domain::jobs::{
    Decide, Expiry, JobNotices, JobRecord, JobStore, Listing, QueueCounts, QueueId, QueueRead,
};
use steersman_domain::ports::StoreError;
use tokio::sync::OnceCell;

/// How long an update may take. A runner has 8 seconds to renew its lease, so it gets another try on a new connection.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a statement may take if its work grows with the queue.
const SCAN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long copying all jobs for a backup may take.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(600);

/// How often an update is tried. With the lock, only a job that another program inserts can still get in the way.
const MAX_ATTEMPTS: usize = 5;

/// After a conflict, this many of the updates that follow take the lock right away if they are likely to write.
const LOCKED_AFTER_CONFLICT: u32 = 32;

async fn within<T>(limit: Duration, request: impl Future<Output = Result<T, sqlx::Error>>) -> Result<T, sqlx::Error> {
    tokio::time::timeout(limit, request).await.map_err(|_| timeout_error())?
}

/// The names that this store uses in notifications.
struct Names {
    channel: String,
    /// Random for each start, so that the store can ignore its own notifications.
    writer: String,
}

/// Jobs in the tables `steersman_job` and `steersman_job_queue`.
pub struct PostgresJobs {
    connections: Connections,
    names: OnceCell<Names>,
    locked_updates_left: AtomicU32,
}

impl std::fmt::Debug for PostgresJobs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PostgresJobs").finish_non_exhaustive()
    }
}

impl PostgresJobs {
    /// Creates the store. The first request connects, and creates the tables if they are missing.
    ///
    /// # Errors
    /// Fails if the URL is invalid, or if the store's thread cannot be started.
    pub fn new(url: &str) -> Result<Self, SqlError> {
        let (options, location) = parse_url(url)?;
        let place = location.0.clone();
        let connections = Connections::new(options.application_name("steersman jobs"), location)
            .map_err(|error| SqlError::Unavailable { place, what: error.to_string() })?;
        Ok(PostgresJobs { connections, names: OnceCell::new(), locked_updates_left: AtomicU32::new(0) })
    }

    /// Returns the runtime of the store's own thread. Tasks that run there keep working while the host program's threads
    /// are blocked.
    pub fn runtime(&self) -> &tokio::runtime::Handle {
        &self.connections.runtime
    }

    /// Closes the connections, and ends the store's thread along with its tasks.
    pub fn close(&self) {
        self.connections.close();
    }

    async fn names(&self) -> Result<&Names, StoreError> {
        let query = async {
            let mut checkout = self.connections.acquire().await?;
            let names = sqlx::query_as(
                "SELECT 'steersman_jobs_' || md5(current_schema()), left(md5(gen_random_uuid()::text), 16)",
            );
            let names = within(UPDATE_TIMEOUT, names.fetch_one(&mut checkout.connection)).await;
            checkout.finish(names, false).map(|(channel, writer)| Names { channel, writer })
        };
        self.names.get_or_try_init(|| query).await
    }

    /// Returns whether an update should start with the lock, because hosts are competing for the queue.
    fn locks_first(&self, read: &QueueRead) -> bool {
        let is_likely_write = read.due > 0 && !read.ids.is_empty();
        let count_down = |left: u32| left.checked_sub(1);
        is_likely_write
            && self.locked_updates_left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, count_down).is_ok()
    }
}

/// One call of [`JobStore::update`].
struct Update<'a, 'b> {
    queue: &'a QueueId,
    read: &'a QueueRead,
    decide: &'a mut Decide<'b>,
    names: &'a Names,
    has_written: bool,
    had_conflict: bool,
}

impl Update<'_, '_> {
    /// Returns false if another writer got in first.
    async fn attempt(&mut self, connection: &mut PgConnection) -> Result<bool, sqlx::Error> {
        let (view, version) = queries::read(connection, self.queue, self.read).await?;
        let changes = (self.decide)(view);
        if changes.is_empty() {
            return Ok(true);
        }
        let notify =
            Notify { channel: &self.names.channel, payloads: payloads(&self.names.writer, self.queue, &changes) };
        self.has_written = true;
        self.has_written = queries::write(connection, self.queue, version, &changes, notify).await?;
        Ok(self.has_written)
    }

    async fn run(&mut self, connection: &mut PgConnection, locks_first: bool) -> Result<(), sqlx::Error> {
        if !locks_first {
            if self.attempt(connection).await? {
                return Ok(());
            }
            self.had_conflict = true;
        }
        for _ in 0..MAX_ATTEMPTS {
            queries::begin_exclusive(connection, self.queue).await?;
            let is_applied = self.attempt(connection).await?;
            connection.execute(sqlx::raw_sql(if is_applied { "COMMIT" } else { "ROLLBACK" })).await?;
            if is_applied {
                return Ok(());
            }
        }
        Err(sqlx::Error::Protocol(format!("other programs keep inserting the same jobs into the queue {}", self.queue)))
    }
}

#[async_trait]
impl JobStore for PostgresJobs {
    async fn update(&self, queue: &QueueId, read: &QueueRead, decide: &mut Decide<'_>) -> Result<(), StoreError> {
        let names = self.names().await?;
        let mut update = Update { queue, read, decide, names, has_written: false, had_conflict: false };
        let mut checkout = self.connections.acquire().await?;
        let result = within(UPDATE_TIMEOUT, update.run(&mut checkout.connection, self.locks_first(read))).await;
        if update.had_conflict {
            self.locked_updates_left.store(LOCKED_AFTER_CONFLICT, Ordering::Relaxed);
        }
        checkout.finish(result, update.has_written)
    }

    async fn list(&self, queue: &QueueId, listing: &Listing) -> Result<Vec<JobRecord>, StoreError> {
        let mut checkout = self.connections.acquire().await?;
        let jobs = within(SCAN_TIMEOUT, queries::list(&mut checkout.connection, queue, listing)).await;
        checkout.finish(jobs, false)
    }

    async fn counts(&self, queue: &QueueId) -> Result<QueueCounts, StoreError> {
        let mut checkout = self.connections.acquire().await?;
        let counts = within(SCAN_TIMEOUT, queries::counts(&mut checkout.connection, queue)).await;
        checkout.finish(counts, false)
    }

    async fn queues(&self) -> Result<Vec<QueueId>, StoreError> {
        let mut checkout = self.connections.acquire().await?;
        let queues = within(UPDATE_TIMEOUT, queries::queues(&mut checkout.connection)).await;
        checkout.finish(queues, false)
    }

    async fn trim(&self, queue: &QueueId, expiry: &Expiry) -> Result<(), StoreError> {
        loop {
            let mut checkout = self.connections.acquire().await?;
            let deleted = within(SCAN_TIMEOUT, queries::trim(&mut checkout.connection, queue, expiry)).await;
            if checkout.finish(deleted, true)? < MAX_DELETED_PER_STEP {
                return Ok(());
            }
        }
    }

    async fn remove(&self, queue: &QueueId) -> Result<(), StoreError> {
        loop {
            let mut checkout = self.connections.acquire().await?;
            let deleted = within(SCAN_TIMEOUT, queries::remove_jobs(&mut checkout.connection, queue)).await;
            if checkout.finish(deleted, true)? < MAX_DELETED_PER_STEP {
                return Ok(());
            }
        }
    }

    async fn notices(&self) -> Result<Box<dyn JobNotices>, StoreError> {
        let Names { channel, writer } = self.names().await?;
        let connect = Listener::connect(self.connections.options.clone(), channel.clone(), writer.clone());
        Ok(Box::new(self.connections.on_own_thread(connect).await?))
    }

    async fn export(&self) -> Result<Vec<Object>, StoreError> {
        let mut checkout = self.connections.acquire().await?;
        let objects = within(EXPORT_TIMEOUT, queries::export(&mut checkout.connection)).await;
        checkout.finish(objects, false)
    }

    fn is_in_memory(&self) -> bool {
        false
    }
}
