//! Initial content for the tables of a PostgreSQL store.

use super::rows::{Columns, PAGE_ROWS};
use super::{Postgres, read};
use crate::keys::KeyRing;
use crate::memory::State;
use crate::sql::SqlError;
use crate::sql::import::ImportLog;
use crate::sql::load::LoadedState;
use crate::sql::log::{EncodedObjects, LogError, signed};
use async_trait::async_trait;
use sqlx::postgres::PgConnection;
use sqlx::{Connection as _, Executor as _};

/// Writes a state. Returns whether the tables were empty and unused by other servers.
async fn write_state(connection: &mut PgConnection, keys: &KeyRing, state: &State) -> Result<bool, sqlx::Error> {
    const HEAD: &str =
        "UPDATE steersman_head SET revision = $1, oldest = $2, time = $3, term = $4 WHERE revision = 0 AND oldest = 0";
    const INSERT: &str = "INSERT INTO steersman_log (revision, time, kind, namespace, name, object, actor, request) \
        SELECT * FROM unnest($1::bigint[], $2::bigint[], $3::text[], $4::text[], $5::text[], $6::text[], $7::text[], \
        $8::bigint[])";
    let mut transaction = connection.begin().await?;
    let head = sqlx::query(HEAD).bind(signed(state.current.revision.0)).bind(signed(state.oldest.0));
    let time = state.time_of(state.oldest).unwrap_or_default();
    let head = head.bind(time.micros()).bind(signed(state.current.term));
    if transaction.execute(head).await?.rows_affected() == 0 {
        return Ok(false);
    }
    for chunk in state.rows().chunks(usize::try_from(PAGE_ROWS).unwrap_or(usize::MAX)) {
        let texts = EncodedObjects::new(chunk, keys);
        let columns = Columns::new(texts.rows(chunk));
        let insert = sqlx::query(INSERT).bind(&columns.revisions[..]).bind(&columns.times[..]).bind(&columns.kinds[..]);
        let insert = insert.bind(&columns.namespaces[..]).bind(&columns.names[..]).bind(&columns.objects[..]);
        let insert = insert.bind(&columns.actors[..]).bind(&columns.requests[..]);
        transaction.execute(insert).await?;
    }
    // The next leader's term must be higher than all earlier ones.
    let leader = sqlx::query("UPDATE steersman_leader SET term = greatest(term, $1)").bind(signed(state.current.term));
    transaction.execute(leader).await?;
    transaction.commit().await?;
    Ok(true)
}

impl Postgres {
    fn unavailable(&self, error: LogError) -> SqlError {
        let (LogError::Refused(reason) | LogError::OutcomeUnknown(reason) | LogError::Fatal(reason)) = error else {
            return SqlError::Occupied { place: self.location() };
        };
        SqlError::Unavailable { place: self.location(), what: reason }
    }
}

#[async_trait]
impl ImportLog for Postgres {
    async fn import(&mut self, state: &State) -> Result<LoadedState, SqlError> {
        let location = self.session.location().clone();
        let connection = self.session.connection().await;
        let mut connection = connection.map_err(|error| self.unavailable(error))?;
        let was_empty =
            write_state(&mut connection, &self.keys, state).await.map_err(|error| location.map_error(&error))?;
        if !was_empty {
            return Err(SqlError::Occupied { place: self.location() });
        }
        let loaded = read(&mut connection, &location, &self.keys).await?;
        self.term = loaded.state.current.term;
        let returned = self.session.handle_response(connection, Ok(()));
        returned.map_err(|error| self.unavailable(error))?;
        Ok(loaded)
    }

    async fn clear(&mut self) {
        const CLEAR: &str = "DELETE FROM steersman_log; \
            UPDATE steersman_head SET revision = 0, oldest = 0, time = 0, term = 0;";
        if let Ok(mut connection) = self.session.connection().await {
            let cleared = connection.execute(sqlx::raw_sql(CLEAR)).await;
            // Remaining data are detected at the next start.
            let _ignored = self.session.handle_response(connection, cleared);
        }
    }

    fn location(&self) -> String {
        self.session.location().0.clone()
    }
}
