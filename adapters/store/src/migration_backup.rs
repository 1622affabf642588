//! Saved states of stores in an older format, written before a migration. The version that wrote
//! the store can load them again.
//!
//! A migration calls [`save_before_migration`] before it commits. The database stores do so for every step
//! that is added to their lists, in the transaction of these steps.

use crate::keys::KeyRing;
use crate::memory::{InitialState, State};
use crate::migration_error::MigrationBackupError;
use crate::state_file::{StateFileError, StateText};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use steersman_domain::ports::ListPage;

/// Writes a file with mode 0600 atomically: temporary file, sync, rename.
///
/// # Errors
/// Errors of `write` and of the system. The old file stays unchanged.
pub fn write_whole<T>(path: &Path, write: impl FnOnce(&mut File) -> io::Result<T>) -> io::Result<T> {
    let mut temp = path.as_os_str().to_owned();
    temp.push(".new");
    let temp = PathBuf::from(temp);
    let mut options = OpenOptions::new();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&temp)?;
    let written = write(&mut file).and_then(|written| file.sync_all().map(|()| written));
    let written = written.and_then(|written| fs::rename(&temp, path).map(|()| written));
    if written.is_err() {
        // The disk may be full.
        let _ignored = fs::remove_file(&temp);
    }
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    written.and_then(|written| File::open(dir)?.sync_all().map(|()| written))
}

/// Saves the content of a store to `STORE.format-N.state` before its migration, and logs how to go
/// back.
///
/// # Errors
/// When the copy cannot be written. The migration must not go on then.
pub fn save_before_migration(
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
            old version, move the store away and run `steer state load {}`",
        store.display(),
        path.display()
    );
    Ok(path)
}

/// Returns a state as text.
fn text(state: &State, keys: &KeyRing) -> Result<StateText, StateFileError> {
    let (items, revision) = (state.current.objects().cloned().collect(), state.current.revision);
    Ok(StateText::new(ListPage { items, revision, remaining: 0 }, state.current.time, Some(keys.clone()))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MemoryStore, StateFile};

    #[test]
    fn a_file_is_written_completely_or_not_at_all() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("a");
        write_whole(&path, |file| file.write_all(b"first")).expect("written");
        let failed =
            write_whole(&path, |file| file.write_all(b"sec").and_then(|()| Err::<(), _>(io::Error::other("full"))));
        assert!(failed.is_err());
        assert_eq!(fs::read(&path).expect("there"), b"first");
        assert_eq!(fs::read_dir(dir.path()).expect("a folder").count(), 1, "nothing half is left");
    }

    #[test]
    fn a_copy_that_cannot_be_written_is_an_error() {
        let dir = tempfile::tempdir().expect("a folder");
        let keys = KeyRing::open(dir.path().join("keys")).expect("readable");
        let initial = MemoryStore::new().initial_state();
        let saved = save_before_migration(&initial, &keys, &dir.path().join("store"), 7).expect("written");
        assert!(saved.ends_with("store.format-7.state"));
        assert!(StateFile::read(&fs::read_to_string(saved).expect("there")).is_ok());
        let nowhere = dir.path().join("missing/store");
        let refused = save_before_migration(&initial, &keys, &nowhere, 7).expect_err("no such folder").to_string();
        assert!(refused.contains("older format 7") && refused.contains("missing/store.format-7.state"), "{refused}");
    }
}
