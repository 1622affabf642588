//! Database stores. A database contains only a log with one row per change. Reads and watches use
//! the in-memory store, which is updated with durable changes. A database therefore only needs to
//! append and to compact.
//!
//! A single task writes. It applies all pending transactions to a copy of the state, stores their
//! changes in one database transaction, and only then publishes the new state and responds.

mod import;
mod load;
mod log;
mod migration;
#[cfg(feature = "postgres")]
mod notifications;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "sqlite")]
mod sqlite;
mod writer;

use self::log::Log;
use self::migration::{Target, WriteNote};
#[cfg(feature = "postgres")]
pub(crate) use self::postgres::CREATE_SCHEMA;
#[cfg(feature = "postgres")]
pub use self::postgres::{DatabaseGroup, InsertTarget, InsertedJob, PostgresJobs, insert_jobs};
use self::writer::{Writer, WriterMetrics, WriterRequest, WriterState};
use crate::keys::{KeyError, KeyRing};
use crate::lines::JournalError;
use crate::memory::{InitialState, MemoryStore};
use crate::migration_error::MigrationBackupError;
use async_trait::async_trait;
use std::io;
#[cfg(feature = "sqlite")]
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use steersman_domain::ports::{
    Committed, Family, Head, ListPage, ListQuery, Meter, Page, Rejected, Scope, Store, StoreError, Txn, Value,
    WatchStream,
};
use steersman_domain::{Key, Revision, Stored, Time};
use tokio::sync::{mpsc, oneshot};

/// Maximum queued commits, and maximum batch size. Later callers wait for space in the queue. With
/// this limit, even a slow disk commits a batch within a second.
const MAX_QUEUED: usize = 1024;

/// Errors that make a database unusable as a store. It stays unchanged.
#[derive(Debug, thiserror::Error)]
pub enum SqlError {
    /// Another server uses the store.
    #[error("the store {place} is in use by another server: stop it, or choose another store with --store")]
    InUse {
        /// Location of the store.
        place: String,
    },
    /// The store cannot be read or written.
    #[error("opening the store {place} failed: {what}")]
    Unavailable {
        /// Location of the store.
        place: String,
        /// Error of the system or the database.
        what: String,
    },
    /// The location contains other data.
    #[error("{place} is not a Steersman store: {what}; choose another one with --store")]
    Foreign {
        /// Requested location.
        place: String,
        /// Description of the existing data.
        what: String,
    },
    /// The store was written by a newer version.
    #[error(
        "the store {place} has format {found}, but this version supports at most {known}: use the version that wrote \
            it, or a newer one"
    )]
    Newer {
        /// Location of the store.
        place: String,
        /// Format of the store.
        found: i64,
        /// Newest supported format.
        known: i64,
    },
    /// The content is inconsistent.
    #[error(
        "the store {place} is damaged: {what}; restore a copy, or move the damaged store aside to start with an empty one"
    )]
    Damaged {
        /// Location of the store.
        place: String,
        /// Description of the damage.
        what: String,
    },
    /// The store must be empty for its initial content, but it has objects.
    #[error("the store {place} already contains objects: move it away, or choose another one")]
    Occupied {
        /// Location of the store.
        place: String,
    },
    /// The note about the new location cannot be written.
    #[error("failed to write the file that points from the old store to the new one ({0}): nothing was moved")]
    Note(io::Error),
    /// The journal with the initial content is unusable.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The keys for its Secrets are missing or unusable.
    #[error(transparent)]
    Keys(#[from] KeyError),
}

impl From<MigrationBackupError> for SqlError {
    fn from(error: MigrationBackupError) -> Self {
        Self::Unavailable { place: "for its migration".into(), what: error.to_string() }
    }
}

/// A store in a database. Clones share it. The database is closed when the last clone is dropped,
/// or any is closed.
#[derive(Clone, Debug)]
pub struct SqlStore {
    /// In-memory copy of the durable state.
    view: MemoryStore,
    requests: mpsc::Sender<WriterRequest>,
    metrics: Arc<WriterMetrics>,
    keys: KeyRing,
    /// True if other servers also write to the database.
    shared: bool,
}

fn closed<T>(_: T) -> StoreError {
    StoreError::Unavailable("the store is closed".into())
}

impl SqlStore {
    /// Opens the store in an SQLite file, and creates the file if it does not exist. The file is
    /// locked for other processes until the store is closed.
    ///
    /// Commits return once they are synced to disk. While the disk is full, writes are rejected. If
    /// the disk fails, all writes are rejected until a restart, which recovers all acknowledged
    /// data. Secrets are encrypted with the keys in the same directory ([`KeyRing::beside`]).
    /// Secrets that an older version stored in plain text are encrypted now.
    ///
    /// # Errors
    /// If another process uses the file, or the file cannot be written, is damaged, contains other
    /// data, or needs other keys. It then stays unchanged.
    #[cfg(feature = "sqlite")]
    pub async fn sqlite(path: &Path) -> Result<Self, SqlError> {
        Self::sqlite_with(path, KeyRing::beside(path)?).await
    }

