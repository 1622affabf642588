//! Saved states of stores in an older format, written before a migration. The version that wrote
//! the store can load them again.
//!
//! Each store's `stored_formats` module calls [`save_before_migration`] before it commits a migration.

use crate::keys::KeyRing;
use crate::memory::{InitialState, State};
use crate::migration_error::MigrationBackupError;
use crate::state_file::{StateFileError, StateText};
use crate::whole_file::write_whole;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use steersman_domain::ports::ListPage;

/// Saves the content of a store to `STORE.format-N.state` before its migration, and logs how to go
/// back.
///
/// # Errors
/// Fails if the copy cannot be written. In that case, the migration must not continue.
pub(crate) fn save_before_migration(
    initial: &InitialState,
    keys: &KeyRing,
    store: &Path,
    format: u32,
) -> Result<PathBuf, MigrationBackupError> {
    let mut path = store.as_os_str().to_owned();
    path.push(format!(".format-{format}.state"));
    let path = PathBuf::from(path);
    let failed = |source| MigrationBackupError { format, path: path.clone(), source };
    let mut chunks = text(&initial.0, keys).map_err(|error| failed(io::Error::other(error)))?;
    write_whole(&path, |file| chunks.try_for_each(|chunk| file.write_all(&chunk))).map_err(failed)?;
    tracing::warn!(
        "migrating {} from format {format}, which older versions of steer cannot read afterwards; to go back, install the \
            old version and run `steer backup restore {}`",
        store.display(),
        path.display()
    );
    Ok(path)
}

/// Returns a state as text.
fn text(state: &State, keys: &KeyRing) -> Result<StateText, StateFileError> {
    let items = state.current.objects().cloned().collect();
    let revision = state.current.revision;
    Ok(StateText::new(ListPage { items, revision, remaining: 0 }, state.current.time, Some(keys.clone()))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MemoryStore, StateFile};

    #[test]
    fn a_copy_that_cannot_be_written_is_an_error() {
        let dir = tempfile::tempdir().expect("a folder");
        let keys = KeyRing::open(dir.path().join("keys")).expect("readable");
        let initial = MemoryStore::new().initial_state();
        let saved = save_before_migration(&initial, &keys, &dir.path().join("store"), 7).expect("written");
        assert!(saved.ends_with("store.format-7.state"));
        assert!(StateFile::read(&std::fs::read_to_string(saved).expect("there")).is_ok());
        let nowhere = dir.path().join("missing/store");
        let refused = save_before_migration(&initial, &keys, &nowhere, 7).expect_err("no such folder").to_string();
        assert!(refused.contains("older format 7") && refused.contains("missing/store.format-7.state"), "{refused}");
    }
}
