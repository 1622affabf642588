//! The status of an object of any kind, as far as it follows the habits of Kubernetes and of common operators.

use serde::Deserialize;
use serde_json::{Map, Value};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::views::{Condition, decode, if_valid};
use steersman_domain::{Object, Str};

/// A field whose name ends with one of these words sums up a state.
const STATE_ENDINGS: [&str; 4] = ["phase", "state", "status", "health"];
/// A field whose name contains one of these words is about the past, or about a wish.
const NOT_CURRENT: [&str; 6] = ["history", "previous", "transition", "desired", "events", "laststate"];
/// The levels of parts below a status that are read. Deeper ones are mostly copies of other objects.
const MAX_DEPTH: usize = 2;

/// The status of an object, or of one of its parts.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Status {
    pub(crate) conditions: Vec<Condition>,
    message: Str,
    error: Str,
    error_message: Str,
    failure_message: Str,
    reason: Str,
    #[serde(deserialize_with = "if_valid")]
    pub(crate) healthy: Option<bool>,
}

impl Status {
    /// Returns the text of a field that operators set only after a failure.
    pub(crate) fn error(&self) -> Option<&Str> {
        [&self.error, &self.error_message, &self.failure_message].into_iter().find(|text| !text.is_empty())
    }

    /// Returns the text that explains the state.
    pub(crate) fn detail(&self) -> Option<&Str> {
        self.error().or([&self.message, &self.reason].into_iter().find(|text| !text.is_empty()))
    }
}

/// A field that sums up a state in a word or a few, such as `phase: Failed`.
pub(crate) struct State {
    pub(crate) field: String,
    pub(crate) value: String,
}

/// A status, or a map within it, such as a listener of a Gateway or a member of a database.
#[derive(Default)]
pub(crate) struct Part {
    /// Its path below the status, with a dot at the end. Empty for the status itself.
    pub(crate) path: String,
    pub(crate) status: Status,
    pub(crate) states: Vec<State>,
    pub(crate) parts: Vec<Part>,
}

impl Part {
    /// Sorts the fields of a status. Each operator chooses their names, so no struct can list them.
    pub(crate) fn of(status: &Map<String, Value>) -> Self {
        Part::at(String::new(), status, MAX_DEPTH)
    }

    fn at(path: String, fields: &Map<String, Value>, depth_left: usize) -> Self {
        let status = decode(&Value::Object(fields.clone()));
        let mut part = Part { path, status, ..Part::default() };
        for (name, value) in fields {
            let lower = name.to_lowercase();
            if lower.ends_with("conditions") || NOT_CURRENT.iter().any(|word| lower.contains(word)) {
                continue;
            }
            let field = format!("{}{name}", part.path);
            match value {
                Value::String(text) if STATE_ENDINGS.iter().any(|ending| lower.ends_with(ending)) => {
                    part.states.push(State { field, value: text.clone() });
                }
                Value::Object(inner) if depth_left > 0 => {
                    part.parts.push(Part::at(format!("{field}."), inner, depth_left - 1));
                }
                Value::Array(items) if depth_left > 0 => {
                    for (index, inner) in items.iter().filter_map(Value::as_object).enumerate() {
                        part.parts.push(Part::at(format!("{field}[{index}]."), inner, depth_left - 1));
                    }
                }
                _ => {}
            }
        }
        part
    }
}

/// The fields by which users tell an operator to leave an object alone.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Pausable {
    spec: PausableSpec,
}

/// Each field accepts a value of any type, and only `true` counts.
#[derive(Default, Deserialize)]
#[serde(default)]
struct PausableSpec {
    pause: Value,
    paused: Value,
    suspend: Value,
    suspended: Value,
}

impl Pausable {
    /// Reads the text of an object directly, which skips the rest of the spec. Every custom resource and every
    /// definition is read like this, and the spec of a definition can have a megabyte.
    pub(crate) fn of(object: &Object) -> Self {
        Dynamic::of(object).and_then(|object| serde_json::from_str(object.content()).ok()).unwrap_or_default()
    }

    /// Returns the name of the field of the spec that pauses the object.
    pub(crate) fn field(&self) -> Option<&'static str> {
        let PausableSpec { pause, paused, suspend, suspended } = &self.spec;
        let fields = [("pause", pause), ("paused", paused), ("suspend", suspend), ("suspended", suspended)];
        fields.into_iter().find(|(_, value)| value.as_bool() == Some(true)).map(|(name, _)| name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::views::decode_text;

    #[test]
    fn a_field_of_another_type_counts_as_absent() {
        let fields = decode_text(
            r#"{"phase": "Failed", "state": {"code": 3}, "message": 7, "listeners": "none", "conditions": [
                "Ready", {"type": "Synced", "status": "False", "reason": 1, "lastTransitionTime": "yesterday"}]}"#,
        );
        let Part { status, states, .. } = Part::of(&fields);
        assert_eq!(Vec::from_iter(states.iter().map(|state| &state.value)), ["Failed"]);
        assert_eq!(status.detail(), None);
        let synced = &status.conditions[1];
        assert_eq!([synced.kind.as_str(), synced.status.as_str(), synced.reason()], ["Synced", "False", ""]);
        assert_eq!(synced.since(), None);
    }
}
