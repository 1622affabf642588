//! The fields of typed objects that the structs of the domain keep as JSON text.

use serde::Deserialize;
use steersman_domain::views::{decode_text, if_valid};
use steersman_domain::{Event, Time};

/// The `series` of an event that has happened more than once.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct EventSeries {
    #[serde(deserialize_with = "if_valid")]
    pub(crate) last_observed_time: Option<Time>,
}

impl EventSeries {
    pub(crate) fn of(event: &Event) -> Self {
        event.extra.get("series").map(decode_text).unwrap_or_default()
    }
}
