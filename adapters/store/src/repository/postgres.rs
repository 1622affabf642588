//! Repositories in a table of their own, so that they can share a database with anything else.

use super::{check_revision, stamped};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sqlx::postgres::PgPoolOptions;
use sqlx::{Executor as _, PgPool};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::RepositoryError;
use steersman_domain::{Key, Resource, Revision, Str};

/// Time to wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The lock orders programs that start at once. The collation gives the order of keys.
const SCHEMA: &str = r#"SELECT pg_advisory_xact_lock(hashtext('steersman_repository'));
    CREATE SEQUENCE IF NOT EXISTS steersman_repository_revision;
    CREATE TABLE IF NOT EXISTS steersman_repository (kind text, namespace text COLLATE "C", name text COLLATE "C",
        revision bigint NOT NULL, object text NOT NULL, PRIMARY KEY (kind, namespace, name))"#;
const GET: &str = "SELECT object FROM steersman_repository WHERE kind = $1 AND namespace = $2 AND name = $3";
const LIST: &str = "SELECT object FROM steersman_repository WHERE kind = $1 AND ($2::text IS NULL OR namespace = $2) ORDER BY namespace, name";
const INSERT: &str = "INSERT INTO steersman_repository SELECT $1, $2, $3, $4, $5 WHERE $6 = 0 ON CONFLICT DO NOTHING";
const UPDATE: &str = "UPDATE steersman_repository SET revision = $4, object = $5 \
    WHERE kind = $1 AND namespace = $2 AND name = $3 AND revision = $6";
const DELETE: &str = "DELETE FROM steersman_repository WHERE kind = $1 AND namespace = $2 AND name = $3";

/// Pods and nodes in the table `steersman_repository` of a PostgreSQL database. Several programs can
/// use it at once, and clones share their connections.
#[derive(Clone)]
pub struct PostgresRepository(PgPool);

impl std::fmt::Debug for PostgresRepository {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PostgresRepository").finish_non_exhaustive()
    }
}

fn unavailable(error: impl std::fmt::Display) -> RepositoryError {
    RepositoryError::Unavailable(error.to_string())
}

fn decode<T: DeserializeOwned>(json: &str) -> Result<Arc<T>, RepositoryError> {
    serde_json::from_slice(json.as_bytes())
        .map(Arc::new)
        .map_err(|error| unavailable(format!("a stored object is damaged: {error}")))
}

impl PostgresRepository {
    /// Connects to `postgres://USER:PASSWORD@HOST:PORT/DATABASE`, and creates the table if it is missing.
    ///
    /// # Errors
    /// When the database is unreachable, or the user may not create the table.
    pub async fn connect(url: &str) -> Result<Self, RepositoryError> {
        let pool = PgPoolOptions::new().acquire_timeout(CONNECT_TIMEOUT).connect(url).await.map_err(unavailable)?;
        pool.execute(sqlx::raw_sql(SCHEMA)).await.map_err(unavailable)?;
        Ok(PostgresRepository(pool))
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, key: Key) -> Result<Option<Arc<T>>, RepositoryError> {
        let query = sqlx::query_scalar(GET).bind(key.kind.info().kind).bind(&*key.namespace).bind(&*key.name);
        let json: Option<String> = query.fetch_optional(&self.0).await.map_err(unavailable)?;
        json.as_deref().map(decode).transpose()
    }

    pub(super) async fn all<T: Resource + DeserializeOwned>(
        &self,
        namespace: Option<Str>,
    ) -> Result<Vec<Arc<T>>, RepositoryError> {
        let query = sqlx::query_scalar(LIST).bind(T::KIND.info().kind).bind(namespace.as_deref());
        let rows: Vec<String> = query.fetch_all(&self.0).await.map_err(unavailable)?;
        rows.iter().map(|json| decode(json)).collect()
    }

    pub(super) async fn put<T: Resource + Serialize + DeserializeOwned>(
        &self,
        object: T,
    ) -> Result<Arc<T>, RepositoryError> {
        let key = object.key();
        let expected = object.meta().resource_version;
        let next = sqlx::query_scalar("SELECT nextval('steersman_repository_revision')");
        let revision: i64 = next.fetch_one(&self.0).await.map_err(unavailable)?;
        let object = stamped(object, revision.unsigned_abs());
        let write = sqlx::query(if expected == Revision(0) { INSERT } else { UPDATE });
        let write = write.bind(key.kind.info().kind).bind(&*key.namespace).bind(&*key.name).bind(revision);
        let write = write.bind(serde_json::to_string(&object).map_err(unavailable)?).bind(expected.0.cast_signed());
        if write.execute(&self.0).await.map_err(unavailable)?.rows_affected() == 1 {
            return Ok(object);
        }
        let found = self.get::<T>(key.clone()).await?.map(|found| found.meta().resource_version);
        // It passes only if the object that had the name is gone by now.
        check_revision(&key, expected, found).and(Err(RepositoryError::AlreadyExists(key.to_string())))
    }

    pub(super) async fn delete(&self, key: Key) -> Result<(), RepositoryError> {
        let delete = sqlx::query(DELETE).bind(key.kind.info().kind).bind(&*key.namespace).bind(&*key.name);
        match delete.execute(&self.0).await.map_err(unavailable)?.rows_affected() {
            0 => Err(RepositoryError::NotFound(key.to_string())),
            _ => Ok(()),
        }
    }
}