    /// Like [`SqlStore::sqlite`], with these keys.
    ///
    /// # Errors
    /// As [`SqlStore::sqlite`].
    #[cfg(feature = "sqlite")]
    pub async fn sqlite_with(path: &Path, keys: KeyRing) -> Result<Self, SqlError> {
        let (log, loaded) = sqlite::open(path, keys).await?;
        Ok(Self::start(log, loaded))
    }

    /// Like [`SqlStore::sqlite_with`], but imports a journal into an empty file, if the journal
    /// exists: the same objects at the same revisions. The result is verified. The journal is then
    /// renamed to `….before-sqlite`.
    ///
    /// # Errors
    /// As [`SqlStore::sqlite_with`], and if the journal is damaged or cannot be read. Both files
    /// then stay unchanged.
    #[cfg(feature = "sqlite")]
    pub async fn sqlite_after(path: &Path, journal: &Path, keys: KeyRing) -> Result<Self, SqlError> {
        let (log, loaded) = sqlite::open_and_import(path, journal, keys).await?;
        Ok(Self::start(log, loaded))
    }

    /// Like [`SqlStore::sqlite_with`], but creates the store with this initial content and verifies
    /// the result.
    ///
    /// # Errors
    /// As [`SqlStore::sqlite_with`], and if the file already contains objects.
    #[cfg(feature = "sqlite")]
    pub async fn sqlite_from(path: &Path, keys: KeyRing, initial: &InitialState) -> Result<Self, SqlError> {
        let (mut log, loaded) = sqlite::open(path, keys).await?;
        let loaded = import::import_state(&mut log, &loaded, &initial.0).await?;
        Ok(Self::start(log, loaded))
    }

    /// Like [`SqlStore::postgres`], but creates the store with this initial content and verifies
    /// the result.
    ///
    /// # Errors
    /// As [`SqlStore::postgres`], and if the schema already contains objects.
    #[cfg(feature = "postgres")]
    pub async fn postgres_from(url: &str, keys: KeyRing, initial: &InitialState) -> Result<Self, SqlError> {
        let (mut log, loaded, channel) = postgres::open(url, keys, false).await?;
        let loaded = import::import_state(&mut log, &loaded, &initial.0).await?;
        let store = Self::start(log, loaded);
        tokio::spawn(notifications::listen(channel, store.view.clone(), store.requests.downgrade()));
        Ok(store)
    }

    /// Replaces the content of a PostgreSQL database in one transaction. If the database had tables, they are moved to a
    /// new schema, and its name is returned. The name includes `now`.
    ///
    /// # Errors
    /// Fails if a server has used the database within the last 15 seconds, or if a write fails. The database stays
    /// unchanged.
    #[cfg(feature = "postgres")]
    pub async fn replace_postgres(
        url: &str,
        keys: KeyRing,
        initial: &InitialState,
        now: Time,
    ) -> Result<Option<String>, SqlError> {
        postgres::replace(url, keys, initial, now).await
    }

    /// Returns the schemas that [`SqlStore::replace_postgres`] has created for old tables, sorted by name.
    ///
    /// # Errors
    /// Fails if the database is unreachable.
    #[cfg(feature = "postgres")]
    pub async fn old_postgres_schemas(url: &str) -> Result<Vec<String>, SqlError> {
        postgres::old_schemas(url).await
    }

    /// Checks that no process uses a SQLite file, whatever its content.
    ///
    /// # Errors
    /// When a process uses it.
    #[cfg(feature = "sqlite")]
    pub async fn sqlite_is_free(path: &Path) -> Result<(), SqlError> {
        sqlite::is_free(path).await
    }

    /// Returns the content of this store, including its history, as the initial content of another
    /// one.
    pub fn beginning(&self) -> InitialState {
        self.view.initial_state()
    }

    /// Opens the store in a PostgreSQL database, as `postgres://USER:PASSWORD@HOST:PORT/DATABASE`,
    /// and creates its tables in the current schema. Several processes can use it. Each sees the
    /// writes of the others as soon as the database sends a notification, and at the latest after
    /// [`Store::fresh`].
    ///
    /// While the database is unreachable, writes are rejected and reads return the last known
    /// state. The outcome of unacknowledged writes is determined afterwards. Secrets are encrypted
    /// with these keys, which must not be stored in the database. All servers need the same keys.
    ///
    /// # Errors
    /// If the database is unreachable, or the tables are damaged, locked by an older version,
    /// written by a newer version, or need other keys.
    #[cfg(feature = "postgres")]
    pub async fn postgres(url: &str, keys: KeyRing) -> Result<Self, SqlError> {
        let (log, loaded, channel) = postgres::open(url, keys, false).await?;
        let store = Self::start(log, loaded);
        tokio::spawn(notifications::listen(channel, store.view.clone(), store.requests.downgrade()));
        Ok(store)
    }

