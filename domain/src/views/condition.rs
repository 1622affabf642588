//! The conditions in the status of an object of any kind.

use super::decode::if_valid;
use crate::{Str, Time};
use serde::Deserialize;
use serde_json::Value;

/// A condition of any kind. [`crate::Condition`] would refuse the whole condition for one malformed field.
#[derive(Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Condition {
    #[serde(rename = "type")]
    pub kind: Str,
    pub status: Str,
    #[serde(deserialize_with = "if_valid")]
    pub reason: Option<Str>,
    pub message: Str,
    /// The time stays JSON, so that a controller can write it back unchanged.
    pub last_transition_time: Value,
    /// Knative and Cluster API mark a condition that is false without harm as `Info`.
    pub severity: Str,
}

impl Condition {
    /// Returns the reason, or an empty text if there is none.
    pub fn reason(&self) -> &str {
        self.reason.as_deref().unwrap_or_default()
    }

    /// Returns the time of the last transition, if it is valid.
    pub fn since(&self) -> Option<Time> {
        Time::parse(self.last_transition_time.as_str()?).ok()
    }
}
