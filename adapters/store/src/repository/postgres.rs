//! Repositories in a table of their own, so that they can share a database with anything else.

mod locks;

use super::{LocalLocks, check_revision, stamped};
use crate::sql::CREATE_SCHEMA;
use locks::{Ownership, State};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sqlx::postgres::{PgArguments, PgPoolOptions, PgRow};
use sqlx::{Executor as _, PgPool, Postgres, Row as _};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use steersman_domain::ports::{RepositoryError, RepositoryLock, SpawnHandle, Task};
use steersman_domain::{Key, Resource, Revision, Str};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Time to wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The lock orders programs that start at once. The collation gives the order of keys.
const SCHEMA: &str = r#"SELECT pg_advisory_xact_lock(hashtext('steersman_repository'));
    CREATE SEQUENCE IF NOT EXISTS steersman_repository_revision;
    CREATE TABLE IF NOT EXISTS steersman_repository (kind text, namespace text COLLATE "C", name text COLLATE "C",
        revision bigint NOT NULL, object text NOT NULL, PRIMARY KEY (kind, namespace, name));
    CREATE TABLE IF NOT EXISTS steersman_repository_owner (is_only boolean PRIMARY KEY, number bigint NOT NULL)"#;
/// Looks only in the first schema of the search path, which is where the tables would be created.
const HAS_TABLES: &str = "SELECT count(*) = 3 FROM pg_class WHERE relnamespace = \
    (SELECT oid FROM pg_namespace WHERE nspname = current_schema()) \
    AND relname IN ('steersman_repository', 'steersman_repository_revision', 'steersman_repository_owner')";
const GET: &str = "SELECT object FROM steersman_repository WHERE kind = $1 AND namespace = $2 AND name = $3";
const LIST: &str = "SELECT object FROM steersman_repository WHERE kind = $1 AND ($2::text IS NULL OR namespace = $2) ORDER BY namespace, name";
// The last parameter of a write is the number of the cluster that has the repository, if one has it in this program.
const INSERT: &str = "INSERT INTO steersman_repository SELECT $1, $2, $3, $4, $5 WHERE $6 = 0 \
    AND ($7::bigint IS NULL OR EXISTS (SELECT FROM steersman_repository_owner WHERE number = $7 FOR SHARE)) \
    ON CONFLICT DO NOTHING";
const UPDATE: &str = "UPDATE steersman_repository SET revision = $4, object = $5 \
    WHERE kind = $1 AND namespace = $2 AND name = $3 AND revision = $6 \
    AND ($7::bigint IS NULL OR EXISTS (SELECT FROM steersman_repository_owner WHERE number = $7 FOR SHARE))";
const DELETE: &str = "DELETE FROM steersman_repository WHERE kind = $1 AND namespace = $2 AND name = $3 \
    AND ($4::bigint IS NULL OR EXISTS (SELECT FROM steersman_repository_owner WHERE number = $4 FOR SHARE))";

type Statement = sqlx::query::Query<'static, Postgres, PgArguments>;
type PendingQuery<T> = Pin<Box<dyn Future<Output = Result<T, sqlx::Error>> + Send>>;

/// Pods and nodes in the table `steersman_repository` of a PostgreSQL database. Several programs can
/// use it at once, and clones share their connections.
///
/// The connections have a thread of their own. They therefore work from any runtime, also while the one
/// that made them is blocked in a synchronous call.
#[derive(Clone)]
pub struct PostgresRepository(Shared);

/// The state that the clones of a repository share.
#[derive(Clone)]
struct Shared {
    pool: PgPool,
    thread: Arc<IoThread>,
    /// Keeps callers that wait for a lock from using up the connections that its holder needs.
    locks: Arc<LocalLocks>,
    /// Alive while a cluster of this program has the lock.
    ownership: Arc<Mutex<Weak<Arc<Ownership>>>>,
}

/// A runtime on a thread that ends when this value is dropped.
struct IoThread {
    runtime: Handle,
    _stop: oneshot::Sender<()>,
}

