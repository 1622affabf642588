//! Repositories in a table of their own, so that they can share a database with anything else.

use super::{LocalLocks, check_revision, stamped};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sqlx::postgres::{PgArguments, PgPoolOptions, PgRow};
use sqlx::{AssertSqlSafe, Executor as _, PgPool, Postgres, Row as _, Transaction};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{RepositoryError, RepositoryLock, SpawnHandle, Task};
use steersman_domain::{Key, Resource, Revision, Str};
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Time to wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to wait for a lock, so that a program which hangs while it holds one makes others fail instead of hang.
const LOCK_TIMEOUT_SECONDS: u32 = 30;

/// The lock orders programs that start at once. The collation gives the order of keys.
const SCHEMA: &str = r#"SELECT pg_advisory_xact_lock(hashtext('steersman_repository'));
    CREATE SEQUENCE IF NOT EXISTS steersman_repository_revision;
    CREATE TABLE IF NOT EXISTS steersman_repository (kind text, namespace text COLLATE "C", name text COLLATE "C",
        revision bigint NOT NULL, object text NOT NULL, PRIMARY KEY (kind, namespace, name))"#;
const GET: &str = "SELECT object FROM steersman_repository WHERE kind = $1 AND namespace = $2 AND name = $3";
const LIST: &str = "SELECT object FROM steersman_repository WHERE kind = $1 AND ($2::text IS NULL OR namespace = $2) ORDER BY namespace, name";
const INSERT: &str = "INSERT INTO steersman_repository SELECT $1, $2, $3, $4, $5 WHERE $6 = 0 ON CONFLICT DO NOTHING";
const UPDATE: &str = "UPDATE steersman_repository SET revision = $4, object = $5 \
    WHERE kind = $1 AND namespace = $2 AND name = $3 AND revision = $6";
const DELETE: &str = "DELETE FROM steersman_repository WHERE kind = $1 AND namespace = $2 AND name = $3";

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
        result.await.map_err(unavailable)?.map_err(unavailable)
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

fn decode<T: DeserializeOwned>(row: &PgRow) -> Result<Arc<T>, RepositoryError> {
    let json: &str = row.try_get(0).map_err(unavailable)?;
    serde_json::from_slice(json.as_bytes())
        .map(Arc::new)
        .map_err(|error| unavailable(format!("a stored object is damaged: {error}")))
}

impl PostgresRepository {
    /// Connects to `postgres://USER:PASSWORD@HOST:PORT/DATABASE`, and creates the table if it is missing.
    ///
    /// # Errors
    /// When the database is unreachable, or the user may not create the table.
    pub async fn connect(url: &str) -> Result<Self, RepositoryError> {
        let thread = Arc::new(IoThread::start().await?);
        let url = url.to_owned();
        let connect: PendingQuery<PgPool> = Box::pin(async move {
            let pool = PgPoolOptions::new().acquire_timeout(CONNECT_TIMEOUT).connect(&url).await?;
            pool.execute(sqlx::raw_sql(SCHEMA)).await?;
            Ok(pool)
        });
        Ok(PostgresRepository(Shared { pool: thread.run(connect).await?, thread, locks: Arc::default() }))
    }

    fn fetch(&self, query: Statement) -> impl Future<Output = Result<Vec<PgRow>, RepositoryError>> + Send {
        let pool = self.0.pool.clone();
        self.0.thread.run(Box::pin(async move { pool.fetch_all(query).await }))
    }

    /// Returns the number of changed rows.
    fn execute(&self, query: Statement) -> impl Future<Output = Result<u64, RepositoryError>> + Send {
        let pool = self.0.pool.clone();
        self.0.thread.run(Box::pin(async move { pool.execute(query).await.map(|done| done.rows_affected()) }))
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
        let row = rows.first().ok_or_else(|| unavailable("the database has returned no revision"))?;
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

    /// Takes an advisory lock in a transaction that stays open until the guard is dropped. The database
    /// releases the lock of a program that has crashed.
    pub(super) async fn hold(&self, lock: RepositoryLock) -> Result<Box<dyn Send + Sync>, RepositoryError> {
        let local = self.0.locks.acquire(lock).await;
        let pool = self.0.pool.clone();
        let (reply, locked) = oneshot::channel();
        let holder = self.0.thread.spawn(Box::pin(async move {
            match begin_with_lock(&pool, lock).await {
                Ok(_transaction) => {
                    let _ignored = reply.send(Ok(()));
                    std::future::pending::<()>().await;
                }
                Err(error) => drop(reply.send(Err(error))),
            }
        }));
        let locked = locked.await.map_err(unavailable)?;
        locked.map_err(|error| unavailable(format!("waiting for the lock {lock:?} of the repository: {error}")))?;
        Ok(Box::new((holder, local)))
    }
}

async fn begin_with_lock(pool: &PgPool, lock: RepositoryLock) -> Result<Transaction<'static, Postgres>, sqlx::Error> {
    let mut transaction = pool.begin().await?;
    // Not a prepared statement, whose snapshot would keep the database from removing dead rows.
    let statements = AssertSqlSafe(format!(
        "SET LOCAL lock_timeout = '{LOCK_TIMEOUT_SECONDS} s'; SET LOCAL idle_in_transaction_session_timeout = 0; \
        SELECT pg_advisory_xact_lock('steersman_repository'::regclass::oid::integer, hashtext('{lock:?}'))"
    ));
    transaction.execute(sqlx::raw_sql(statements)).await?;
    Ok(transaction)
}
