//! The data directory's format version. `member.json` records it, and it covers that file, the log and the snapshots.
//!
//! Every release so far writes format 1, so there is nothing to migrate. Raise the version for any change that older
//! releases would misread or damage, and save a copy of the objects before you convert a directory.

use super::error::GroupError;
use serde::Deserialize;
use std::path::Path;

/// The format that this release writes.
pub(super) const FORMAT: u32 = 1;

/// The part of `member.json` that every release can read.
#[derive(Deserialize)]
struct FormatHeader {
    format: u32,
}

/// Rejects a `member.json` from a newer release. A file without a version has format 1.
pub(super) fn check(directory: &Path, text: &str) -> Result<(), GroupError> {
    match serde_json::from_str::<FormatHeader>(text) {
        Ok(FormatHeader { format }) if format > FORMAT => {
            Err(GroupError::Newer { path: directory.to_owned(), found: format, known: FORMAT })
        }
        Ok(_) | Err(_) => Ok(()),
    }
}