impl IoThread {
    async fn start() -> Result<Self, RepositoryError> {
        let (stop, stopped) = oneshot::channel();
        let (started, handle) = oneshot::channel();
        let body = move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                let _ignored = started.send(Ok(runtime.handle().clone()));
                let _dropped = runtime.block_on(stopped);
            }
            Err(error) => drop(started.send(Err(error))),
        };
        std::thread::Builder::new().name("repository".into()).spawn(body).map_err(unavailable)?;
        let runtime = handle.await.map_err(unavailable)?.map_err(unavailable)?;
        Ok(IoThread { runtime, _stop: stop })
    }

    /// Runs a query on the thread. Dropping the future cancels the query.
    async fn run<T: Send + 'static>(&self, query: PendingQuery<T>) -> Result<T, RepositoryError> {
        let (reply, result) = oneshot::channel();
        let _task = self.spawn(Box::pin(async move { drop(reply.send(query.await)) }));
        result.await.map_err(unavailable)?.map_err(query_error)
    }

    fn spawn(&self, task: Task) -> SpawnHandle {
        let task = self.runtime.spawn(task);
        SpawnHandle::new(move || task.abort())
    }
}

impl std::fmt::Debug for PostgresRepository {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PostgresRepository").finish_non_exhaustive()
    }
}

fn unavailable(error: impl std::fmt::Display) -> RepositoryError {
    RepositoryError::Unavailable(error.to_string())
}

fn query_error(error: sqlx::Error) -> RepositoryError {
    match error {
        // The pool retries a refused connection, and does not keep the cause.
        sqlx::Error::PoolTimedOut => unavailable(format_args!(
            "failed to connect to PostgreSQL within {CONNECT_TIMEOUT:?}: check that it is running at the host and \
             port in the URL"
        )),
        sqlx::Error::Database(error) => unavailable(format_args!("PostgreSQL: {}", error.message())),
        error => unavailable(error),
    }
}

fn decode<T: DeserializeOwned>(row: &PgRow) -> Result<Arc<T>, RepositoryError> {
    let json: &str = row.try_get(0).map_err(unavailable)?;
    serde_json::from_slice(json.as_bytes())
        .map(Arc::new)
        .map_err(|error| unavailable(format!("a stored object is damaged: {error}")))
}

impl PostgresRepository {
    /// Connects to `postgres://USER:PASSWORD@HOST:PORT/DATABASE`, and creates the schema and tables if they are missing.
    ///
    /// # Errors
    /// Fails if the database is unreachable, or if the tables are missing and the user is not allowed to create them.
    pub async fn connect(url: &str) -> Result<Self, RepositoryError> {
        let thread = Arc::new(IoThread::start().await?);
        let url = url.to_owned();
        let connect: PendingQuery<PgPool> = Box::pin(async move {
            let pool = PgPoolOptions::new().acquire_timeout(CONNECT_TIMEOUT).connect(&url).await?;
            // PostgreSQL requires the privilege to create a table even for `IF NOT EXISTS`.
            if !sqlx::query_scalar::<_, bool>(HAS_TABLES).fetch_one(&pool).await? {
                pool.execute(sqlx::raw_sql(CREATE_SCHEMA)).await?;
                pool.execute(sqlx::raw_sql(SCHEMA)).await?;
            }
            Ok(pool)
        });
        let pool = thread.run(connect).await?;
        Ok(PostgresRepository(Shared { pool, thread, locks: Arc::default(), ownership: Arc::default() }))
    }

    fn fetch(&self, query: Statement) -> impl Future<Output = Result<Vec<PgRow>, RepositoryError>> + Send {
        let pool = self.0.pool.clone();
        self.0.thread.run(Box::pin(async move { pool.fetch_all(query).await }))
    }

    /// Runs a write, unless the cluster of this program lacks its lock. Returns the number of changed rows.
    async fn execute(&self, write: Statement) -> Result<u64, RepositoryError> {
        let pool = self.0.pool.clone();
        let ownership = self.0.ownership.lock().upgrade().map(Arc::unwrap_or_clone);
        ensure_held(ownership.as_deref())?;
        let write = write.bind(ownership.as_ref().map(|ownership| ownership.number));
        let checked = ownership.clone();
        let query = async move {
            let rows = pool.execute(write).await?.rows_affected();
            if let (0, Some(ownership)) = (rows, checked) {
                ownership.check(&pool).await?;
            }
            Ok(rows)
        };
        match self.0.thread.run(Box::pin(query)).await? {
            0 => ensure_held(ownership.as_deref()).and(Ok(0)),
            rows => Ok(rows),
        }
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, key: Key) -> Result<Option<Arc<T>>, RepositoryError> {
        let query = sqlx::query(GET).bind(key.kind.info().kind).bind(&*key.namespace).bind(&*key.name);
        self.fetch(query).await?.first().map(decode).transpose()
    }

