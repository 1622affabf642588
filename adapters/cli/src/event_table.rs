//! Reads an object's events and formats events as tables, for `events`, `describe` and `why`.

use crate::client::{Api, ApiRequest};
use crate::out;
use serde::Deserialize;
use serde_json::Value;
use steersman_domain::Time;
use steersman_domain::views::{decode, if_valid};
use steersman_projects::typed;

/// The fields of an event that the table shows or sorts by.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Event {
    metadata: Metadata,
    involved_object: InvolvedObject,
    #[serde(rename = "type")]
    kind: String,
    reason: String,
    message: String,
    first_timestamp: String,
    last_timestamp: String,
    event_time: String,
    #[serde(deserialize_with = "if_valid")]
    count: Option<i64>,
    series: Series,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    namespace: String,
    resource_version: String,
    creation_timestamp: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct InvolvedObject {
    kind: String,
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Series {
    #[serde(deserialize_with = "if_valid")]
    count: Option<i64>,
    last_observed_time: String,
}

impl Event {
    /// Returns the time when the event last occurred.
    fn last_seen(&self) -> Option<jiff::Timestamp> {
        let times = [
            &self.series.last_observed_time,
            &self.last_timestamp,
            &self.event_time,
            &self.metadata.creation_timestamp,
        ];
        times.into_iter().find_map(|time| time.parse().ok())
    }

    /// Returns the revision, which orders the events of one second.
    fn revision(&self) -> Option<u64> {
        self.metadata.resource_version.parse().ok()
    }

    /// Formats the age: `3s`, or `3s (x4 over 2m)`.
    fn format_age(&self, now: i64) -> String {
        let Some(last) = self.last_seen() else { return "<unknown>".to_owned() };
        let age = out::duration(now - last.as_second());
        let count = self.series.count.or(self.count).unwrap_or(1);
        let first = Time::parse(&self.first_timestamp).ok();
        if count > 1 { format!("{age} (x{count} over {})", out::age_of(first, now)) } else { age }
    }
}

/// Returns the events of an object, the latest last. `get` makes the request for a path.
///
/// # Errors
/// When the server rejects the request.
pub(crate) async fn for_object(
    api: &Api,
    object: &Value,
    get: impl FnOnce(&str) -> ApiRequest,
) -> anyhow::Result<Vec<Value>> {
    let metadata = typed::metadata(object);
    // Events of cluster-scoped objects are stored in the default namespace.
    let namespace = if metadata.namespace.is_empty() { "default" } else { metadata.namespace.as_str() };
    let fields = format!("involvedObject.name={},involvedObject.uid={}", metadata.name, metadata.uid.0);
    let call = get(&format!("/api/v1/namespaces/{namespace}/events")).query("fieldSelector", fields);
    let mut events = api.list(&call).await?;
    sort(&mut events);
    Ok(events)
}

/// Returns the type of an event, such as `Warning`.
pub(crate) fn type_of(event: &Value) -> String {
    decode::<Event>(event).kind
}

/// Sorts events, the latest last.
fn sort(events: &mut [Value]) {
    events.sort_by_cached_key(|event| {
        let event: Event = decode(event);
        (event.last_seen(), event.revision())
    });
}

/// Sorts the events, the latest last, and returns the table, header first.
pub(crate) fn table(events: &mut [Value], now: i64, namespaces: bool) -> Vec<Vec<String>> {
    sort(events);
    let mut lines = vec![["LAST SEEN", "TYPE", "REASON", "OBJECT", "MESSAGE"].map(str::to_owned).to_vec()];
    for event in events.iter().map(decode::<Event>) {
        let object = &event.involved_object;
        let named = format!("{}/{}", one_line(&object.kind).to_lowercase(), one_line(&object.name));
        lines.push(vec![
            event.format_age(now),
            one_line(&event.kind),
            one_line(&event.reason),
            named,
            one_line(&event.message),
        ]);
        if namespaces && let Some(line) = lines.last_mut() {
            line.insert(0, one_line(&event.metadata.namespace));
        }
    }
    if namespaces {
        lines[0].insert(0, "NAMESPACE".to_owned());
    }
    lines
}

/// Returns the events of one object as a table without the object column.
pub(crate) fn short_table(events: &[Value], now: i64) -> Vec<Vec<String>> {
    let mut lines = table(&mut events.to_vec(), now, false);
    for line in &mut lines {
        line.remove(3);
    }
    lines
}

fn one_line(text: &str) -> String {
    text.trim().replace('\n', " ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn events_are_sorted_by_when_they_were_last_seen() {
        let event = |reason: &str, fields: Value| {
            let mut event = fields;
            event["reason"] = json!(reason);
            event["involvedObject"] = json!({"kind": "Pod", "name": "a"});
            event
        };
        let mut events = [
            event(
                "B",
                json!({"lastTimestamp": "1970-01-01T00:01:00Z", "firstTimestamp": "1970-01-01T00:00:10Z", "count": 3}),
            ),
            event("A", json!({"eventTime": "1970-01-01T00:00:30.5Z", "lastTimestamp": null, "message": "two\nlines"})),
            event("N", json!({})),
        ];
        let lines: Vec<_> = table(&mut events, 70, false).iter().map(|line| line.join("|")).collect();
        assert_eq!(lines[1], "<unknown>||N|pod/a|");
        assert_eq!(lines[2], "40s||A|pod/a|two lines");
        assert_eq!(lines[3], "10s (x3 over 60s)||B|pod/a|");
        assert_eq!(short_table(&events, 70)[0].join("|"), "LAST SEEN|TYPE|REASON|MESSAGE");
    }
}
