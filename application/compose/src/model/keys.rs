//! The places at which keys were written.

use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// A line of a file, shown as `compose.yaml:12`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Place {
    /// The path for messages: relative if it is below the working directory, and without control characters.
    pub file: Arc<str>,
    /// The line, from 1.
    pub line: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

/// The places of a mapping and of its keys. A key that several files set has the place of the last one.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Keys {
    /// The place of the mapping itself: that of its key, or of its entry in a list.
    pub place: Place,
    /// The keys that have a value. The keys of a short form all have its line.
    pub written: BTreeMap<String, Place>,
}

impl Keys {
    /// Returns the place of a key, or that of the mapping if the key was not written.
    #[must_use]
    pub fn of(&self, key: &str) -> &Place {
        self.written.get(key).unwrap_or(&self.place)
    }
}

/// A key of the specification for which the model has no field.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Key {
    /// The path from the owner of `other_keys`, without indexes and names that the user chose: `logging`,
    /// `deploy.placement`, `networks.ipv4_address`, `volumes.consistency`.
    pub name: String,
    pub place: Place,
    /// The value, after interpolation.
    pub value: serde_json::Value,
}

/// The value of a key that begins with `x-`, after interpolation.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
#[non_exhaustive]
pub struct Extension {
    pub value: serde_json::Value,
    #[serde(skip)]
    pub place: Place,
}
