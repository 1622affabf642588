//! The journal's format versions. Format 1 differs from format 2 only in that Secrets are in plain text. Opening a
//! journal always rewrites it, which converts it to the current format.

use super::InitialState;
use super::state::State;
use crate::keys::KeyRing;
use crate::lines::JournalError;
use crate::migration_backup::save_before_migration;
use serde::Deserialize;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

/// The format that this release writes.
pub(super) const FORMAT: u32 = 2;

/// The first line of a journal.
#[derive(Deserialize)]
pub(super) struct Header {
    pub(super) format: u32,
    pub(super) revision: u64,
    pub(super) term: u64,
    /// Microseconds since the Unix epoch.
    pub(super) time: i64,
    /// Number of following lines with one object each.
    pub(super) objects: usize,
}

/// Returns whether a file is a journal in format 1.
pub(crate) fn has_plain_secrets(path: &Path) -> bool {
    let Ok(file) = File::open(path) else { return false };
    let mut first = String::new();
    let read = BufReader::new(file).read_line(&mut first);
    read.is_ok() && serde_json::from_str::<Header>(&first).is_ok_and(|header| header.format < FORMAT)
}

/// Saves a copy of a journal's state if rewriting the journal will change its format.
pub(super) fn save_if_outdated(path: &Path, state: &State, keys: &KeyRing) -> Result<(), JournalError> {
    if has_plain_secrets(path) {
        save_before_migration(&InitialState(state.clone()), keys, path, FORMAT - 1)?;
    }
    Ok(())
}
