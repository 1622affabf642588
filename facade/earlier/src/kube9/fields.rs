//! Field tables for request bodies. The same tables check a body, fill in defaults and define the
//! schemas of the OpenAPI document.

use serde_json::{Map, Value, json};

/// Maximum length of a name in characters.
const MAX_NAME: usize = 40;
/// Maximum length of any other text in bytes.
const MAX_TEXT: usize = 65_536;
/// Maximum number of list entries.
const MAX_ENTRIES: usize = 50;
/// Maximum integer value, which is also the maximum number of cores that the scheduler
/// distinguishes.
pub(super) const MAX_CORES: u64 = 10_000;
/// Maximum length of an invalid value in error messages.
const MAX_SHOWN_CHARS: usize = 60;

/// One field of a JSON object.
#[derive(Clone, Copy, Debug)]
pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) presence: Presence,
    pub(super) about: &'static str,
}

/// Handling of a missing or null field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    /// The request is rejected.
    Required,
    /// The field gets this JSON value.
    Default(&'static str),
    /// The field is null; its description says what that means.
    Optional,
}

/// Type of a value.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// A string of 1 to 40 characters without control characters.
    Name,
    /// A non-empty string without control characters.
    Text,
    /// Any string.
    AnyString,
    /// A valid name of an environment variable.
    Variable,
    /// An absolute path.
    Path,
    /// A command: a string for the shell, or a list of strings that is executed directly.
    Command,
    /// A number of cores: an integer above 0.
    Cores,
    /// The ID of a node or pod.
    Id,
    /// An integer from 0.
    Count,
    /// A number above 0.
    Amount,
    /// One of these strings, in any letter case.
    OneOf(&'static [&'static str]),
    /// An object with these fields.
    Object(&'static [Field]),
    /// A list of objects with these fields, and its minimum length.
    List(&'static [Field], usize),
    /// A list of IDs.
    Ids,
    /// An object whose values are strings.
    StringMap,
}

impl Field {
    pub(super) const fn required(name: &'static str, kind: Kind, about: &'static str) -> Self {
        Field { name, kind, presence: Presence::Required, about }
    }

    /// Creates a field with a default, given as JSON.
    pub(super) const fn or(name: &'static str, kind: Kind, default: &'static str, about: &'static str) -> Self {
        Field { name, kind, presence: Presence::Default(default), about }
    }

    pub(super) const fn optional(name: &'static str, kind: Kind, about: &'static str) -> Self {
        Field { name, kind, presence: Presence::Optional, about }
    }
}

/// A valid body with defaults filled in.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ValidatedBody {
    pub(super) object: Map<String, Value>,
    /// Names of unknown fields, which have no effect.
    pub(super) ignored: Vec<String>,
}

/// Checks an object and fills in defaults. Errors name the field.
pub(super) fn check(value: &Value, fields: &[Field]) -> Result<ValidatedBody, String> {
    let mut ignored = Vec::new();
    let object = check_object(value, fields, "", &mut ignored)?;
    Ok(ValidatedBody { object, ignored })
}

