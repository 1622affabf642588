//! Log in a PostgreSQL database that several servers write to. Revisions have no gaps: a statement
//! appends a batch only if it directly follows the newest revision. If it does not, the server
//! fetches the changes of the others and decides again. Meanwhile it locks the head of the log, so
//! that slow servers also make progress.
//!
//! If the database does not respond, the outcome of a commit is determined once the database is
//! reachable again: each row names its writer.

mod election;
mod import;
mod jobs;
mod key_rotation;
mod pooler;
mod replace;
mod rows;
mod session;
mod stored_formats;
mod url;

use self::key_rotation::{reencrypt_all, swap_active_key};
use self::rows::{Columns, Tail, decode_row, fetch_page, fetch_tail};
use self::session::{Location, Session, with_timeout};
use self::stored_formats::migrate_schema;
use self::url::parse_url;
use super::SqlError;
use super::load::{LoadedState, Reader};
use super::log::{EncodedObjects, Log, LogError, LogUpdate, signed};
use crate::keys::KeyRing;
use crate::memory::TimedChange;
use async_trait::async_trait;
pub use election::DatabaseGroup;
pub use jobs::{InsertTarget, InsertedJob, PostgresJobs, insert_jobs};
pub(super) use replace::{old_schemas, replace};
use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::{ConnectOptions as _, Connection as _, Executor as _, Row as _};
use steersman_domain::{Revision, Time};
use tokio::sync::oneshot;

/// Creates the schema in the URL if it is missing. Another server may create the schema at the same time, and only a new
/// transaction is certain to see it.
pub(crate) const CREATE_SCHEMA: &str = "BEGIN; DO $$ BEGIN IF current_schema() IS NULL THEN \
    EXECUTE format('CREATE SCHEMA %I', trim(split_part(current_setting('search_path'), ',', 1))); END IF; \
    EXCEPTION WHEN unique_violation OR duplicate_schema THEN NULL; END $$; COMMIT;";

/// Locks out other servers during a migration. Versions without support for several servers hold this lock as long as
/// they run.
const LOCK: &str = "SET lock_timeout = '3s'; SELECT pg_advisory_lock(1400137074, hashtext(current_schema())); \
                    SET lock_timeout = 0;";

/// Starts a transaction that blocks other writers. The timeout limits the delay if this process is
/// suspended in it.
const BEGIN_EXCLUSIVE: &str = "BEGIN; SET LOCAL idle_in_transaction_session_timeout = '2s'; \
                     SELECT 1 FROM steersman_head FOR UPDATE";

type Statement<'a> = sqlx::query::Query<'a, sqlx::Postgres, sqlx::postgres::PgArguments>;

/// Where to listen for the writes of other servers, and for how long.
pub(super) struct NotificationChannel {
    pub(super) options: PgConnectOptions,
    pub(super) channel: String,
    /// Resolves when the log is closed.
    pub(super) closed: oneshot::Receiver<()>,
}

/// An open database.
pub(super) struct Postgres {
    session: Session,
    /// ID of this writer in its rows, new at each start.
    writer: i64,
    channel: String,
    /// Last known term of the controllers.
    term: u64,
    /// True if this server has locked the head of the log.
    exclusive: bool,
    reader: Reader,
    keys: KeyRing,
    /// Connection that locks out other servers while it is open: after a migration to this
    /// database, this server does not know of others.
    lock_connection: Option<PgConnection>,
    /// Dropped with the log, which stops the listener.
    _stop_listener: oneshot::Sender<()>,
}

