//! Replaces the content of a database. The new tables are filled in a schema of their own, and then
//! swapped with the old ones in one transaction.

use super::url::parse_url;
use super::{CREATE_SCHEMA, LOCK};
use crate::keys::KeyRing;
use crate::memory::InitialState;
use crate::sql::{SqlError, SqlStore};
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, Executor as _};
use steersman_domain::Time;

/// Name prefix of schemas with old tables, followed by the time.
const OLD_SCHEMA_PREFIX: &str = "steersman_before_";

/// Fails with `lock_not_available` if a server was present within the last 15 seconds.
const CHECK_UNUSED: &str = "DO $$ BEGIN IF to_regclass('steersman_server') IS NOT NULL THEN IF EXISTS \
    (SELECT 1 FROM steersman_server WHERE seen > clock_timestamp() - interval '15 s') \
    THEN RAISE EXCEPTION 'a server has it' USING ERRCODE = '55P03'; END IF; END IF; END $$;";

/// Moves the old tables to the schema `backup`, and those of the schema `new` to their place. Terms of
/// leaders stay monotonic.
fn swap(new: &str, backup: &str) -> String {
    format!(
        "BEGIN; SET LOCAL lock_timeout = '3s'; {CHECK_UNUSED} CREATE SCHEMA {backup}; \
         DO $$ DECLARE here text := current_schema(); moved text; BEGIN \
           FOR moved IN SELECT tablename FROM pg_tables WHERE schemaname = here AND starts_with(tablename::text, 'steersman_') LOOP \
             EXECUTE format('ALTER TABLE %I.%I SET SCHEMA {backup}', here, moved); END LOOP; \
           FOR moved IN SELECT tablename FROM pg_tables WHERE schemaname = '{new}' LOOP \
             EXECUTE format('ALTER TABLE {new}.%I SET SCHEMA %I', moved, here); END LOOP; \
           IF to_regclass('{backup}.steersman_leader') IS NOT NULL THEN \
             EXECUTE 'UPDATE steersman_leader SET term = greatest(term, (SELECT max(term) FROM {backup}.steersman_leader))'; END IF; \
           IF NOT EXISTS (SELECT 1 FROM pg_tables WHERE schemaname = '{backup}') THEN EXECUTE 'DROP SCHEMA {backup}'; END IF; \
         END $$; DROP SCHEMA {new}; COMMIT;"
    )
}

/// Replaces the content of a database. Returns the schema that now holds the old tables, if there were any.
pub(in crate::sql) async fn replace(
    url: &str,
    keys: KeyRing,
    initial: &InitialState,
    now: Time,
) -> Result<Option<String>, SqlError> {
    let backup = format!("{OLD_SCHEMA_PREFIX}{}", now.to_string().replace(['-', ':'], "").to_lowercase());
    let (options, location) = parse_url(url)?;
    let map_error = |error: sqlx::Error| location.map_error(&error);
    let mut connection = options.connect().await.map_err(map_error)?;
    super::pooler::reject(&mut connection, &options, &location).await?;
    connection.execute(sqlx::raw_sql(CREATE_SCHEMA)).await.map_err(map_error)?;
    connection.execute(sqlx::raw_sql(LOCK)).await.map_err(map_error)?;
    connection.execute(sqlx::raw_sql(CHECK_UNUSED)).await.map_err(map_error)?;
    let name = sqlx::query_scalar("SELECT 'steersman_new_' || md5(current_schema())");
    let new: String = name.fetch_one(&mut connection).await.map_err(map_error)?;
    // An interrupted attempt may have left it.
    let clear = format!("DROP SCHEMA IF EXISTS {new} CASCADE");
    connection.execute(sqlx::raw_sql(AssertSqlSafe(clear.as_str()))).await.map_err(map_error)?;
    let separator = if url.contains('?') { '&' } else { '?' };
    let filled = SqlStore::postgres_from(&format!("{url}{separator}options[search_path]={new}"), keys, initial).await;
    match filled {
        Ok(store) => store.close().await,
        Err(error) => {
            let _retried_next_time = connection.execute(sqlx::raw_sql(AssertSqlSafe(clear.as_str()))).await;
            return Err(error);
        }
    }
    connection.execute(sqlx::raw_sql(AssertSqlSafe(swap(&new, &backup)))).await.map_err(map_error)?;
    let had_tables = sqlx::query_scalar("SELECT to_regnamespace($1) IS NOT NULL").bind(backup.as_str());
    let had_tables: bool = had_tables.fetch_one(&mut connection).await.map_err(map_error)?;
    connection.close().await.map_err(map_error)?;
    Ok(had_tables.then_some(backup))
}

/// Returns the schemas that hold old tables, sorted by name.
pub(in crate::sql) async fn old_schemas(url: &str) -> Result<Vec<String>, SqlError> {
    let (options, location) = parse_url(url)?;
    let map_error = |error: sqlx::Error| location.map_error(&error);
    let mut connection = options.connect().await.map_err(map_error)?;
    let query = sqlx::query_scalar("SELECT nspname::text FROM pg_namespace WHERE starts_with(nspname, $1) ORDER BY 1");
    let names = query.bind(OLD_SCHEMA_PREFIX).fetch_all(&mut connection).await.map_err(map_error)?;
    connection.close().await.map_err(map_error)?;
    Ok(names)
}
