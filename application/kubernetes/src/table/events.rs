//! Tables of events, in the core group and in `events.k8s.io`, which has other field names.

use super::fields::{Integer, Metadata};
use super::{Column, NAME, Printer, column, wide};
use crate::duration::{since, unix_seconds};
use serde::Deserialize;
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::views::{decode, if_object};

const COLUMNS: &[Column] = &[
    column("Last Seen", "Time since the last occurrence."),
    column("Type", "Normal or Warning."),
    column("Reason", "Reason in one word."),
    column("Object", "Object of the event."),
    wide("Subobject", "Part of the object."),
    wide("Source", "Component that reported the event."),
    column("Message", "What happened."),
    wide("First Seen", "Time since the first occurrence."),
    Column { kind: "integer", ..wide("Count", "Number of occurrences.") },
    Column { priority: 1, ..NAME },
];

pub(super) const CORE: Printer = Printer { columns: COLUMNS, cells: |object, now| cells(decode(object), now) };

pub(super) const EVENTS: Printer =
    Printer { columns: COLUMNS, cells: |object, now| cells(decode::<EventsApiEvent>(object).into(), now) };

/// An Event in the core group.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Event {
    metadata: Metadata,
    #[serde(rename = "type")]
    kind: String,
    reason: String,
    involved_object: InvolvedObject,
    message: String,
    source: Source,
    event_time: Value,
    first_timestamp: Value,
    last_timestamp: Value,
    count: Integer,
    #[serde(deserialize_with = "if_object")]
    series: Option<Series>,
    reporting_component: Str,
    reporting_instance: Str,
}

/// An Event in `events.k8s.io`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct EventsApiEvent {
    metadata: Metadata,
    #[serde(rename = "type")]
    kind: String,
    reason: String,
    regarding: InvolvedObject,
    note: String,
    deprecated_source: Source,
    event_time: Value,
    deprecated_first_timestamp: Value,
    deprecated_last_timestamp: Value,
    deprecated_count: Integer,
    #[serde(deserialize_with = "if_object")]
    series: Option<Series>,
    reporting_controller: Str,
    reporting_instance: Str,
}

impl From<EventsApiEvent> for Event {
    fn from(event: EventsApiEvent) -> Self {
        Event {
            metadata: event.metadata,
            kind: event.kind,
            reason: event.reason,
            involved_object: event.regarding,
            message: event.note,
            source: event.deprecated_source,
            event_time: event.event_time,
            first_timestamp: event.deprecated_first_timestamp,
            last_timestamp: event.deprecated_last_timestamp,
            count: event.deprecated_count,
            series: event.series,
            reporting_component: event.reporting_controller,
            reporting_instance: event.reporting_instance,
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct InvolvedObject {
    kind: Str,
    name: Str,
    field_path: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Source {
    component: Str,
    host: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Series {
    count: Integer,
    last_observed_time: Value,
}

fn cells(event: Event, now: i64) -> Vec<Value> {
    let is_set = |time: &Value| unix_seconds(time).is_some();
    let first = if is_set(&event.first_timestamp) { &event.first_timestamp } else { &event.event_time };
    let mut last = if is_set(&event.last_timestamp) { &event.last_timestamp } else { first };
    // In `events.k8s.io`, an event that occurred once has no count.
    let mut count = event.count.or_zero().max(1);
    if let Some(series) = &event.series {
        last = &series.last_observed_time;
        count = series.count.or_zero();
    }
    let kind = event.involved_object.kind.as_str().to_lowercase();
    let target = match event.involved_object.name.as_str() {
        "" => kind,
        name => format!("{kind}/{name}"),
    };
    let source = source(&event);
    vec![
        since(last, now).into(),
        event.kind.into(),
        event.reason.into(),
        target.into(),
        event.involved_object.field_path.into(),
        source.into(),
        event.message.trim().into(),
        since(first, now).into(),
        count.into(),
        event.metadata.name(),
    ]
}

fn source(event: &Event) -> String {
    let (component, host) = match event.source.component.as_str() {
        "" => (event.reporting_component.as_str(), &event.reporting_instance),
        component => (component, &event.source.host),
    };
    if host.is_empty() { component.to_owned() } else { format!("{component}, {host}") }
}