/// Opens the database, creates missing tables, and reads the state. With `exclusive`, no other server
/// can start with it.
pub(super) async fn open(
    url: &str,
    keys: KeyRing,
    exclusive: bool,
) -> Result<(Postgres, LoadedState, NotificationChannel), SqlError> {
    let (options, location) = parse_url(url)?;
    let map_error = |error: sqlx::Error| location.map_error(&error);
    let mut locked = with_timeout(options.connect()).await.map_err(map_error)?;
    pooler::reject(&mut locked, &options, &location).await?;
    with_timeout(locked.execute(sqlx::raw_sql(CREATE_SCHEMA))).await.map_err(map_error)?;
    with_timeout(locked.execute(sqlx::raw_sql(LOCK))).await.map_err(map_error)?;
    migrate_schema(&mut locked, &location, &keys).await?;
    let is_first = !is_sealed(&mut locked, &location, &keys).await?;
    let names = "SELECT ('x' || left(md5(gen_random_uuid()::text), 16))::bit(64)::bigint, \
                 'steersman_' || md5(current_schema())";
    let names = sqlx::query_as(names).fetch_one(&mut locked);
    let (writer, channel): (i64, String) = names.await.map_err(map_error)?;
    // The first server locks out others until the encryption key is chosen, since they may have
    // created their own.
    if !is_first && !exclusive {
        let unlock = "SELECT pg_advisory_unlock_all()";
        with_timeout(locked.execute(sqlx::raw_sql(unlock))).await.map_err(map_error)?;
    }
    // Ends earlier sessions of this server that the database still regards as open, since they
    // could still write. A session that waits for a standby is left to finish: otherwise its commit
    // would become visible although no standby has it.
    let name = format!("steersman {writer:x}");
    let init_sql = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = '{name}' \
         AND pid <> pg_backend_pid() AND wait_event IS DISTINCT FROM 'SyncRep'; \
         SET lock_timeout = '3s'; SELECT pg_advisory_lock({writer}); SET lock_timeout = 0;"
    );
    let mut session = Session::new(options.clone().application_name(&name), location.clone(), &init_sql);
    let unavailable = |error| match error {
        LogError::Refused(reason) | LogError::OutcomeUnknown(reason) | LogError::Fatal(reason) => {
            SqlError::Unavailable { place: location.0.clone(), what: reason }
        }
        LogError::Outdated => location.damaged("nothing was written yet"),
    };
    let mut connection = session.connection().await.map_err(unavailable)?;
    let loaded = read(&mut connection, &location, &keys).await?;
    let key = keys.ready()?;
    if loaded.is_stale() || is_first {
        reencrypt_all(&mut connection, &location, &keys).await?;
    }
    if is_first {
        swap_active_key(&mut connection, "", &key).await.map_err(map_error)?;
    }
    let lock_connection = match exclusive {
        true => Some(locked),
        false => with_timeout(locked.close()).await.map(|()| None).map_err(map_error)?,
    };
    session.handle_response(connection, Ok(())).map_err(unavailable)?;
    let (log, closed) = oneshot::channel();
    let notifications = NotificationChannel { options, channel: channel.clone(), closed };
    let term = loaded.state.current.term;
    let reader = Reader::new(keys.clone());
    let log = Postgres {
        session,
        writer,
        channel,
        term,
        exclusive: false,
        reader,
        keys,
        lock_connection,
        _stop_listener: log,
    };
    Ok((log, loaded, notifications))
}

/// Returns whether Secrets are encrypted. Their key must be in the ring.
async fn is_sealed(connection: &mut PgConnection, location: &Location, keys: &KeyRing) -> Result<bool, SqlError> {
    let sealed_by = sqlx::query_scalar("SELECT key FROM steersman_head").fetch_one(connection).await;
    let sealed_by: String = sealed_by.map_err(|error| location.map_error(&error))?;
    if !sealed_by.is_empty() {
        // All servers encrypt with the same key, regardless of the order in their files.
        keys.activate(&sealed_by)?;
    }
    Ok(!sealed_by.is_empty())
}

/// Reads the whole log at one moment.
async fn read(connection: &mut PgConnection, location: &Location, keys: &KeyRing) -> Result<LoadedState, SqlError> {
    let map_error = |error: sqlx::Error| location.map_error(&error);
    // Other servers may remove rows that are no longer readable.
    let begin = sqlx::raw_sql("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY");
    connection.execute(begin).await.map_err(map_error)?;
    let loaded = read_rows(connection, location, keys).await?;
    connection.execute(sqlx::raw_sql("COMMIT")).await.map_err(map_error)?;
    Ok(loaded)
}

/// Reads the whole log in the current transaction.
async fn read_rows(
    connection: &mut PgConnection,
    location: &Location,
    keys: &KeyRing,
) -> Result<LoadedState, SqlError> {
    let map_error = |error: sqlx::Error| location.map_error(&error);
    let head = sqlx::query_as("SELECT revision, oldest, time, term FROM steersman_head").fetch_one(&mut *connection);
    let (newest, oldest, time, term): (i64, i64, i64, i64) = head.await.map_err(map_error)?;
    let oldest = Revision(oldest.unsigned_abs());
    let time = Time::from_micros(time);
    let term = term.unsigned_abs();
    let mut loaded = LoadedState::since(oldest, time, term, keys.clone());
    let mut after = 0;
    loop {
        let rows = fetch_page(connection, after, newest).await.map_err(map_error)?;
        let Some(last) = rows.last() else { break };
        for row in &rows {
            let row = decode_row(row).map_err(|error| location.damaged(error))?;
            loaded.apply_row(&row).map_err(|reason| location.damaged(reason))?;
        }
        after = last.try_get(0).map_err(map_error)?;
    }
    let last_revision = signed(loaded.revision().0);
    if last_revision != newest {
        return Err(
            location.damaged(format!("the log ends with revision {last_revision}, but {newest} was acknowledged"))
        );
    }
    Ok(loaded)
}

