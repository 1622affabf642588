//! Reads an object's events and formats events as tables, for `events`, `describe` and `why`.

use crate::client::{Api, ApiRequest};
use crate::out;
use serde_json::Value;

/// Returns the events of an object, the latest last. `get` makes the request for a path.
///
/// # Errors
/// When the server rejects the request.
pub(crate) async fn for_object(
    api: &Api,
    object: &Value,
    get: impl FnOnce(&str) -> ApiRequest,
) -> anyhow::Result<Vec<Value>> {
    let metadata = &object["metadata"];
    let text = |field: &str| metadata[field].as_str().unwrap_or_default();
    // Events of cluster-scoped objects are stored in the default namespace.
    let namespace = Some(text("namespace")).filter(|name| !name.is_empty()).unwrap_or("default");
    let fields = format!("involvedObject.name={},involvedObject.uid={}", text("name"), text("uid"));
    let call = get(&format!("/api/v1/namespaces/{namespace}/events")).query("fieldSelector", fields);
    let mut events = api.list(&call).await?;
    events.sort_by_cached_key(|event| (last_seen(event), revision_of(event)));
    Ok(events)
}

/// Returns the time when an event last occurred.
fn last_seen(event: &Value) -> Option<jiff::Timestamp> {
    let times = [
        &event["series"]["lastObservedTime"],
        &event["lastTimestamp"],
        &event["eventTime"],
        &event["metadata"]["creationTimestamp"],
    ];
    times.into_iter().find_map(|time| time.as_str()?.parse().ok())
}

/// Formats the age of an event: `3s`, or `3s (x4 over 2m)`.
fn format_age(event: &Value, now: i64) -> String {
    let Some(last) = last_seen(event) else { return "<unknown>".to_owned() };
    let age = out::duration(now - last.as_second());
    let count = event["series"]["count"].as_i64().or(event["count"].as_i64()).unwrap_or(1);
    if count > 1 { format!("{age} (x{count} over {})", out::age(&event["firstTimestamp"], now)) } else { age }
}

/// Sorts the events, the latest last, and returns the table, header first.
pub(crate) fn table(events: &mut [Value], now: i64, namespaces: bool) -> Vec<Vec<String>> {
    events.sort_by_cached_key(|event| (last_seen(event), revision_of(event)));
    let mut lines = vec![["LAST SEEN", "TYPE", "REASON", "OBJECT", "MESSAGE"].map(str::to_owned).to_vec()];
    for event in events {
        let text = |value: &Value| value.as_str().unwrap_or_default().trim().replace('\n', " ");
        let object = &event["involvedObject"];
        let named = format!("{}/{}", text(&object["kind"]).to_lowercase(), text(&object["name"]));
        lines.push(vec![
            format_age(event, now),
            text(&event["type"]),
            text(&event["reason"]),
            named,
            text(&event["message"]),
        ]);
        if namespaces && let Some(line) = lines.last_mut() {
            line.insert(0, text(&event["metadata"]["namespace"]));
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

/// Returns the revision of an event, which orders those of one second.
fn revision_of(event: &Value) -> Option<u64> {
    event["metadata"]["resourceVersion"].as_str()?.parse().ok()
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
