//! Status conditions for objects of any kind.

use super::decode::if_valid;
use crate::{Str, Time};
use serde::Deserialize;
use serde_json::Value;

/// A condition on any kind of object. Unlike [`crate::Condition`], one malformed field does not invalidate the whole
/// condition.
#[derive(Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Condition {
    #[serde(rename = "type")]
    pub kind: Str,
    pub status: Str,
    #[serde(deserialize_with = "if_valid")]
    pub reason: Option<Str>,
    pub message: Str,
    /// The transition time, kept as JSON so that a controller can write it back unchanged.
    pub last_transition_time: Value,
    /// Knative and Cluster API set this to `Info` on a condition that is false but harmless.
    pub severity: Str,
}

impl Condition {
    /// Returns the reason, or an empty string if there is none.
    pub fn reason(&self) -> &str {
        self.reason.as_deref().unwrap_or_default()
    }

    /// Returns the time of the last transition, if it is valid.
    pub fn since(&self) -> Option<Time> {
        Time::parse(self.last_transition_time.as_str()?).ok()
    }
}
