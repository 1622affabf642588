//! The job store's connections, and the thread that drives them.
//!
//! sqlx's own pool pings a connection each time that it is returned, which would add half again to a turn's round trips.

use super::super::session::{self, Location, code, database_message, timeout_error};
use parking_lot::Mutex;
use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::{Connection as _, Executor as _};
use std::time::Duration;
use steersman_domain::ports::StoreError;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};
use tokio::time::Instant;

/// The most connections of one host, not counting its listener. They are opened as they are needed.
const MAX_CONNECTIONS: usize = 8;

/// How long a connection may take. A runner has 8 seconds to renew its lease, so it gets another try.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

/// A connection that has been idle for longer is pinged before use, because the database may have restarted.
const TRUSTED_IDLE_TIME: Duration = Duration::from_secs(1);

/// The queue's size changes by orders of magnitude within seconds, so its statistics are usually wrong. These settings
/// keep every statement on its index, and skip planning it again. The timeouts stop a frozen host, or another program's
/// open transaction, from holding up a queue for as long as a lease lasts.
const SETTINGS: &str = "SET steersman.is_host = on; SET plan_cache_mode = force_generic_plan; SET enable_seqscan = off; \
    SET enable_bitmapscan = off; SET enable_hashjoin = off; SET enable_mergejoin = off; SET jit = off; \
    SET max_parallel_workers_per_gather = 0; SET default_transaction_isolation = 'read committed'; \
    SET lock_timeout = '2s'; SET idle_in_transaction_session_timeout = '1500ms';";

/// The format of the tables, as stored in a comment.
const FORMAT: &str = "format 1";

/// Creates the tables unless they exist.
async fn prepare_tables(connection: &mut PgConnection) -> Result<(), sqlx::Error> {
    const STORED_FORMAT: &str = "SELECT obj_description(oid, 'pg_class') FROM pg_class \
        WHERE relname = 'steersman_job_queue' AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = current_schema())";
    let mut format: Option<Option<String>> = sqlx::query_scalar(STORED_FORMAT).fetch_optional(&mut *connection).await?;
    if format.is_none() {
        let mut transaction = connection.begin().await?;
        transaction
            .execute(sqlx::raw_sql("SELECT pg_advisory_xact_lock(1400137075, hashtext(current_schema()))"))
            .await?;
        format = sqlx::query_scalar(STORED_FORMAT).fetch_optional(&mut *transaction).await?;
        if format.is_none() {
            transaction.execute(sqlx::raw_sql(include_str!("schema.sql"))).await?;
        }
        transaction.commit().await?;
    }
    // A dump can be made without comments.
    match format.flatten().filter(|format| format.starts_with("format ") && format != FORMAT) {
        Some(format) => {
            Err(sqlx::Error::Protocol(format!("its job tables have {format}, which needs a newer version")))
        }
        None => Ok(()),
    }
}

async fn connect(options: PgConnectOptions) -> Result<PgConnection, sqlx::Error> {
    let (mut connection, _) = session::connect(options, format!("{} {SETTINGS}", session::SETTINGS)).await?;
    prepare_tables(&mut connection).await?;
    Ok(connection)
}

pub(super) struct Connections {
    pub(super) options: PgConnectOptions,
    location: Location,
    /// The runtime of a thread of its own. It drives every connection, so they work while the host program's threads are
    /// blocked.
    pub(super) runtime: Handle,
    /// The thread ends when this is dropped.
    running: Mutex<Option<oneshot::Sender<()>>>,
    idle: Mutex<Vec<(PgConnection, Instant)>>,
    permits: Semaphore,
}

impl Connections {
    pub(super) fn new(options: PgConnectOptions, location: Location) -> std::io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (running, closed) = oneshot::channel();
        std::thread::Builder::new().name("steersman-jobs".into()).spawn(move || drop(runtime.block_on(closed)))?;
        Ok(Connections {
            options,
            location,
            runtime: handle,
            running: Mutex::new(Some(running)),
            idle: Mutex::default(),
            permits: Semaphore::new(MAX_CONNECTIONS),
        })
    }

    pub(super) fn close(&self) {
        self.permits.close();
        self.idle.lock().clear();
        self.running.lock().take();
    }

    pub(super) fn unreachable(&self, error: &sqlx::Error) -> StoreError {
        StoreError::Unavailable(format!("the job store {} failed: {}", self.location.0, database_message(error)))
    }

    /// Runs a future on the connections' thread.
    pub(super) async fn on_own_thread<T: Send + 'static>(
        &self,
        open: impl Future<Output = Result<T, sqlx::Error>> + Send + 'static,
    ) -> Result<T, StoreError> {
        let opened = self.runtime.spawn(async { tokio::time::timeout(CONNECT_TIMEOUT, open).await }).await;
        let opened = opened.map_err(|_| closed())?.unwrap_or_else(|_| Err(timeout_error()));
        opened.map_err(|error| self.unreachable(&error))
    }

    pub(super) async fn acquire(&self) -> Result<Checkout<'_>, StoreError> {
        let permit = self.permits.acquire().await.map_err(|_| closed())?;
        let idle = self.idle.lock().pop();
        if let Some((mut connection, since)) = idle {
            let is_trusted = since.elapsed() < TRUSTED_IDLE_TIME;
            if is_trusted || matches!(tokio::time::timeout(TRUSTED_IDLE_TIME, connection.ping()).await, Ok(Ok(()))) {
                return Ok(Checkout { connection, pool: self, _permit: permit });
            }
            self.idle.lock().clear();
        }
        let connection = self.on_own_thread(connect(self.options.clone())).await?;
        Ok(Checkout { connection, pool: self, _permit: permit })
    }
}

fn closed() -> StoreError {
    StoreError::Unavailable("the job store is closed".into())
}

/// A connection in use. Unless it is returned with [`Checkout::finish`], it is closed, which rolls back its transaction.
pub(super) struct Checkout<'a> {
    pub(super) connection: PgConnection,
    pool: &'a Connections,
    _permit: SemaphorePermit<'a>,
}

impl Checkout<'_> {
    /// Interprets the result of a request, and keeps the connection if it succeeded. `has_written` says whether the
    /// request got as far as sending a change.
    pub(super) fn finish<T>(self, result: Result<T, sqlx::Error>, has_written: bool) -> Result<T, StoreError> {
        let error = match result {
            Ok(value) => {
                self.pool.idle.lock().push((self.connection, Instant::now()));
                return Ok(value);
            }
            Err(error) => error,
        };
        // Whatever broke this connection has probably broken the others too.
        self.pool.idle.lock().clear();
        // A database that shuts down can report an error for a commit that is already on disk.
        let was_refused = code(&error).is_some_and(|code| !code.starts_with("57P"));
        match self.pool.unreachable(&error) {
            StoreError::Unavailable(message) if has_written && !was_refused => Err(StoreError::Late(message)),
            error => Err(error),
        }
    }
}
