//! Where a service and its keys appear in the Compose files, as recorded on its objects.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// On a Compose service's Service, or on its workload if it has no Service: the line number of each key, by file, as
/// JSON. Findings point to these lines. Changing this annotation does not count as a change to the object.
pub const LINES: &str = "steersman.io/compose-lines";

/// The value of [`LINES`], such as `{"compose.yaml":{".":2,"image":3,"environment.MODE":5}}`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Lines(BTreeMap<String, BTreeMap<String, usize>>);

impl Lines {
    /// The key that stands for the service itself.
    pub const SERVICE: &'static str = ".";

    /// Records a key's location. For an entry in a mapping or list, use the key followed by a dot and the entry.
    pub fn insert(&mut self, key: String, file: String, line: usize) {
        self.0.entry(file).or_default().insert(key, line);
    }

    /// Returns a key's location, such as `compose.yaml:4`.
    pub fn place(&self, key: &str) -> Option<String> {
        self.0.iter().find_map(|(file, keys)| Some(format!("{file}:{}", keys.get(key)?)))
    }

    /// Returns all recorded keys.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.values().flat_map(BTreeMap::keys).map(String::as_str)
    }
}
