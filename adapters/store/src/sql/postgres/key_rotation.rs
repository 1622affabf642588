//! Key rotation for the Secrets in a database. The head of the log names the current key. Writes
//! that use another key are rejected, so that no Secret is missed when the key changes.

use super::session::Location;
use crate::keys::KeyRing;
use crate::sql::SqlError;
use crate::sql::log::{REENCRYPT_BATCH, reencrypted};
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _};

/// Sets the encryption key for all servers. Returns false if another key was chosen in the
/// meantime.
pub(super) async fn swap_active_key(
    connection: &mut PgConnection,
    former: &str,
    key: &str,
) -> Result<bool, sqlx::Error> {
    let update = sqlx::query("UPDATE steersman_head SET key = $2 WHERE key = $1").bind(former).bind(key);
    connection.execute(update).await.map(|result| result.rows_affected() > 0)
}

/// Re-encrypts all Secrets with the current key.
pub(super) async fn reencrypt_all(
    connection: &mut PgConnection,
    location: &Location,
    keys: &KeyRing,
) -> Result<(), SqlError> {
    let map_error = |error: sqlx::Error| location.map_error(&error);
    let page = format!(
        "SELECT revision, namespace, name, object FROM steersman_log \
         WHERE revision > $1 AND kind = 'Secret' AND object IS NOT NULL ORDER BY revision LIMIT {REENCRYPT_BATCH}"
    );
    let mut after = 0;
    let mut plain = false;
    loop {
        let rows = sqlx::query_as(AssertSqlSafe(&*page)).bind(after).fetch_all(&mut *connection).await;
        let rows: Vec<(i64, String, String, String)> = rows.map_err(map_error)?;
        let Some(last) = rows.last() else { break };
        let mut transaction = connection.begin().await.map_err(map_error)?;
        for (revision, namespace, name, written) in &rows {
            if let Some(sealed) = reencrypted(keys, namespace, name, written)? {
                plain |= written.starts_with('{');
                let update = sqlx::query("UPDATE steersman_log SET object = $1 WHERE revision = $2");
                transaction.execute(update.bind(sealed).bind(revision)).await.map_err(map_error)?;
            }
        }
        transaction.commit().await.map_err(map_error)?;
        after = last.0;
    }
    if plain {
        // The table's file still contains the old text.
        connection.execute(sqlx::raw_sql("VACUUM FULL steersman_log")).await.map_err(map_error)?;
    }
    Ok(())
}
