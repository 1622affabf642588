//! The status of an object of any kind, as far as it follows the habits of Kubernetes and of common operators.

use super::{lenient, lenient_list};
use serde::Deserialize;
use steersman_domain::{Str, Time};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Status {
    #[serde(deserialize_with = "lenient_list")]
    pub(crate) conditions: Vec<Condition>,
    /// The listeners of a Gateway, each of which has its own conditions.
    #[serde(deserialize_with = "lenient_list")]
    pub(crate) listeners: Vec<Conditions>,
    #[serde(deserialize_with = "lenient")]
    phase: Str,
    #[serde(deserialize_with = "lenient")]
    state: Str,
    #[serde(deserialize_with = "lenient")]
    connection_state: ConnectionState,
    #[serde(deserialize_with = "lenient")]
    pub(crate) message: Option<Str>,
}

impl Status {
    /// Returns the fields in which operators sum up the state of an object in one word.
    pub(crate) fn states(&self) -> [&str; 3] {
        [&self.phase, &self.state, &self.connection_state.last_observed_state]
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ConnectionState {
    #[serde(deserialize_with = "lenient")]
    last_observed_state: Str,
}

/// A part of a status that has its own conditions.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Conditions {
    #[serde(deserialize_with = "lenient_list")]
    pub(crate) conditions: Vec<Condition>,
}

/// A condition of any kind. The domain's struct would refuse the whole condition for one malformed field.
#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Condition {
    #[serde(rename = "type", deserialize_with = "lenient")]
    pub(crate) kind: Str,
    #[serde(deserialize_with = "lenient")]
    pub(crate) status: Str,
    #[serde(deserialize_with = "lenient")]
    pub(crate) reason: Option<Str>,
    #[serde(deserialize_with = "lenient")]
    pub(crate) message: Str,
    #[serde(deserialize_with = "lenient")]
    pub(crate) last_transition_time: Option<Time>,
}

impl Condition {
    /// Returns the reason, or an empty text if there is none.
    pub(crate) fn reason(&self) -> &str {
        self.reason.as_deref().unwrap_or_default()
    }
}
