//! Online migration of a store to another database. Reads and watches use the in-memory copy and
//! are not affected. Writes wait until the new database has all data, the data are verified, and it
//! replaces the old one.

use super::SqlError;
use super::import::{ImportLog, import_state};
use super::log::Log;
use super::writer::{Writer, WriterState};
use crate::keys::KeyRing;
use crate::memory::{MemoryStore, State};
use async_trait::async_trait;
use std::io;
use steersman_domain::Revision;

/// Target of a migration.
pub(super) enum Target {
    #[cfg(feature = "sqlite")]
    Sqlite(std::path::PathBuf),
    #[cfg(feature = "postgres")]
    Postgres(String),
}

/// Writes a note beside the old database with the new location. It is written before the first
/// write to the new database, so that no later start uses the old data.
pub(super) type WriteNote = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// Writer for the new database.
#[async_trait]
pub(super) trait MigratedWriter: Send {
    /// Runs the writer until all senders are dropped.
    async fn run(self: Box<Self>, state: WriterState);

    /// Empties the database again and releases it.
    async fn abort(self: Box<Self>);
}

/// A log that has all data.
struct MigratedLog<L> {
    log: L,
    superseded: Vec<Revision>,
}

impl Target {
    /// Copies the current state to an empty database and writes the note. There must be no
    /// concurrent writes.
    pub(super) async fn migrate(
        self,
        keys: KeyRing,
        view: &MemoryStore,
        note: WriteNote,
    ) -> Result<Box<dyn MigratedWriter>, SqlError> {
        let writer = self.import(keys, &view.initial_state().0).await?;
        if let Err(error) = note() {
            writer.abort().await;
            return Err(SqlError::Note(error));
        }
        Ok(writer)
    }

    async fn import(self, keys: KeyRing, state: &State) -> Result<Box<dyn MigratedWriter>, SqlError> {
        match self {
            #[cfg(feature = "sqlite")]
            Target::Sqlite(path) => {
                let (mut log, loaded) = super::sqlite::open(&path, keys).await?;
                let superseded = import_state(&mut log, &loaded, state).await?.superseded;
                Ok(Box::new(MigratedLog { log, superseded }))
            }
            #[cfg(feature = "postgres")]
            Target::Postgres(url) => {
                let (mut log, loaded, _) = super::postgres::open(&url, keys, true).await?;
                let superseded = import_state(&mut log, &loaded, state).await?.superseded;
                Ok(Box::new(MigratedLog { log, superseded }))
            }
        }
    }
}

#[async_trait]
impl<L: Log + ImportLog> MigratedWriter for MigratedLog<L> {
    async fn run(self: Box<Self>, state: WriterState) {
        Writer::new(self.log, state).with_superseded(self.superseded).run().await;
    }

    async fn abort(mut self: Box<Self>) {
        self.log.clear().await;
        self.log.close().await;
    }
}
