//! Access to past states that the server retains: the changes of an object, and differences between two
//! points in time.

pub mod diff;
pub mod history;

use serde::Deserialize;
use std::fmt;

/// A revision and the time at which it was written.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Point {
    resource_version: String,
    time: String,
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {}, of {}", self.resource_version, self.time)
    }
}
