//! A database session that reconnects after a failure.

use super::super::SqlError;
use super::super::log::LogError;
use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, Executor as _};
use std::future::Future;
use std::io;
use std::time::Duration;
use tokio::task::JoinHandle;

/// Timeout for a response. While the database is unreachable, waiting writes are rejected after it.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout after a previous timeout. Rejected clients retry up to ten times before they report the
/// error.
const SHORT_TIMEOUT: Duration = Duration::from_secs(1);

/// Session settings: the database detects a lost client host, and commits return only once they are
/// on disk. A configured wait for standbys also applies.
pub(super) const SETTINGS: &str = "SET tcp_keepalives_idle = 10; SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 3; \
    SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off';";

/// Identifies the running database and its tables. The result changes after a failover, and after any kind of restore. It
/// also changes after a plain restart, which only costs a reload. The timeline would miss restored dumps and disk
/// snapshots, and some hosted databases do not expose it.
const INSTANCE: &str =
    "SELECT concat(extract(epoch FROM pg_postmaster_start_time()), ' ', to_regclass('steersman_head')::oid)";

/// Returns the message of the database without the prefixes of sqlx.
pub(super) fn database_message(error: &sqlx::Error) -> String {
    error.as_database_error().map_or_else(|| error.to_string(), |error| error.message().to_owned())
}

/// Waits for a response with a timeout.
pub(super) async fn with_timeout<T>(
    response: impl Future<Output = Result<T, sqlx::Error>> + Send,
) -> Result<T, sqlx::Error> {
    tokio::time::timeout(RESPONSE_TIMEOUT, response).await.map_err(|_| timeout_error())?
}

pub(super) fn timeout_error() -> sqlx::Error {
    sqlx::Error::Io(io::Error::new(io::ErrorKind::TimedOut, "no response"))
}

fn is_timeout(error: &sqlx::Error) -> bool {
    matches!(error, sqlx::Error::Io(error) if error.kind() == io::ErrorKind::TimedOut)
}

/// Location of the database, without passwords.
#[derive(Clone)]
pub(super) struct Location(pub(super) String);

impl Location {
    pub(super) fn map_error(&self, error: &sqlx::Error) -> SqlError {
        let location = self.0.clone();
        if matches!(error, sqlx::Error::RowNotFound) {
            return self.damaged("a required row is missing");
        }
        match error.as_database_error().and_then(|error| error.code()).as_deref() {
            Some(LOCKED) => SqlError::InUse { place: location },
            // undefined_table, undefined_column
            Some("42P01" | "42703") => self.damaged(database_message(error)),
            _ => SqlError::Unavailable { place: location, what: database_message(error) },
        }
    }

    pub(super) fn damaged(&self, reason: impl std::fmt::Display) -> SqlError {
        SqlError::Damaged { place: self.0.clone(), what: reason.to_string() }
    }
}

/// A session that may have to reconnect.
pub(super) struct Session {
    options: PgConnectOptions,
    location: Location,
    /// Statements that run after connecting.
    init_sql: String,
    /// `None`: the session must reconnect.
    connection: Option<PgConnection>,
    /// Task that reconnects. It continues if its caller is cancelled, so that slow connections also
    /// succeed.
    attempt: Option<JoinHandle<Result<NewConnection, sqlx::Error>>>,
    /// True if the last request timed out.
    timed_out: bool,
    /// The [`INSTANCE`] of the last connection, if known.
    instance: Option<String>,
    has_connected: bool,
    /// True if the database may have resumed from an older state since [`Session::accept_state`] was called.
    may_have_lost_commits: bool,
}

/// A connection, and its database's [`INSTANCE`].
type NewConnection = (PgConnection, Option<String>);

pub(super) async fn connect(options: PgConnectOptions, init_sql: String) -> Result<NewConnection, sqlx::Error> {
    let refused = |reason: &str| sqlx::Error::Io(io::Error::other(reason));
    let mut connection = options.connect().await?;
    let read_only = sqlx::query_scalar("SELECT current_setting('transaction_read_only')");
    let read_only: String = read_only.fetch_one(&mut connection).await?;
    if read_only == "on" {
        return Err(refused("the database is a standby or read-only"));
    }
    connection.execute(sqlx::raw_sql(AssertSqlSafe(init_sql))).await.map_err(|error| {
        match code(&error).as_deref() {
            Some(LOCKED) => refused("an earlier write is still waiting for a database standby"),
            _ => error,
        }
    })?;
    let instance = sqlx::query_scalar(INSTANCE).fetch_one(&mut connection).await.ok();
    Ok((connection, instance))
}