/// Formats a value for an error message.
fn abbreviate(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(MAX_SHOWN_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

fn check_object(
    value: &Value,
    fields: &[Field],
    at: &str,
    ignored: &mut Vec<String>,
) -> Result<Map<String, Value>, String> {
    let Some(given) = value.as_object() else {
        let subject = if at.is_empty() { "the body" } else { at.trim_end_matches('.') };
        return Err(format!("{subject} must be an object, not {}", abbreviate(value)));
    };
    ignored.extend(given.keys().filter(|key| fields.iter().all(|f| f.name != *key)).map(|key| format!("{at}{key}")));
    let mut validated = Map::new();
    for field in fields {
        let at = format!("{at}{}", field.name);
        let value = match (given.get(field.name).filter(|value| !value.is_null()), field.presence) {
            (Some(value), _) => check_value(value, field.kind, &at, ignored)?,
            (None, Presence::Required) => return Err(format!("{at} is missing: expected {}", field.about)),
            (None, Presence::Default(json)) => serde_json::from_str(json).map_err(|error| format!("{at}: {error}"))?,
            (None, Presence::Optional) => Value::Null,
        };
        validated.insert(field.name.to_owned(), value);
    }
    Ok(validated)
}

fn check_value(value: &Value, kind: Kind, at: &str, ignored: &mut Vec<String>) -> Result<Value, String> {
    let invalid = |expected: &str| Err(format!("{at} must be {expected}, not {}", abbreviate(value)));
    let text = value.as_str();
    let plain = text.map(str::trim).filter(|text| !text.chars().any(char::is_control) && text.len() <= MAX_TEXT);
    match kind {
        Kind::Name => match plain.filter(|name| (1..=MAX_NAME).contains(&name.chars().count())) {
            Some(name) => Ok(name.into()),
            None => invalid(&format!("a string of 1 to {MAX_NAME} characters without control characters")),
        },
        Kind::Text => match plain.filter(|text| !text.is_empty()) {
            Some(text) => Ok(text.into()),
            None => invalid("a string without control characters"),
        },
        Kind::AnyString => match text.filter(|text| is_valid_argument(text)) {
            Some(text) => Ok(text.into()),
            None => invalid(&format!("a string of at most {MAX_TEXT} bytes without NUL characters")),
        },
        Kind::Variable => match plain.filter(|name| steersman_domain::names::config_key(name).is_ok()) {
            Some(name) => Ok(name.into()),
            None => invalid("the name of an environment variable: letters, digits, _, - and ."),
        },
        Kind::Path => match plain.filter(|path| path.starts_with('/') && !path.split('/').any(|part| part == "..")) {
            Some(path) if path.trim_matches('/').is_empty() => invalid("a path below /"),
            Some(path) => Ok(path.trim_end_matches('/').into()),
            None => invalid("an absolute path without `..`"),
        },
        Kind::Command => command(value).map_or_else(|| invalid("a string for the shell, or a list of strings"), Ok),
        Kind::Cores => match integer(value).filter(|number| *number > 0) {
            Some(number) if number <= MAX_CORES => Ok(number.into()),
            Some(_) => invalid(&format!("at most {MAX_CORES}")),
            None => invalid("an integer above 0"),
        },
        Kind::Id => match integer(value).filter(|number| *number > 0) {
            Some(number) => Ok(number.into()),
            None => invalid("an id"),
        },
        Kind::Count => integer(value).map_or_else(|| invalid("a non-negative integer"), |number| Ok(number.into())),
        Kind::Amount => match value.as_f64().filter(|number| *number > 0.0 && *number <= 1e9) {
            Some(_) => Ok(value.clone()),
            None => invalid("a number above 0"),
        },
        Kind::OneOf(known) => match known.iter().find(|word| plain.is_some_and(|text| text.eq_ignore_ascii_case(word)))
        {
            Some(word) => Ok((*word).into()),
            None => invalid(&known.iter().map(|word| format!("{word:?}")).collect::<Vec<_>>().join(" or ")),
        },
        Kind::Object(fields) => check_object(value, fields, &format!("{at}."), ignored).map(Value::Object),
        Kind::List(fields, min) => {
            let entries = value.as_array().filter(|entries| (min..=MAX_ENTRIES).contains(&entries.len()));
            let Some(entries) = entries else { return invalid(&format!("a list of {min} to {MAX_ENTRIES} objects")) };
            let entry = |(n, value): (usize, &Value)| {
                check_object(value, fields, &format!("{at}[{n}]."), ignored).map(Value::Object)
            };
            entries.iter().enumerate().map(entry).collect::<Result<Vec<_>, _>>().map(Value::Array)
        }
        Kind::Ids => match value.as_array().filter(|ids| ids.iter().all(|id| integer(id).is_some())) {
            Some(ids) => Ok(ids.iter().filter_map(integer).collect()),
            None => invalid("a list of IDs"),
        },
        Kind::StringMap => {
            let is_text = |(key, value): (&String, &Value)| {
                !key.chars().any(char::is_control) && value.as_str().is_some_and(is_valid_argument)
            };
            match value.as_object().filter(|texts| texts.len() <= MAX_ENTRIES && texts.iter().all(is_text)) {
                Some(_) => Ok(value.clone()),
                None => invalid("an object whose values are strings"),
            }
        }
    }
}

/// Returns whether a string can be a program argument.
fn is_valid_argument(text: &str) -> bool {
    text.len() <= MAX_TEXT && !text.contains('\0')
}

/// Returns an integer, written as 2 or as 2.0.
fn integer(value: &Value) -> Option<u64> {
    let float = || value.as_f64().filter(|n| n.fract() == 0.0 && (0.0..1e9).contains(n)).map(|n| n as u64);
    value.as_u64().or_else(float)
}

/// An empty command counts as no command.
fn command(value: &Value) -> Option<Value> {
    match value {
        Value::String(text) if text.trim().is_empty() => Some(Value::Null),
        Value::String(text) if is_valid_argument(text) => Some(value.clone()),
        Value::Array(words) if words.is_empty() => Some(Value::Null),
        Value::Array(words) if words.iter().all(|word| word.as_str().is_some_and(is_valid_argument)) => {
            Some(value.clone())
        }
        _ => None,
    }
}

/// Returns the JSON schema of an object with these fields.
pub(super) fn schema(fields: &[Field]) -> Value {
    let property = |field: &Field| {
        let mut schema = schema_of(field.kind);
        schema["description"] = field.about.into();
        if let Presence::Default(json) = field.presence
            && let Ok(default) = serde_json::from_str(json)
        {
            schema["default"] = default;
        }
        (field.name.to_owned(), schema)
    };
    let required = fields.iter().filter(|field| field.presence == Presence::Required).map(|field| field.name);
    let required: Vec<&str> = required.collect();
    let properties: Map<String, Value> = fields.iter().map(property).collect();
    let mut schema = json!({"type": "object", "properties": properties});
    if !required.is_empty() {
        schema["required"] = required.into();
    }
    schema
}

fn schema_of(kind: Kind) -> Value {
    match kind {
        Kind::Name => json!({"type": "string", "minLength": 1, "maxLength": MAX_NAME}),
        Kind::Text | Kind::AnyString | Kind::Variable => json!({"type": "string"}),
        Kind::Path => json!({"type": "string", "pattern": "^/."}),
        Kind::Command => {
            json!({"anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}}, {"type": "null"}]})
        }
        Kind::Cores => json!({"type": "integer", "minimum": 1, "maximum": MAX_CORES}),
        Kind::Id => json!({"type": "integer", "minimum": 1}),
        Kind::Count => json!({"type": "integer", "minimum": 0}),
        Kind::Amount => json!({"type": "number", "exclusiveMinimum": 0}),
        Kind::OneOf(known) => json!({"type": "string", "enum": known}),
        Kind::Object(fields) => schema(fields),
        Kind::List(fields, min) => {
            json!({"type": "array", "minItems": min, "maxItems": MAX_ENTRIES, "items": schema(fields)})
        }
        Kind::Ids => json!({"type": "array", "items": {"type": "integer"}}),
        Kind::StringMap => json!({"type": "object", "additionalProperties": {"type": "string"}}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PART: &[Field] = &[Field::or("key", Kind::Variable, r#""KEY""#, "the key")];
    const FIELDS: &[Field] = &[
        Field::required("name", Kind::Name, "the name"),
        Field::required("cores", Kind::Cores, "how many cores"),
        Field::or("type", Kind::OneOf(&["worker", "master"]), r#""worker""#, "the type"),
        Field::or("parts", Kind::List(PART, 0), "[]", "the parts"),
        Field::optional("command", Kind::Command, "what runs"),
    ];

    #[test]
    fn defaults_are_filled_in_and_values_normalized() {
        let given = json!({"name": " <b> ", "cores": 2.0, "type": "MASTER", "parts": [{"more": 1}], "command": " "});
        let checked = check(&given, FIELDS).expect("good");
        let whole = json!({"name": "<b>", "cores": 2, "type": "master", "parts": [{"key": "KEY"}], "command": null});
        assert_eq!(Value::Object(checked.object), whole);
        assert_eq!(checked.ignored, ["parts[0].more"]);
    }

    #[test]
    fn errors_name_the_field_path() {
        for (given, says) in [
            (json!([]), "the body must be an object, not []"),
            (json!({"cores": 1}), "name is missing: expected the name"),
            (json!({"name": "a\u{1b}[2J", "cores": 1}), "name must be a string of 1 to 40 characters without control"),
            (json!({"name": "x".repeat(41), "cores": 1}), "name must be a string of 1 to 40"),
            (json!({"name": "a", "cores": "two"}), "cores must be an integer above 0, not \"two\""),
            (json!({"name": "a", "cores": 0}), "cores must be an integer above 0, not 0"),
            (json!({"name": "a", "cores": 1.5}), "cores must be an integer above 0, not 1.5"),
            (json!({"name": "a", "cores": 1, "type": "boss"}), "type must be \"worker\" or \"master\", not \"boss\""),
            (json!({"name": "a", "cores": 1, "parts": [{"key": "a b"}]}), "parts[0].key must be the name of an"),
            (json!({"name": "a", "cores": 1, "parts": [3]}), "parts[0] must be an object, not 3"),
            (json!({"name": "a", "cores": 1, "command": "a\0"}), "command must be a string for the shell"),
        ] {
            let error = check(&given, FIELDS).expect_err("bad");
            assert!(error.starts_with(says), "{given}: {error}");
        }
    }

    #[test]
    fn schema_matches_validation() {
        let schema = schema(FIELDS);
        assert_eq!(schema["required"], json!(["name", "cores"]));
        assert_eq!(schema["properties"]["type"]["default"], "worker");
        assert_eq!(schema["properties"]["parts"]["items"]["properties"]["key"]["default"], "KEY");
    }
}
