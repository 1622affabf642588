//! Recognises a connection pooler in transaction or statement mode, such as PgBouncer. The store needs sessions of its
//! own for locks and notifications, and a lock taken through a pooler would stay behind on a pooled connection.

use super::super::SqlError;
use super::session::{Location, with_timeout};
use sqlx::postgres::{PgConnectOptions, PgConnection};
use sqlx::{ConnectOptions as _, Connection as _, Executor as _, Row as _};

/// Returns the process that serves a connection. This uses no prepared statement, since those may not work either.
async fn backend(connection: &mut PgConnection) -> Result<i32, sqlx::Error> {
    connection.fetch_one(sqlx::raw_sql("SELECT pg_backend_pid()")).await?.try_get(0)
}

/// Returns whether two connections each keep a process to themselves. A pool either reuses the process that it got back
/// last, which the two then share, or hands out a different one each time.
async fn are_sessions(first: &mut PgConnection, options: &PgConnectOptions) -> Result<bool, sqlx::Error> {
    let mut second = options.connect().await?;
    let own = [backend(first).await?, backend(&mut second).await?];
    let mut are_sessions = own[0] != own[1];
    for _ in 0..2 {
        are_sessions &= own[1] == backend(&mut second).await? && own[0] == backend(first).await?;
    }
    second.close().await?;
    Ok(are_sessions)
}

/// Fails if `connection` goes through a pooler that does not keep sessions. Call it before taking any lock.
pub(super) async fn reject(
    connection: &mut PgConnection,
    options: &PgConnectOptions,
    location: &Location,
) -> Result<(), SqlError> {
    if with_timeout(are_sessions(connection, options)).await.map_err(|error| location.map_error(&error))? {
        return Ok(());
    }
    let what = "the address belongs to a connection pooler in transaction mode, such as PgBouncer, but the store needs \
        sessions of its own: connect to PostgreSQL directly, or use the pooler's session mode";
    Err(SqlError::Unavailable { place: location.0.clone(), what: what.into() })
}