impl Postgres {
    /// Like [`Session::handle_response`]. After an error, the exclusive transaction is over.
    fn handle_response<T>(
        &mut self,
        connection: PgConnection,
        response: Result<T, sqlx::Error>,
    ) -> Result<T, LogError> {
        let result = self.session.handle_response(connection, response);
        if result.is_err() && std::mem::take(&mut self.exclusive) {
            self.session.disconnect();
        }
        result
    }

    /// Inserts changes with one statement. Returns whether they directly follow the existing ones.
    /// `is_retry` marks a retry: the first attempt may have succeeded with a lost response.
    async fn insert(
        &self,
        connection: &mut PgConnection,
        changes: &[TimedChange],
        is_retry: bool,
    ) -> Result<bool, sqlx::Error> {
        const INSERT: &str = "WITH head AS (UPDATE steersman_head SET revision = $1 WHERE revision = $2 AND term = $3 \
            AND key = $14 RETURNING pg_notify($4, revision::text)) \
            INSERT INTO steersman_log (revision, time, kind, namespace, name, object, actor, request, writer) \
            SELECT more.*, $5 FROM unnest($6::bigint[], $7::bigint[], $8::text[], $9::text[], $10::text[], $11::text[], \
            $12::text[], $13::bigint[]) AS more WHERE EXISTS (SELECT 1 FROM head)";
        const ALREADY_INSERTED: &str =
            "SELECT EXISTS (SELECT 1 FROM steersman_log WHERE revision = $1 AND writer = $2)";
        // Read before encryption starts. If the key changes in the meantime, the insert is rejected
        // and retried.
        let key = self.keys.active_id();
        let texts = EncodedObjects::new(changes, &self.keys);
        let columns = Columns::new(texts.rows(changes));
        let first = columns.revisions.first().copied();
        let last = columns.revisions.last().copied();
        let first = first.unwrap_or_default();
        let last = last.unwrap_or_default();
        if is_retry {
            let probe = sqlx::query_scalar(ALREADY_INSERTED).bind(first).bind(self.writer);
            if probe.fetch_one(&mut *connection).await? {
                return Ok(true);
            }
        }
        if self.session.may_have_lost_commits() {
            return Ok(false);
        }
        let insert = sqlx::query(INSERT).bind(last).bind(first - 1).bind(signed(self.term)).bind(&self.channel);
        let insert = insert.bind(self.writer).bind(&columns.revisions[..]).bind(&columns.times[..]);
        let insert = insert.bind(&columns.kinds[..]).bind(&columns.namespaces[..]).bind(&columns.names[..]);
        let insert = insert.bind(&columns.objects[..]).bind(&columns.actors[..]).bind(&columns.requests[..]);
        let insert = insert.bind(key);
        let inserted = connection.execute(insert).await?.rows_affected() > 0;
        if self.exclusive {
            connection.execute(sqlx::raw_sql("COMMIT")).await?;
        }
        Ok(inserted)
    }

    /// Runs an idempotent update of the metadata. After a lost response it is repeated.
    async fn update(&mut self, update: Statement<'_>) -> Result<(), LogError> {
        let mut connection = self.session.connection().await?;
        let updated = with_timeout(connection.execute(update)).await;
        self.handle_response(connection, updated).map(drop)
    }

    /// Interprets the end of the log. Returns `None` if changes are missing.
    fn interpret_tail(&mut self, after: Revision, tail: &Tail) -> Result<Option<LogUpdate>, LogError> {
        let location = self.session.location().clone();
        // Another server may use keys that this one has not received yet.
        let refused = |reason: String| LogError::Refused(format!("reading the store {} failed: {reason}", location.0));
        self.keys.activate(&tail.key).map_err(|error| refused(error.to_string()))?;
        let mut txns = Vec::with_capacity(tail.rows.len());
        let mut expected = signed(after.0) + 1;
        for row in &tail.rows {
            let row = decode_row(row).map_err(|error| LogError::Fatal(location.damaged(error).to_string()))?;
            if row.revision != expected {
                break;
            }
            txns.push(self.reader.read(&row).map_err(refused)?.into_txn());
            expected += 1;
        }
        // Missing changes are compacted, or the database was restored to an earlier state.
        if expected <= tail.newest || tail.newest < signed(after.0) {
            return Ok(None);
        }
        self.term = tail.term.unsigned_abs();
        Ok(Some(LogUpdate::Since { txns, term: self.term, oldest: Revision(tail.oldest.unsigned_abs()) }))
    }

