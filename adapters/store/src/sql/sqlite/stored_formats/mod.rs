//! Brings older data up to date when the store opens, so that the rest of the code knows only the current schema. Each
//! numbered SQL file upgrades the schema by one version, and a new file runs them all.

pub(super) mod journal;

use super::error::Location;
use super::startup::{read, sealed_by};
use crate::keys::KeyRing;
use crate::memory::InitialState;
use crate::migration_backup::save_before_migration;
use crate::sql::SqlError;
use sqlx::sqlite::SqliteConnection;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _};
use std::path::Path;

/// SQLite `application_id` of a Steersman store: `Ster`.
const APPLICATION_ID: i64 = 0x5374_6572;

/// Schema migrations. The file's `user_version` is the number of applied ones.
const MIGRATIONS: &[&str] =
    &[include_str!("1.sql"), include_str!("2.sql"), include_str!("3.sql"), include_str!("4.sql")];

/// Returns the file's format, or 0 if it is empty. Call this before writing anything, because it rejects newer formats
/// and other programs' databases.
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
