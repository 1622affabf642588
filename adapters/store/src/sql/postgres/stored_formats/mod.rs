//! Brings older tables up to date when the store opens, so that the rest of the code knows only the current schema. Each
//! numbered SQL file upgrades the schema by one version, and a new database runs them all.

use super::session::Location;
use super::{is_sealed, read_rows};
use crate::keys::KeyRing;
use crate::memory::InitialState;
use crate::migration_backup::save_before_migration;
use crate::sql::SqlError;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _};

/// Schema migrations. The head of the log has the number of applied ones.
const MIGRATIONS: &[&str] = &[
    include_str!("1.sql"),
    include_str!("2.sql"),
    include_str!("3.sql"),
    include_str!("4.sql"),
    include_str!("5.sql"),
];

/// Applies the missing schema migrations in one transaction. Before it commits, the content of an
/// older format is saved beside the keys.
pub(super) async fn migrate_schema(
    connection: &mut PgConnection,
    location: &Location,
    keys: &KeyRing,
) -> Result<(), SqlError> {
    let map_error = |error: sqlx::Error| location.map_error(&error);
    let exists = sqlx::query_scalar("SELECT to_regclass('steersman_head') IS NOT NULL");
    let format: i64 = match exists.fetch_one(&mut *connection).await.map_err(map_error)? {
        false => 0,
        true => {
            let format = sqlx::query_scalar("SELECT format FROM steersman_head").fetch_one(&mut *connection);
            format.await.map_err(map_error)?
        }
    };
    let known = MIGRATIONS.len() as i64;
    if format > known {
        return Err(SqlError::Newer { place: location.0.clone(), found: format, known });
    }
    if format == known {
        return Ok(());
    }
    let mut transaction = connection.begin().await.map_err(map_error)?;
    let former = u32::try_from(format).ok().filter(|former| *former > 0);
    if former.is_some() {
        // Servers of an older version may still write.
        let lock = sqlx::raw_sql("LOCK TABLE steersman_head IN EXCLUSIVE MODE");
        transaction.execute(lock).await.map_err(map_error)?;
    }
    for (step, number) in MIGRATIONS.iter().zip(1..).skip(usize::try_from(format).unwrap_or_default()) {
        let sql = format!("{step}; UPDATE steersman_head SET format = {number};");
        transaction.execute(sqlx::raw_sql(AssertSqlSafe(sql))).await.map_err(map_error)?;
    }
    if let Some(former) = former {
        is_sealed(&mut transaction, location, keys).await?;
        let loaded = read_rows(&mut transaction, location, keys).await?;
        save_before_migration(&InitialState(loaded.state), keys, &keys.path().with_file_name("postgres"), former)?;
    }
    transaction.commit().await.map_err(map_error)
}