    fn start<L: Log>(log: L, loaded: load::LoadedState) -> Self {
        let (requests, receiver) = mpsc::channel(MAX_QUEUED);
        let keys = loaded.keys().clone();
        let view = MemoryStore::with_state(loaded.state);
        let metrics = Arc::<WriterMetrics>::default();
        let state = WriterState::new(view.clone(), receiver, metrics.clone());
        tokio::spawn(Writer::new(log, state).with_superseded(loaded.superseded).run());
        SqlStore { view, requests, metrics, keys, shared: L::SHARED }
    }

    /// Closes the database after all pending requests. Later writes are rejected, but reads still
    /// work.
    pub async fn close(&self) {
        let _ignored = self.call(WriterRequest::Close).await;
    }

    /// Rotates the key that encrypts Secrets, and re-encrypts existing ones, including past
    /// versions. Older keys stay in the ring, since backups may need them. Other servers that share
    /// the database must already have the new key ([`KeyRing::next`], [`KeyRing::learn`]); they
    /// then use it too.
    ///
    /// # Errors
    /// If the keys or the database cannot be written. A retry or the next start completes the
    /// rotation.
    pub async fn rotate_keys(&self) -> Result<(), StoreError> {
        self.call(|reply| WriterRequest::RotateKey { reply }).await?
    }

    /// Migrates the store to an empty SQLite file while it is in use. Writes wait until the file
    /// has all data. `note` must record the new location beside the old database, which must not be
    /// used again.
    ///
    /// # Errors
    /// If the file contains objects or cannot be written, or `note` fails. The old store then stays
    /// in use.
    #[cfg(feature = "sqlite")]
    pub async fn move_to_sqlite(
        &self,
        path: &Path,
        note: impl FnOnce() -> io::Result<()> + Send + 'static,
    ) -> Result<(), SqlError> {
        self.move_to(Target::Sqlite(path.to_owned()), Box::new(note)).await
    }

    /// Like [`SqlStore::move_to_sqlite`], to a PostgreSQL schema. Other servers cannot use the
    /// schema until this one restarts with it.
    ///
    /// # Errors
    /// As [`SqlStore::move_to_sqlite`].
    #[cfg(feature = "postgres")]
    pub async fn move_to_postgres(
        &self,
        url: &str,
        note: impl FnOnce() -> io::Result<()> + Send + 'static,
    ) -> Result<(), SqlError> {
        self.move_to(Target::Postgres(url.to_owned()), Box::new(note)).await
    }

    async fn move_to(&self, to: Target, note: WriteNote) -> Result<(), SqlError> {
        let keys = self.keys.clone();
        let moved = self.call(|reply| WriterRequest::Migrate { to, keys, note, reply }).await;
        moved.map_err(|error| SqlError::Unavailable { place: "to migrate from".into(), what: error.to_string() })?
    }

    /// Sends a request to the writer and waits for its response.
    async fn call<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> WriterRequest) -> Result<T, StoreError> {
        let (reply, response) = oneshot::channel();
        self.requests.send(request(reply)).await.map_err(closed)?;
        response.await.map_err(closed)
    }
}

#[async_trait]
impl Store for SqlStore {
    async fn commit(&self, mut txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        let started = Instant::now();
        self.view.prepare(&mut txns);
        let results = self.call(|reply| WriterRequest::Commit { txns, reply }).await??;
        self.view.record_commit(&results, started.elapsed());
        Ok(results)
    }

    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError> {
        self.view.get(key, at).await
    }

    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError> {
        self.view.list(query).await
    }

    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError> {
        self.view.watch(scope, after).await
    }

    async fn fresh(&self) -> Result<bool, StoreError> {
        if self.shared {
            self.call(WriterRequest::CatchUp).await??;
        }
        Ok(self.shared)
    }

    async fn head(&self) -> Result<Head, StoreError> {
        self.view.head().await
    }

    async fn compact(&self, before: Revision) -> Result<Revision, StoreError> {
        self.call(|reply| WriterRequest::Compact { before, reply }).await?
    }

    async fn revision_at(&self, time: Time) -> Result<Revision, StoreError> {
        self.view.revision_at(time).await
    }

    async fn time_of(&self, revision: Revision) -> Result<Time, StoreError> {
        self.view.time_of(revision).await
    }

    async fn set_term(&self, term: u64) -> Result<(), StoreError> {
        self.call(|reply| WriterRequest::SetTerm { term, reply }).await?
    }
}

impl Meter for SqlStore {
    fn read(&self, page: &mut dyn Page) {
        const GROUPS: Family<'_> =
            Family::counter("steersman_store_groups", "Number of commit batches that the database made durable.");
        self.view.read(page);
        page.family(&GROUPS, &mut |series| series.put(&[], Value::Count(self.metrics.batches.get())));
    }
}

#[cfg(all(test, feature = "sqlite"))]
mod encryption_tests;
#[cfg(all(test, feature = "sqlite"))]
mod tests;
