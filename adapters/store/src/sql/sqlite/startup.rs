//! Reads an existing file's rows and encryption key at startup.

use super::error::Location;
use crate::keys::KeyRing;
use crate::sql::SqlError;
use crate::sql::load::LoadedState;
use crate::sql::log::{COLUMNS, Row};
use sqlx::sqlite::{SqliteConnection, SqliteRow};
use sqlx::{AssertSqlSafe, Row as _};
use steersman_domain::{Revision, Time};

/// Number of rows to read at once at the start.
const PAGE_ROWS: i64 = 4096;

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
