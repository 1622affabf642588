//! Initialization of a database log with the content of another store: a journal, a saved state, or
//! a store that is being replaced.

use super::SqlError;
use super::load::LoadedState;
use super::log::Log;
use crate::memory::State;
use async_trait::async_trait;
use steersman_domain::Revision;

/// A log that supports initial content.
#[async_trait]
pub(super) trait ImportLog: Log {
    /// Writes a state to an empty log, and returns the content that the log then has.
    async fn import(&mut self, state: &State) -> Result<LoadedState, SqlError>;

    /// Empties the log, as far as possible.
    async fn clear(&mut self);

    /// Returns the location for messages.
    fn location(&self) -> String;
}

/// Writes a state to an empty log and verifies the result.
pub(super) async fn import_state(
    log: &mut impl ImportLog,
    loaded: &LoadedState,
    state: &State,
) -> Result<LoadedState, SqlError> {
    if loaded.revision() != Revision(0) {
        return Err(SqlError::Occupied { place: log.location() });
    }
    let loaded = log.import(state).await?;
    if !loaded.state.has_same_content(state) {
        log.clear().await;
        let reason = "verification failed: the written data differ from their source".into();
        return Err(SqlError::Damaged { place: log.location(), what: reason });
    }
    Ok(loaded)
}
