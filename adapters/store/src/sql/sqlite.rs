//! Log in an SQLite file, with one connection that locks the file. Commits are synced to SQLite's
//! write-ahead log (`-wal`) before they are acknowledged. When that log has grown, it is
//! checkpointed into the file.

mod error;
mod startup;
mod stored_formats;

use super::SqlError;
use super::import::ImportLog;
use super::load::LoadedState;
use super::log::{COLUMNS, EncodedObjects, Log, LogError, REENCRYPT_BATCH, reencrypted, signed};
use crate::keys::KeyRing;
use crate::memory::{State, TimedChange};
use crate::reserve::{Reserve, admits_put};
use async_trait::async_trait;
use error::{Code, Location, code, database_message};
use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection, SqliteLockingMode};
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, Executor as _};
use startup::{read, sealed_by};
use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::Change;
use steersman_domain::{Revision, Time};
pub(super) use stored_formats::journal::open_and_import;
use stored_formats::{detect_format, migrate_schema};

/// Timeout for a file that another process is just closing.
const OPEN_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum rows per statement. There is one statement for each power of two up to it.
const MAX_INSERT_ROWS: usize = 256;

/// Size of the write-ahead log, in bytes, that triggers a checkpoint. A larger one slows down the
/// start after a crash. A smaller one writes the same pages more often.
const MAX_WAL_BYTES: usize = 16 << 20;

/// Size of a page in bytes.
const PAGE_SIZE: usize = 4096;

/// An open file.
pub(super) struct Sqlite {
    connection: SqliteConnection,
    location: String,
    /// Statements that insert 1, 2, 4, … rows.
    inserts: Vec<Arc<str>>,
    /// Approximate size of the write-ahead log in bytes.
    wal_bytes: usize,
    keys: KeyRing,
    /// True if everything that existed at the start is checkpointed.
    checkpointed: bool,
    reserve: Reserve,
}

/// Opens or creates the file and reads its state.
pub(super) async fn open(path: &Path, keys: KeyRing) -> Result<(Sqlite, LoadedState), SqlError> {
    let location = Location(path.display().to_string());
    // SQLite would create a world-readable file, but it contains Secrets.
    let created = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path);
    created.map_err(|error| SqlError::Unavailable { place: location.0.clone(), what: error.to_string() })?;
    let mut connection = options(path).connect().await.map_err(|error| location.map_error(&error))?;
    let format = detect_format(&mut connection, &location).await?;
    let reserve = Reserve::new(path.with_added_extension(Reserve::FILE));
    reserve.prepare_start();
    migrate_schema(&mut connection, &location, path, format, &keys).await?;
    let sealed_by = sealed_by(&mut connection, &location, &keys).await?;
    let loaded = read(&mut connection, &location, &keys).await?;
    let first = keys.ready()?;
    let checkpointed = checkpoint(&mut connection).await.map_err(|error| location.map_error(&error))?;
    let mut log =
        Sqlite { connection, location: location.0, inserts: inserts(), wal_bytes: 0, keys, checkpointed, reserve };
    if loaded.is_stale() || sealed_by != first {
        log.reencrypt_all().await?;
    }
    Ok((log, loaded))
}

/// Returns the connection options of the store.
fn options(path: &Path) -> SqliteConnectOptions {
    SqliteConnectOptions::new()
        .filename(path)
        .locking_mode(SqliteLockingMode::Exclusive)
        .busy_timeout(OPEN_TIMEOUT)
        .row_buffer_size(1024)
        .thread_name(|_| "steersman-sqlite".into())
        .disable_statement_logging()
}

/// Checks that no other process uses the file, whatever its content.
pub(super) async fn is_free(path: &Path) -> Result<(), SqlError> {
    if !path.exists() {
        return Ok(());
    }
    let location = Location(path.display().to_string());
    let probe = async {
        let mut connection = options(path).connect().await.map_err(|error| location.map_error(&error))?;
        let known = detect_format(&mut connection, &location).await.map(drop);
        connection.close().await.map_err(|error| location.map_error(&error))?;
        known
    };
    match probe.await {
        Err(error @ SqlError::InUse { .. }) => Err(error),
        _ => Ok(()),
    }
}