/// lock_not_available
const LOCKED: &str = "55P03";
/// read_only_sql_transaction
const READ_ONLY: &str = "25006";

pub(super) fn code(error: &sqlx::Error) -> Option<String> {
    error.as_database_error()?.code().map(|code| code.into_owned())
}

impl Session {
    pub(super) fn new(options: PgConnectOptions, location: Location, init_sql: &str) -> Self {
        let init_sql = format!("{SETTINGS} {init_sql}");
        Session {
            options,
            location,
            init_sql,
            connection: None,
            attempt: None,
            timed_out: false,
            instance: None,
            has_connected: false,
            may_have_lost_commits: false,
        }
    }

    /// Returns whether the database may lack acknowledged commits, since another one has taken
    /// over.
    pub(super) fn may_have_lost_commits(&self) -> bool {
        self.may_have_lost_commits
    }

    /// Accepts the current state of the database.
    pub(super) fn accept_state(&mut self) {
        self.may_have_lost_commits = false;
    }

    pub(super) fn location(&self) -> &Location {
        &self.location
    }

    /// Takes the connection for one request. [`Session::handle_response`] returns it.
    pub(super) async fn connection(&mut self) -> Result<PgConnection, LogError> {
        if let Some(connection) = self.connection.take() {
            return Ok(connection);
        }
        let connected = self.reconnect().await;
        self.timed_out = connected.as_ref().is_err_and(is_timeout);
        let connected = connected.map(|(connection, instance)| {
            let is_same = instance.is_some() && instance == self.instance;
            self.may_have_lost_commits |= self.has_connected && !is_same;
            self.has_connected = true;
            self.instance = instance;
            connection
        });
        connected.map_err(|error| {
            LogError::Refused(format!(
                "the store {} is unreachable ({}): nothing was changed; retry when it is available",
                self.location.0,
                database_message(&error)
            ))
        })
    }

    /// Returns a new connection, with a timeout.
    async fn reconnect(&mut self) -> Result<NewConnection, sqlx::Error> {
        if let Some(ended) = self.attempt.take_if(|attempt| attempt.is_finished())
            && let Ok(Ok(connected)) = ended.await
        {
            return Ok(connected);
        }
        let spawn = || tokio::spawn(with_timeout(connect(self.options.clone(), self.init_sql.clone())));
        let attempt = self.attempt.get_or_insert_with(spawn);
        let timeout = if self.timed_out { SHORT_TIMEOUT } else { RESPONSE_TIMEOUT };
        let connected = tokio::time::timeout(timeout, attempt).await.map_err(|_| timeout_error())?;
        self.attempt = None;
        connected.map_err(|error| sqlx::Error::Io(io::Error::other(error)))?
    }

    /// Interprets the response to a request. A usable connection is kept.
    pub(super) fn handle_response<T>(
        &mut self,
        connection: PgConnection,
        response: Result<T, sqlx::Error>,
    ) -> Result<T, LogError> {
        let location = &self.location.0;
        let error = match response {
            Ok(response) => {
                self.connection = Some(connection);
                return Ok(response);
            }
            Err(error) => error,
        };
        self.timed_out = is_timeout(&error);
        let Some(db_error) = error.as_database_error() else {
            return Err(LogError::OutcomeUnknown(format!(
                "the store {location} is not responding ({error}): the outcome of this write is unknown until the \
                 store is available again"
            )));
        };
        let refused = LogError::Refused(format!(
            "the store {location} rejected a write ({}): nothing was changed",
            db_error.message()
        ));
        // A database that shuts down reports it and closes the session. A read-only one must be
        // left for another.
        if !db_error.code().is_some_and(|code| code.starts_with("57P") || code == READ_ONLY) {
            self.connection = Some(connection);
        }
        Err(refused)
    }

    /// Returns whether the next request needs a new connection.
    pub(super) fn is_disconnected(&self) -> bool {
        self.connection.is_none()
    }

    /// Closes the connection and its current transaction.
    pub(super) fn disconnect(&mut self) {
        self.connection = None;
    }

    pub(super) async fn close(self) {
        if let Some(attempt) = self.attempt {
            attempt.abort();
        }
        if let Some(connection) = self.connection {
            // The database also detects the end of a session by itself.
            let _ignored = with_timeout(connection.close()).await;
        }
    }
}
