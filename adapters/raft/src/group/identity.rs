//! The file that identifies this server in its Raft cluster, and records the format of the data
//! directory.

use super::error::GroupError;
use super::stored_formats::{self, FORMAT};
use crate::types::MemberId;
use serde::{Deserialize, Serialize};
use std::io::Write as _;
use std::path::Path;
use steersman_store::write_whole;

/// Name of the file in the data directory.
pub(super) const MEMBER_FILE: &str = "member.json";
/// Member ID of the first server. The others use the revision of their join token, which is always
/// greater.
pub(super) const FIRST_MEMBER_ID: MemberId = 1;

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
    /// Fails if a newer release wrote the file, or if it is unreadable. In that case, do not open any other file.
    pub(super) fn read(directory: &Path) -> Result<Option<Self>, GroupError> {
        let path = directory.join(MEMBER_FILE);
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(GroupError::Io { path, source }),
        };
        // Check the format first, because a newer file may have a different structure.
        stored_formats::check(directory, &text)?;
        serde_json::from_str(&text).map(Some).map_err(|_| GroupError::Unreadable { path })
    }

    pub(super) fn save(&self, directory: &Path) -> Result<(), GroupError> {
        let path = directory.join(MEMBER_FILE);
        let text = serde_json::to_string(self).expect("strings always serialize");
        write_whole(&path, |file| file.write_all(text.as_bytes())).map_err(|source| GroupError::Io { path, source })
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