/// Checkpoints the whole write-ahead log into the file and syncs it. Returns `false` if the disk is
/// full.
///
/// The data read at the start may exist only in the page cache. After a failed write-back, the
/// system reports the error once, to the process that synced at that time, and later syncs do not
/// write the data again. So the data must be rewritten before new commits follow.
async fn checkpoint(connection: &mut SqliteConnection) -> Result<bool, sqlx::Error> {
    match connection.execute(sqlx::raw_sql("PRAGMA wal_checkpoint(PASSIVE)")).await {
        Ok(_) => Ok(true),
        Err(error) if matches!(code(&error), Code::Full | Code::Busy) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns statements for 1, 2, 4, … rows. Unbound parameters insert no row.
fn inserts() -> Vec<Arc<str>> {
    let widths = std::iter::successors(Some(1), |width| Some(width * 2)).take_while(|width| *width <= MAX_INSERT_ROWS);
    let rows = widths.map(|width| vec!["(?, ?, ?, ?, ?, ?, ?, ?)"; width].join(", "));
    rows.map(|rows| format!("INSERT INTO log ({COLUMNS}) SELECT * FROM (VALUES {rows}) WHERE column1 IS NOT NULL"))
        .map(Arc::from)
        .collect()
}

impl Sqlite {
    /// Returns the number of rows.
    #[cfg(test)]
    pub(super) async fn rows(&mut self) -> i64 {
        sqlx::query_scalar("SELECT count(*) FROM log").fetch_one(&mut self.connection).await.expect("readable")
    }

    /// Converts the file to the format without authors and requests.
    #[cfg(test)]
    pub(super) async fn downgrade_schema(&mut self) {
        let back = "ALTER TABLE log DROP COLUMN request; ALTER TABLE log DROP COLUMN actor; PRAGMA user_version = 2;";
        self.connection.execute(sqlx::raw_sql(back)).await.expect("writable");
    }

    /// Limits the file to a number of pages, to simulate a full disk, and returns the previous
    /// limit.
    #[cfg(test)]
    pub(super) async fn set_max_pages(&mut self, pages: i64) -> i64 {
        let before = sqlx::query_scalar("PRAGMA max_page_count").fetch_one(&mut self.connection).await;
        let pragma = format!("PRAGMA max_page_count = {pages}");
        self.connection.execute(sqlx::raw_sql(AssertSqlSafe(pragma))).await.expect("the limit is accepted");
        before.expect("the limit is returned")
    }

    async fn write_state(&mut self, state: &State) -> Result<(), sqlx::Error> {
        self.connection.execute(sqlx::raw_sql("BEGIN")).await?;
        for chunk in state.rows().chunks(MAX_INSERT_ROWS) {
            self.insert(chunk).await?;
        }
        let head = sqlx::query("UPDATE head SET oldest = ?, time = ?, term = ?").bind(signed(state.oldest.0));
        let time = state.time_of(state.oldest).unwrap_or_default();
        self.connection.execute(head.bind(time.micros()).bind(signed(state.current.term))).await?;
        self.connection.execute(sqlx::raw_sql("COMMIT")).await.map(drop)
    }

    fn write_error(&self, error: &sqlx::Error) -> LogError {
        let location = &self.location;
        let message = database_message(error);
        match code(error) {
            Code::Full | Code::Busy => LogError::Refused(format!(
                "writing the store {location} failed ({message}): nothing was changed; free disk space and retry"
            )),
            Code::Corrupt | Code::NotADatabase | Code::Other => LogError::Fatal(format!(
                "writing the store {location} failed ({message}): no more changes until a restart; no acknowledged \
                 data is lost"
            )),
        }
    }

    /// Inserts as many rows as one statement can. Outside a transaction the statement is its own.
    async fn insert(&mut self, changes: &[TimedChange]) -> Result<(), sqlx::Error> {
        let texts = EncodedObjects::new(changes, &self.keys);
        let statement = &self.inserts[changes.len().next_power_of_two().ilog2() as usize];
        let mut query = sqlx::query(AssertSqlSafe(statement.clone()));
        for row in texts.rows(changes) {
            self.wal_bytes += row.object.map_or(0, str::len);
            query = query.bind(row.revision).bind(row.time).bind(row.kind).bind(row.namespace);
            query = query.bind(row.name).bind(row.object).bind(row.actor).bind(row.request);
        }
        self.connection.execute(query).await.map(drop)
    }

    async fn insert_all(&mut self, changes: &[TimedChange]) -> Result<(), sqlx::Error> {
        if changes.len() <= MAX_INSERT_ROWS {
            return self.insert(changes).await;
        }
        self.connection.execute(sqlx::raw_sql("BEGIN")).await?;
        for chunk in changes.chunks(MAX_INSERT_ROWS) {
            self.insert(chunk).await?;
        }
        self.connection.execute(sqlx::raw_sql("COMMIT")).await.map(drop)
    }

    /// Re-encrypts the next Secrets after a revision and returns the last revision that was
    /// checked.
    async fn reencrypt_batch(&mut self, after: i64) -> Result<Option<i64>, SqlError> {
        let map_error = |error: sqlx::Error| Location(self.location.clone()).map_error(&error);
        let page = format!(
            "SELECT revision, namespace, name, object FROM log \
             WHERE revision > ? AND kind = 'Secret' AND object IS NOT NULL ORDER BY revision LIMIT {REENCRYPT_BATCH}"
        );
        let rows: Vec<(i64, String, String, String)> =
            sqlx::query_as(AssertSqlSafe(page)).bind(after).fetch_all(&mut self.connection).await.map_err(map_error)?;
        let mut transaction = self.connection.begin().await.map_err(map_error)?;
        for (revision, namespace, name, written) in &rows {
            if let Some(sealed) = reencrypted(&self.keys, namespace, name, written)? {
                let update = sqlx::query("UPDATE log SET object = ? WHERE revision = ?").bind(sealed).bind(revision);
                transaction.execute(update).await.map_err(map_error)?;
            }
        }
        transaction.commit().await.map_err(map_error)?;
        Ok(rows.last().map(|row| row.0))
    }

    /// Re-encrypts all Secrets with the first key and stores its ID.
    async fn reencrypt_all(&mut self) -> Result<(), SqlError> {
        let mut after = Some(0);
        while let Some(revision) = after {
            after = self.reencrypt_batch(revision).await?;
        }
        let location = Location(self.location.clone());
        let map_error = |error: sqlx::Error| location.map_error(&error);
        let plain: bool = sqlx::query_scalar("SELECT key = '' AND EXISTS (SELECT 1 FROM log) FROM head")
            .fetch_one(&mut self.connection)
            .await
            .map_err(map_error)?;
        if plain {
            // Unused pages and the write-ahead log still contain the old text.
            let wipe = "VACUUM; PRAGMA wal_checkpoint(TRUNCATE);";
            self.connection.execute(sqlx::raw_sql(wipe)).await.map_err(map_error)?;
        }
        let update = sqlx::query("UPDATE head SET key = ?").bind(self.keys.ready()?);
        self.connection.execute(update).await.map(drop).map_err(map_error)
    }

    /// Rolls back a transaction that a failed statement left open.
    async fn roll_back(&mut self) {
        // Fails if SQLite has already rolled back.
        let _ignored = self.connection.execute(sqlx::raw_sql("ROLLBACK")).await;
    }

    /// Checkpoints the write-ahead log if it has grown.
    async fn checkpoint_if_due(&mut self) -> Result<(), LogError> {
        // Overhead besides the rows, since whole pages are written.
        self.wal_bytes += 3 * PAGE_SIZE;
        if self.wal_bytes < MAX_WAL_BYTES && self.checkpointed {
            return Ok(());
        }
        self.wal_bytes = 0;
        match checkpoint(&mut self.connection).await {
            Ok(true) => {
                self.checkpointed = true;
                self.reserve.fill();
            }
            // Later commits can stay in the write-ahead log for now.
            Ok(false) if self.checkpointed => {}
            Ok(false) => {
                let location = &self.location;
                return Err(LogError::Refused(format!(
                    "the disk of the store {location} is full: free disk space and retry"
                )));
            }
            Err(error) => return Err(self.write_error(&error)),
        }
        Ok(())
    }

    async fn try_append(&mut self, changes: &[TimedChange]) -> Result<(), LogError> {
        // Before the commit, so that a failed checkpoint never hides a durable commit.
        self.checkpoint_if_due().await?;
        if let Err(error) = self.insert_all(changes).await {
            self.roll_back().await;
            return Err(self.write_error(&error));
        }
        Ok(())
    }

    async fn try_set_term(&mut self, term: u64) -> Result<(), LogError> {
        self.checkpoint_if_due().await?;
        let update = sqlx::query("UPDATE head SET term = ?").bind(signed(term));
        let updated = self.connection.execute(update).await;
        updated.map(drop).map_err(|error| self.write_error(&error))
    }
}

fn may_use_reserve(timed: &TimedChange) -> bool {
    match &timed.change {
        Change::Put { before, after } => admits_put(&after.key, &after.object, before.is_none()),
        Change::Delete { .. } => true,
    }
}

#[async_trait]
impl Log for Sqlite {
    async fn append(&mut self, changes: &[TimedChange]) -> Result<(), LogError> {
        loop {
            match self.try_append(changes).await {
                Err(LogError::Refused(_)) if changes.iter().any(may_use_reserve) && self.reserve.release() => {}
                result => return result,
            }
        }
    }

    async fn set_term(&mut self, term: u64) -> Result<(), LogError> {
        loop {
            match self.try_set_term(term).await {
                Err(LogError::Refused(_)) if self.reserve.release() => {}
                result => return result,
            }
        }
    }

    async fn set_oldest(&mut self, oldest: Revision, time: Time) -> Result<(), LogError> {
        self.checkpoint_if_due().await?;
        let update = sqlx::query("UPDATE head SET oldest = ?, time = ?").bind(signed(oldest.0)).bind(time.micros());
        let updated = self.connection.execute(update).await;
        updated.map(drop).map_err(|error| self.write_error(&error))
    }

    async fn delete_rows(&mut self, revisions: &[Revision]) -> Result<(), LogError> {
        self.checkpoint_if_due().await?;
        self.wal_bytes += revisions.len() * PAGE_SIZE;
        let revisions: Vec<u64> = revisions.iter().map(|revision| revision.0).collect();
        let delete = sqlx::query("DELETE FROM log WHERE revision IN (SELECT value FROM json_each(?))");
        let deleted = self.connection.execute(delete.bind(format!("{revisions:?}"))).await;
        deleted.map(drop).map_err(|error| self.write_error(&error))
    }

    async fn rotate_key(&mut self) -> Result<(), LogError> {
        self.keys.rotate().map_err(|error| LogError::Refused(error.to_string()))?;
        self.reencrypt_all().await.map_err(|error| LogError::Refused(error.to_string()))
    }

    async fn close(self) {
        // If the checkpoint fails, the next start repeats it.
        let _ignored = self.connection.close().await;
    }
}

#[async_trait]
impl ImportLog for Sqlite {
    async fn import(&mut self, state: &State) -> Result<LoadedState, SqlError> {
        let location = Location(self.location.clone());
        if let Err(error) = self.write_state(state).await {
            self.roll_back().await;
            return Err(location.map_error(&error));
        }
        read(&mut self.connection, &location, &self.keys).await
    }

    async fn clear(&mut self) {
        let clear = "DELETE FROM log; UPDATE head SET oldest = 0, time = 0, term = 0;";
        let _ignored = self.connection.execute(sqlx::raw_sql(clear)).await;
    }

    fn location(&self) -> String {
        self.location.clone()
    }
}
