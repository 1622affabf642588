//! The start with an existing file: its format, the migration of its schema, and its rows.

use super::error::Location;
use crate::keys::KeyRing;
use crate::memory::InitialState;
use crate::migration_backup::save_before_migration;
use crate::sql::SqlError;
use crate::sql::load::LoadedState;
use crate::sql::log::{COLUMNS, Row};
use sqlx::sqlite::{SqliteConnection, SqliteRow};
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Row as _};
use std::path::Path;
use steersman_domain::{Revision, Time};

/// SQLite `application_id` of a Steersman store: `Ster`.
const APPLICATION_ID: i64 = 0x5374_6572;

/// Schema migrations. The file's `user_version` is the number of applied ones.
const MIGRATIONS: &[&str] =
    &[include_str!("1.sql"), include_str!("2.sql"), include_str!("3.sql"), include_str!("4.sql")];

/// Number of rows to read at once at the start.
const PAGE_ROWS: i64 = 4096;

/// Returns the format of the file, 0 for an empty one. Nothing is written before that.
pub(super) async fn detect_format(connection: &mut SqliteConnection, location: &Location) -> Result<i64, SqlError> {
    let sql = "SELECT (SELECT count(*) FROM sqlite_schema), application_id, user_version \
               FROM pragma_application_id, pragma_user_version";
    let row = sqlx::query_as(sql).fetch_one(connection).await;
    let (tables, application, format): (i64, i64, i64) = row.map_err(|error| location.map_error(&error))?;
    let location = location.0.clone();
    let known = MIGRATIONS.len() as i64;
    match application {
        APPLICATION_ID if format > known => Err(SqlError::Newer { place: location, found: format, known }),
        APPLICATION_ID => Ok(format),
        0 if tables == 0 && format == 0 => Ok(0),
        _ => Err(SqlError::Foreign { place: location, what: "the database belongs to another program".into() }),
    }
}

/// Returns the ID of the key that encrypts Secrets, which must be in the ring. Empty if some may be
/// in plain text.
pub(super) async fn sealed_by(
    connection: &mut SqliteConnection,
    location: &Location,
    keys: &KeyRing,
) -> Result<String, SqlError> {
    let sealed_by = sqlx::query_scalar("SELECT key FROM head").fetch_optional(connection).await;
    let sealed_by: String = sealed_by.map_err(|error| location.map_error(&error))?.unwrap_or_default();
    if !sealed_by.is_empty() {
        keys.check_key(&sealed_by)?;
    }
    Ok(sealed_by)
}

/// Applies the missing schema migrations in one transaction. Before it commits, the content of an
/// older format is saved beside the file.
pub(super) async fn migrate_schema(
    connection: &mut SqliteConnection,
    location: &Location,
    path: &Path,
    format: i64,
    keys: &KeyRing,
) -> Result<(), SqlError> {
    let map_error = |error: sqlx::Error| location.map_error(&error);
    // The store runs checkpoints itself, so that it gets their errors.
    let settings = "PRAGMA journal_mode = wal; PRAGMA synchronous = full; PRAGMA wal_autocheckpoint = 0; \
                    PRAGMA journal_size_limit = 67108864;";
    connection.execute(sqlx::raw_sql(settings)).await.map_err(map_error)?;
    if format == MIGRATIONS.len() as i64 {
        return Ok(());
    }
    let mut transaction = connection.begin().await.map_err(map_error)?;
    for (step, number) in MIGRATIONS.iter().zip(1..).skip(usize::try_from(format).unwrap_or_default()) {
        let sql = format!("{step}; PRAGMA application_id = {APPLICATION_ID}; PRAGMA user_version = {number};");
        transaction.execute(sqlx::raw_sql(AssertSqlSafe(sql))).await.map_err(map_error)?;
    }
    if let Some(former) = u32::try_from(format).ok().filter(|former| *former > 0) {
        sealed_by(&mut transaction, location, keys).await?;
        let loaded = read(&mut transaction, location, keys).await?;
        save_before_migration(&InitialState(loaded.state), keys, path, former)?;
    }
    transaction.commit().await.map_err(map_error)
}

/// Reads the whole log.
pub(super) async fn read(
    connection: &mut SqliteConnection,
    location: &Location,
    keys: &KeyRing,
) -> Result<LoadedState, SqlError> {
    let map_error = |error: sqlx::Error| location.map_error(&error);
    let unsigned = |number: i64| u64::try_from(number).map_err(|_| location.damaged(format!("{number} is negative")));
    let head = sqlx::query_as("SELECT oldest, time, term FROM head").fetch_optional(&mut *connection).await;
    let head: Option<(i64, i64, i64)> = head.map_err(map_error)?;
    let (oldest, time, term) = head.ok_or_else(|| location.damaged("the head row is missing"))?;
    let mut loaded =
        LoadedState::since(Revision(unsigned(oldest)?), Time::from_micros(time), unsigned(term)?, keys.clone());
    let page = format!("SELECT {COLUMNS} FROM log WHERE revision > ? ORDER BY revision LIMIT {PAGE_ROWS}");
    let mut after = 0;
    loop {
        let rows =
            sqlx::query(AssertSqlSafe(&*page)).bind(after).fetch_all(&mut *connection).await.map_err(map_error)?;
        let Some(last) = rows.last() else { return Ok(loaded) };
        for row in &rows {
            let row = decode_row(row).map_err(|error| location.damaged(error))?;
            loaded.apply_row(&row).map_err(|reason| location.damaged(reason))?;
        }
        after = last.try_get(0).map_err(map_error)?;
    }
}

fn decode_row(row: &SqliteRow) -> Result<Row<'_>, sqlx::Error> {
    Ok(Row {
        revision: row.try_get(0)?,
        time: row.try_get(1)?,
        kind: row.try_get(2)?,
        namespace: row.try_get(3)?,
        name: row.try_get(4)?,
        object: row.try_get(5)?,
        actor: row.try_get(6)?,
        request: row.try_get(7)?,
    })
}