    /// Returns the whole state, for a server that has missed compacted changes.
    async fn reload(&mut self) -> Result<LogUpdate, LogError> {
        self.release().await;
        let mut connection = self.session.connection().await?;
        let location = self.session.location().clone();
        match read(&mut connection, &location, &self.keys).await {
            Ok(loaded) => {
                self.term = loaded.state.current.term;
                self.handle_response(connection, Ok(()))?;
                self.session.accept_state();
                Ok(LogUpdate::Reload(Box::new(loaded)))
            }
            Err(error @ SqlError::Damaged { .. }) => Err(LogError::Fatal(error.to_string())),
            Err(error) => Err(LogError::Refused(error.to_string())),
        }
    }
}

#[async_trait]
impl Log for Postgres {
    const SHARED: bool = true;

    async fn append(&mut self, changes: &[TimedChange]) -> Result<(), LogError> {
        let mut first_error: Option<LogError> = None;
        // Retried once after a lost connection, since the database may have restarted.
        for _ in 0..2 {
            let mut connection = match self.session.connection().await {
                Ok(connection) => connection,
                Err(error) => return Err(first_error.unwrap_or(error)),
            };
            let inserted = with_timeout(self.insert(&mut connection, changes, first_error.is_some())).await;
            let result = self.handle_response(connection, inserted);
            self.exclusive = false;
            match result {
                Ok(true) => return Ok(()),
                Ok(false) if self.lock_connection.is_some() && !self.session.may_have_lost_commits() => {
                    return Err(LogError::Fatal(format!(
                        "another server has used the store {} since the data was moved there: restart this server so \
                         that both servers share the store",
                        self.session.location().0
                    )));
                }
                Ok(false) => return Err(LogError::Outdated),
                Err(error) if !self.session.is_disconnected() => return Err(error),
                Err(error) => first_error = Some(error),
            }
        }
        Err(first_error.unwrap_or(LogError::Outdated))
    }

    async fn updates(&mut self, after: Revision, exclusive: bool) -> Result<LogUpdate, LogError> {
        let mut connection = self.session.connection().await?;
        if self.session.may_have_lost_commits() {
            // Revisions that are known here may have other content there.
            self.handle_response(connection, Ok(()))?;
            return self.reload().await;
        }
        let fetched = with_timeout(async {
            if exclusive {
                connection.execute(sqlx::raw_sql(BEGIN_EXCLUSIVE)).await?;
            }
            fetch_tail(&mut connection, signed(after.0)).await
        });
        let fetched = fetched.await;
        self.exclusive = exclusive;
        let tail = self.handle_response(connection, fetched)?;
        match self.interpret_tail(after, &tail) {
            Ok(Some(update)) => Ok(update),
            Ok(None) => self.reload().await,
            Err(error) => {
                self.release().await;
                Err(error)
            }
        }
    }

    async fn release(&mut self) {
        if !std::mem::take(&mut self.exclusive) {
            return;
        }
        let Ok(mut connection) = self.session.connection().await else { return };
        let released = with_timeout(connection.execute(sqlx::raw_sql("ROLLBACK"))).await;
        if self.session.handle_response(connection, released).is_err() {
            self.session.disconnect();
        }
    }

    async fn set_term(&mut self, term: u64) -> Result<(), LogError> {
        self.update(sqlx::query("UPDATE steersman_head SET term = $1 WHERE term < $1").bind(signed(term))).await
    }

    async fn set_oldest(&mut self, oldest: Revision, time: Time) -> Result<(), LogError> {
        let update = sqlx::query("UPDATE steersman_head SET oldest = $1, time = $2 WHERE oldest < $1");
        self.update(update.bind(signed(oldest.0)).bind(time.micros())).await
    }

    async fn delete_rows(&mut self, revisions: &[Revision]) -> Result<(), LogError> {
        let revisions: Vec<i64> = revisions.iter().map(|revision| signed(revision.0)).collect();
        self.update(sqlx::query("DELETE FROM steersman_log WHERE revision = ANY($1)").bind(&revisions[..])).await
    }

    async fn rotate_key(&mut self) -> Result<(), LogError> {
        let refused = |error: &dyn std::fmt::Display| LogError::Refused(error.to_string());
        let former = self.keys.active_id();
        let next = self.keys.next_id().map_err(|error| refused(&error))?;
        let mut connection = self.session.connection().await?;
        // Done first, so that later writes already use the new key. The steps below then re-encrypt
        // all older Secrets.
        let updated = with_timeout(swap_active_key(&mut connection, &former, &next)).await;
        if !self.handle_response(connection, updated)? {
            return Err(LogError::Refused("another server is rotating the encryption keys".into()));
        }
        self.keys.activate(&next).map_err(|error| refused(&error))?;
        let mut connection = self.session.connection().await?;
        let location = self.session.location().clone();
        // After an error, the next connection finds out how far this got.
        reencrypt_all(&mut connection, &location, &self.keys).await.map_err(|error| refused(&error))?;
        self.handle_response(connection, Ok(()))
    }

    async fn close(self) {
        self.session.close().await;
    }
}
