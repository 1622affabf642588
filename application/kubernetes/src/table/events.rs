//! Tables of events, in the core group and in `events.k8s.io`, which has other field names.

use super::{Column, NAME, Printer, column, name, number, text, wide};
use crate::duration::{since, unix_seconds};
use serde_json::Value;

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

pub(super) const CORE: Printer = Printer {
    columns: COLUMNS,
    cells: |event, now| {
        let names = FieldNames {
            object: "involvedObject",
            message: "message",
            source: "source",
            first: "firstTimestamp",
            last: "lastTimestamp",
            count: "count",
            controller: "reportingComponent",
        };
        cells(event, now, &names)
    },
};

pub(super) const EVENTS: Printer = Printer {
    columns: COLUMNS,
    cells: |event, now| {
        let names = FieldNames {
            object: "regarding",
            message: "note",
            source: "deprecatedSource",
            first: "deprecatedFirstTimestamp",
            last: "deprecatedLastTimestamp",
            count: "deprecatedCount",
            controller: "reportingController",
        };
        cells(event, now, &names)
    },
};

/// Field names in an API group.
struct FieldNames {
    object: &'static str,
    message: &'static str,
    source: &'static str,
    first: &'static str,
    last: &'static str,
    count: &'static str,
    controller: &'static str,
}

fn cells(event: &Value, now: i64, names: &FieldNames) -> Vec<Value> {
    let is_set = |time: &Value| unix_seconds(time).is_some();
    let first = if is_set(&event[names.first]) { &event[names.first] } else { &event["eventTime"] };
    let mut last = if is_set(&event[names.last]) { &event[names.last] } else { first };
    // In `events.k8s.io`, an event that occurred once has no count.
    let mut count = number(event, names.count).max(1);
    if event["series"].is_object() {
        last = &event["series"]["lastObservedTime"];
        count = number(&event["series"], "count");
    }
    let object = &event[names.object];
    let kind = text(object, "kind").to_lowercase();
    let target = match text(object, "name") {
        "" => kind,
        name => format!("{kind}/{name}"),
    };
    vec![
        since(last, now).into(),
        text(event, "type").into(),
        text(event, "reason").into(),
        target.into(),
        text(object, "fieldPath").into(),
        source(event, names).into(),
        text(event, names.message).trim().into(),
        since(first, now).into(),
        count.into(),
        name(event),
    ]
}

fn source(event: &Value, names: &FieldNames) -> String {
    let old = &event[names.source];
    let (component, host) = match text(old, "component") {
        "" => (text(event, names.controller), text(event, "reportingInstance")),
        component => (component, text(old, "host")),
    };
    if host.is_empty() { component.to_owned() } else { format!("{component}, {host}") }
}
