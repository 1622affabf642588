//! The keys of an authority in one stage of its replacement, and their files.
//!
//! `ca.key` has the key that issues, and `ca.crt` all trusted certificates, beginning with the one of that key. Two
//! files cannot be replaced at once. So during a replacement `ca.rotation` has everything, and the other two are copies.

use super::{PkiError, invalid, lineage, new_authority, write_private};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::Path;
use steersman_application::authority::Stage;
use steersman_domain::Time;

const CERTIFICATE_FILE: &str = "ca.crt";
const KEY_FILE: &str = "ca.key";
const ROTATION_FILE: &str = "ca.rotation";

/// The certificate of one authority and its key, as PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pair {
    pub(super) certificate: String,
    pub(super) key: String,
}

/// The keys of a stage.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum KeySet {
    Single(Pair),
    Trusting { old: Pair, new: Pair, since: Time },
    Issuing { old: Pair, new: Pair },
}

/// Reason why an authority does not enter a stage.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RotationError {
    #[error("no CA rotation is in progress: run `steer authority add` first")]
    NotBegun,
    #[error("the old CA is still issuing certificates: run `steer authority switch` first")]
    NotSwitched,
    #[error("the previous CA rotation is not finished: run `steer authority retire` first")]
    Unfinished,
    #[error("this server's CAs differ from those of the server that sent the keys: see `steer authority status`")]
    OutOfOrder,
    #[error(transparent)]
    Pki(#[from] PkiError),
}

impl KeySet {
    /// Reads the files of a directory. Returns `None` if it has none.
    pub(super) fn read(directory: &Path) -> Result<Option<Self>, PkiError> {
        let is_present = |name: &str| !matches!(directory.join(name).try_exists(), Ok(false));
        let read = |name: &str| {
            let path = directory.join(name);
            fs::read_to_string(&path).map_err(|source| PkiError::Io { path, source })
        };
        if is_present(ROTATION_FILE) {
            let keys = serde_json::from_str(&read(ROTATION_FILE)?);
            return keys.map(Some).map_err(|error| invalid(ROTATION_FILE)(error.to_string()));
        }
        if !is_present(CERTIFICATE_FILE) && !is_present(KEY_FILE) {
            return Ok(None);
        }
        Ok(Some(KeySet::Single(Pair { certificate: read(CERTIFICATE_FILE)?, key: read(KEY_FILE)? })))
    }

    /// Writes the files. After a crash they have either these keys or the former ones.
    pub(super) fn write(&self, directory: &Path) -> Result<(), PkiError> {
        let rotation = directory.join(ROTATION_FILE);
        if self.stage() != Stage::Single {
            write_private(&rotation, &serde_json::to_string(self).expect("strings always serialize"))?;
        }
        write_private(&directory.join(KEY_FILE), &self.issuer().key)?;
        write_private(&directory.join(CERTIFICATE_FILE), &self.certificates())?;
        if self.stage() == Stage::Single && rotation.exists() {
            fs::remove_file(&rotation).map_err(|source| PkiError::Io { path: rotation, source })?;
        }
        Ok(())
    }

    pub(super) fn stage(&self) -> Stage {
        match self {
            KeySet::Single(_) => Stage::Single,
            KeySet::Trusting { .. } => Stage::Trusting,
            KeySet::Issuing { .. } => Stage::Issuing,
        }
    }

    /// Returns the authority that issues.
    pub(super) fn issuer(&self) -> &Pair {
        match self {
            KeySet::Single(pair) | KeySet::Trusting { old: pair, .. } | KeySet::Issuing { new: pair, .. } => pair,
        }
    }

    /// Returns the authority that is trusted and does not issue.
    pub(super) fn other(&self) -> Option<&Pair> {
        match self {
            KeySet::Single(_) => None,
            KeySet::Trusting { new: pair, .. } | KeySet::Issuing { old: pair, .. } => Some(pair),
        }
    }

    /// Returns all trusted certificates, beginning with that of the issuer.
    pub(super) fn certificates(&self) -> String {
        match self.other() {
            Some(other) => format!("{}\n{}", self.issuer().certificate.trim_end(), other.certificate),
            None => self.issuer().certificate.clone(),
        }
    }

    /// Returns the keys for a stage. That may be the present one, so that an interrupted step can be repeated.
    pub(super) fn for_stage(&self, stage: Stage, now: Time) -> Result<KeySet, RotationError> {
        match (self.clone(), stage) {
            (same @ KeySet::Single(_), Stage::Single)
            | (same @ KeySet::Trusting { .. }, Stage::Trusting)
            | (same @ KeySet::Issuing { .. }, Stage::Issuing) => Ok(same),
            (KeySet::Single(old), Stage::Trusting) => {
                let new = new_authority(&lineage(&old.certificate), now)?;
                Ok(KeySet::Trusting { old, new, since: now.truncated() })
            }
            (KeySet::Trusting { old, new, .. }, Stage::Issuing) => Ok(KeySet::Issuing { old, new }),
            (KeySet::Issuing { new, .. }, Stage::Single) => Ok(KeySet::Single(new)),
            (KeySet::Single(_), Stage::Issuing) => Err(RotationError::NotBegun),
            (KeySet::Trusting { .. }, Stage::Single) => Err(RotationError::NotSwitched),
            (KeySet::Issuing { .. }, Stage::Trusting) => Err(RotationError::Unfinished),
        }
    }

    /// Returns whether the keys of another server may take the place of these: they skip no stage, and do not go back.
    /// A new authority that has issued nothing yet gives way to another, since two servers may have begun at once.
    pub(super) fn may_become(&self, next: &KeySet) -> bool {
        match (self, next) {
            (KeySet::Single(_) | KeySet::Trusting { .. }, KeySet::Trusting { old, .. }) => self.issuer().key == old.key,
            (KeySet::Trusting { new: own, .. } | KeySet::Issuing { new: own, .. }, KeySet::Issuing { new, .. })
            | (KeySet::Issuing { new: own, .. } | KeySet::Single(own), KeySet::Single(new)) => own.key == new.key,
            (KeySet::Single(_), KeySet::Issuing { .. })
            | (KeySet::Trusting { .. }, KeySet::Single(_))
            | (KeySet::Issuing { .. }, KeySet::Trusting { .. }) => false,
        }
    }
}
