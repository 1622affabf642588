//! The file that identifies this server in its Raft cluster, and records the format of the data
//! directory.

use super::GroupError;
use super::formats::FORMAT;
use serde::{Deserialize, Serialize};
use std::path::Path;
use steersman_http::auth::pki::{PkiError, write_private};
use steersman_raft::MemberId;

/// Name of the file in the data directory.
pub(super) const MEMBER_FILE: &str = "member.json";
/// Member ID of the first server. The others use the revision of their join token, which is always
/// greater.
pub(super) const FIRST_MEMBER_ID: MemberId = 1;
/// The part of the file that every release can read. A file without a format has version 1.
#[derive(Deserialize)]
struct FormatHeader {
    #[serde(default)]
    format: u32,
}

/// The identity of this server in the Raft cluster.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Identity {
    #[serde(default)]
    format: u32,
    pub(super) id: MemberId,
    /// While joining: the existing servers, as member ID, name and address.
    #[serde(default)]
    pub(super) servers: Vec<(MemberId, String, String)>,
}

impl Identity {
    pub(super) fn new(id: MemberId, servers: Vec<(MemberId, String, String)>) -> Self {
        Identity { format: FORMAT, id, servers }
    }

    /// Reads the file. Returns `None` if the directory has none.
    ///
    /// # Errors
    /// When a newer release wrote it, or it is unreadable. Do not open any other file of the member
    /// then.
    pub(super) fn read(directory: &Path) -> Result<Option<Self>, GroupError> {
        Self::read_up_to(directory, FORMAT)
    }

    /// As [`Identity::read`], for a release that supports formats up to `known`.
    pub(super) fn read_up_to(directory: &Path, known: u32) -> Result<Option<Self>, GroupError> {
        let path = directory.join(MEMBER_FILE);
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(GroupError::Io { path, source }),
        };
        // The format is checked first: the rest may have a different structure.
        if let Ok(FormatHeader { format }) = serde_json::from_str(&text)
            && format > known
        {
            return Err(GroupError::Newer { path: directory.to_owned(), found: format, known });
        }
        serde_json::from_str(&text).map(Some).map_err(|_| GroupError::Unreadable { path })
    }

    /// Returns the format of the data directory.
    pub(super) fn format(&self) -> u32 {
        // The first releases wrote none.
        self.format.max(1)
    }

    /// Writes the format of a migrated data directory.
    ///
    /// # Errors
    /// When the file cannot be read or written.
    pub(super) fn write_format(directory: &Path, format: u32) -> Result<(), GroupError> {
        let Some(identity) = Self::read_up_to(directory, format)? else { return Ok(()) };
        let saved = Identity { format, ..identity }.save(directory);
        saved
            .map_err(|error| GroupError::Io { path: directory.join(MEMBER_FILE), source: std::io::Error::other(error) })
    }

    pub(super) fn save(&self, directory: &Path) -> Result<(), PkiError> {
        write_private(&directory.join(MEMBER_FILE), &serde_json::to_string(self).expect("strings always serialize"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_format_is_not_reported_as_damage() {
        let dir = tempfile::tempdir().expect("a folder");
        let read = |text: &str| {
            std::fs::write(dir.path().join(MEMBER_FILE), text).expect("written");
            Identity::read(dir.path())
        };
        assert!(
            matches!(read(r#"{"id": 7}"#), Ok(Some(Identity { id: 7, .. }))),
            "as it was before there was a format"
        );
        assert!(matches!(read(r#"{"format": 2, "member": "b"}"#), Err(GroupError::Newer { found: 2, known: 1, .. })));
        assert!(matches!(read(r#"{"format": 1, "member": "b"}"#), Err(GroupError::Unreadable { .. })));
        Identity::new(8, Vec::new()).save(dir.path()).expect("written");
        let saved = std::fs::read_to_string(dir.path().join(MEMBER_FILE)).expect("a file");
        assert_eq!(saved, r#"{"format":1,"id":8,"servers":[]}"#);
    }
}
