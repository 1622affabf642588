//! Imports the journal that a build without SQLite has left in the data directory.

use crate::keys::KeyRing;
use crate::memory::{MemoryStore, State, has_plain_secrets};
use crate::sql::SqlError;
use crate::sql::import::import_state;
use crate::sql::load::LoadedState;
use crate::sql::sqlite::{Sqlite, open};
use std::path::Path;
use steersman_domain::Revision;

/// Opens an SQLite file. If the file is empty and `journal` exists, imports the journal and then renames it.
pub(in crate::sql) async fn open_and_import(
    path: &Path,
    journal: &Path,
    keys: KeyRing,
) -> Result<(Sqlite, LoadedState), SqlError> {
    let backup = journal.with_extension("before-sqlite");
    if has_plain_secrets(&backup) {
        // Opening the journal rewrites it with encrypted Secrets.
        MemoryStore::open_with(&backup, keys.clone())?;
    }
    let (mut log, mut loaded) = open(path, keys.clone()).await?;
    if journal.exists() && loaded.revision() == Revision(0) {
        let before = State::restored(MemoryStore::open_with(journal, keys)?.current_state());
        loaded = import_state(&mut log, &loaded, &before).await?;
        std::fs::rename(journal, &backup)
            .map_err(|error| SqlError::Unavailable { place: backup.display().to_string(), what: error.to_string() })?;
    }
    Ok((log, loaded))
}