    pub(super) async fn all<T: Resource + DeserializeOwned>(
        &self,
        namespace: Option<Str>,
    ) -> Result<Vec<Arc<T>>, RepositoryError> {
        let query = sqlx::query(LIST).bind(T::KIND.info().kind).bind(namespace.as_deref());
        self.fetch(query).await?.iter().map(decode).collect()
    }

    pub(super) async fn put<T: Resource + Serialize + DeserializeOwned>(
        &self,
        object: T,
    ) -> Result<Arc<T>, RepositoryError> {
        let key = object.key();
        let expected = object.meta().resource_version;
        let rows = self.fetch(sqlx::query("SELECT nextval('steersman_repository_revision')")).await?;
        let row = rows.first().ok_or_else(|| unavailable("the database did not return a revision"))?;
        let revision: i64 = row.try_get(0).map_err(unavailable)?;
        let object = stamped(object, revision.unsigned_abs());
        let write = sqlx::query(if expected == Revision(0) { INSERT } else { UPDATE });
        let write = write.bind(key.kind.info().kind).bind(&*key.namespace).bind(&*key.name).bind(revision);
        let write = write.bind(serde_json::to_string(&object).map_err(unavailable)?).bind(expected.0.cast_signed());
        if self.execute(write).await? == 1 {
            return Ok(object);
        }
        let found = self.get::<T>(key.clone()).await?.map(|found| found.meta().resource_version);
        // It passes only if the object that had the name is gone by now.
        check_revision(&key, expected, found).and(Err(RepositoryError::AlreadyExists(key.to_string())))
    }

    pub(super) async fn delete(&self, key: Key) -> Result<(), RepositoryError> {
        let delete = sqlx::query(DELETE).bind(key.kind.info().kind).bind(&*key.namespace).bind(&*key.name);
        match self.execute(delete).await? {
            0 => Err(RepositoryError::NotFound(key.to_string())),
            _ => Ok(()),
        }
    }

    /// Takes a lock, and keeps it until the guard is dropped.
    pub(super) async fn hold(&self, lock: RepositoryLock) -> Result<Box<dyn Send + Sync>, RepositoryError> {
        let local = self.0.locks.acquire(lock).await;
        let pool = self.0.pool.clone();
        let take = async move {
            let holder = locks::take(&pool, lock).await?;
            let ownership = if lock == RepositoryLock::Cluster { Some(Ownership::begin(&pool).await?) } else { None };
            Ok::<_, sqlx::Error>((holder, ownership.map(Arc::new), pool))
        };
        let (reply, locked) = oneshot::channel();
        let task = self.0.thread.spawn(Box::pin(async move {
            match take.await {
                Ok((holder, ownership, pool)) => {
                    let _ignored = reply.send(Ok(ownership.clone()));
                    match ownership {
                        Some(ownership) => ownership.keep(&pool, holder).await,
                        None => std::future::pending().await,
                    }
                }
                Err(error) => drop(reply.send(Err(error))),
            }
        }));
        let locked = locked.await.map_err(unavailable)?;
        let ownership =
            locked.map_err(|error| unavailable(format!("waiting for the repository lock {lock:?}: {error}")))?;
        // The task ends a moment after the guard, so the guard has a reference of its own.
        let ownership = ownership.map(Arc::new);
        if let Some(ownership) = &ownership {
            *self.0.ownership.lock() = Arc::downgrade(ownership);
        }
        Ok(Box::new((task, ownership, local)))
    }

    pub(super) fn has_lost(&self, lock: RepositoryLock) -> bool {
        let ownership = self.0.ownership.lock().upgrade();
        lock == RepositoryLock::Cluster && ownership.is_some_and(|ownership| ownership.state() == State::Lost)
    }
}

fn ensure_held(ownership: Option<&Ownership>) -> Result<(), RepositoryError> {
    match ownership.map(Ownership::state) {
        None | Some(State::Held) => Ok(()),
        Some(State::Interrupted) => {
            Err(unavailable("the database dropped this cluster's lock; the cluster is reacquiring it"))
        }
        Some(State::Lost) => Err(unavailable("another cluster has taken over the repository")),
    }
}
