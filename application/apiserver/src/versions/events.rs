//! Conversion of Events between `v1`, the stored version, and `events.k8s.io/v1`.

use serde_json::{Map, Value};
use steersman_domain::selector::FieldSelector;
use steersman_kubernetes::apply::RENAMED_EVENT_FIELDS;

/// Converts a stored event to `events.k8s.io/v1`.
pub(crate) fn to_events_v1(event: Value) -> Value {
    rename(event, "events.k8s.io/v1", RENAMED_EVENT_FIELDS.iter().copied())
}

/// Converts an `events.k8s.io/v1` event to the stored version.
pub(crate) fn to_core(event: Value) -> Value {
    rename(event, "v1", RENAMED_EVENT_FIELDS.iter().map(|(core, new)| (*new, *core)))
}

fn rename<'a>(event: Value, api_version: &str, names: impl Iterator<Item = (&'a str, &'a str)>) -> Value {
    let Value::Object(mut map) = event else { return event };
    let mut renamed = Map::new();
    for (from, to) in names {
        if let Some(value) = map.remove(from) {
            renamed.insert(to.to_owned(), value);
        }
    }
    map.extend(renamed);
    map.insert("apiVersion".into(), api_version.into());
    Value::Object(map)
}

/// Converts an `events.k8s.io/v1` field selector to the stored field names.
pub fn selector(mut fields: FieldSelector) -> FieldSelector {
    for requirement in &mut fields.0 {
        for (core, new) in RENAMED_EVENT_FIELDS {
            let rest = requirement.path.strip_prefix(new).filter(|r| r.is_empty() || r.starts_with('.'));
            if let Some(rest) = rest {
                requirement.path = format!("{core}{rest}").into();
                break;
            }
        }
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn events_round_trip_between_api_groups() {
        let core = json!({"apiVersion": "v1", "kind": "Event", "reason": "Started", "message": "it runs", "count": 2,
            "involvedObject": {"name": "a"}, "source": {"component": "c"}});
        let new = to_events_v1(core.clone());
        assert_eq!(
            new,
            json!({"apiVersion": "events.k8s.io/v1", "kind": "Event", "reason": "Started", "note": "it runs",
                "deprecatedCount": 2, "regarding": {"name": "a"}, "deprecatedSource": {"component": "c"}})
        );
        assert_eq!(to_core(new), core);
        let fields = selector(FieldSelector::parse("regarding.name=a,type=Normal").expect("parses"));
        assert_eq!(fields, FieldSelector::parse("involvedObject.name=a,type=Normal").expect("parses"));
    }
}
