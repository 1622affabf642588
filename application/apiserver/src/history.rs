//! The changes of objects as JSON, for the history API and the diagnosis.

use serde_json::{Value, json};
use steersman_domain::ports::Change;
use steersman_domain::{Kind, Stored};
use steersman_driver::api::{History, Point};
use steersman_kubernetes::differences;

/// Replacement for the values of Secrets: differences are reported without the values.
const REDACTED: &str = "***";

/// Returns the changes of an object in the format of watch events.
pub fn items(history: &History) -> Vec<Value> {
    let mut items = Vec::new();
    for (time, change) in &history.changes {
        let (before, after) = match change {
            Change::Put { before, after } => (before.as_deref(), Some(&**after)),
            Change::Delete { before, .. } => (Some(&**before), None),
        };
        let (Change::Put { after: newest, .. } | Change::Delete { last: newest, .. }) = change;
        let at = Point { revision: change.revision(), time: *time };
        match (before, after) {
            // The object was replaced: reported as a deletion and a creation.
            (Some(old), Some(new)) if old.object.meta().uid != new.object.meta().uid => {
                items.push(item(Some(old), None, at, &newest.by));
                items.push(item(None, Some(new), at, &newest.by));
            }
            _ => items.push(item(before, after, at, &newest.by)),
        }
    }
    items
}

/// Returns a change in the format of watch events, with the changed fields.
pub fn item(before: Option<&Stored>, after: Option<&Stored>, at: Point, by: &str) -> Value {
    let event_type = match (before, after) {
        (None, _) => "ADDED",
        (Some(_), Some(_)) => "MODIFIED",
        (Some(_), None) => "DELETED",
    };
    let mut item = json!({"type": event_type, "resourceVersion": at.revision, "time": at.time, "by": by});
    if let (Some(before), Some(after)) = (before, after) {
        let diffs = differences(&manifest(before), &manifest(after)).into_iter().map(|difference| {
            let is_data = difference.path.starts_with("data") || difference.path.starts_with("stringData");
            let is_secret = after.key.kind == Kind::Secret && is_data;
            let from = redact(difference.from, is_secret);
            let to = redact(difference.to, is_secret);
            json!({"path": difference.path, "from": from, "to": to})
        });
        item["differences"] = diffs.collect();
    }
    item
}

fn manifest(stored: &Stored) -> Value {
    serde_json::from_slice(&stored.object.manifest()).unwrap_or_default()
}

/// Hides a value of a Secret. Null stays, since it only shows that the key is absent.
fn redact(value: Value, is_secret: bool) -> Value {
    if is_secret && !value.is_null() { json!(REDACTED) } else { value }
}
