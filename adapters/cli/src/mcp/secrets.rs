//! Hides the values of Secrets in the output of commands.
//!
//! The annotations of a Secret count as values, since `kubectl apply` and other tools keep copies there.

use crate::out;
use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

const HIDDEN: &str = "***";
/// The maps of a Secret of which only the keys are shown.
const HIDDEN_MAPS: [&str; 3] = ["data", "stringData", "metadata.annotations"];

/// The form of a command's output.
#[derive(Clone, Copy)]
pub(super) enum Output {
    /// Findings, tables or logs, which quote neither the data nor the annotations of a Secret.
    Text,
    /// An object as JSON.
    Object,
    /// The JSON of `history` or `diff`.
    Changes,
}

#[derive(Deserialize, Serialize)]
struct Changes {
    #[serde(flatten)]
    rest: Map<String, Value>,
    items: Vec<Change>,
}

#[derive(Deserialize, Serialize)]
struct Change {
    /// The type of the object. The changes in a history have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    resource: Option<String>,
    #[serde(flatten)]
    rest: Map<String, Value>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    differences: Vec<Difference>,
}

#[derive(Deserialize, Serialize)]
struct Difference {
    path: String,
    from: Option<Value>,
    to: Option<Value>,
}

/// Returns the output of a command without values of Secrets. `subject` is the command's operand.
pub(super) fn hide(output: Output, subject: Option<&str>, printed: String) -> anyhow::Result<String> {
    match output {
        Output::Text => Ok(printed),
        Output::Object => {
            let mut object: Value = parse(&printed)?;
            if object["kind"] == "Secret" {
                hide_values(&mut object);
            }
            out::yaml(&object)
        }
        Output::Changes => {
            let mut changes: Changes = parse(&printed)?;
            for change in &mut changes.items {
                if change.resource.as_deref().or(subject).is_none_or(names_secrets) {
                    change.differences.iter_mut().for_each(hide_difference);
                }
            }
            out::yaml(&serde_json::to_value(changes)?)
        }
    }
}

fn parse<T: DeserializeOwned>(json: &str) -> anyhow::Result<T> {
    // The error of the parser could quote a value.
    serde_json::from_str(json).ok().context("the server's response has an unknown form")
}

/// Returns whether `TYPE` or `TYPE/NAME` is of Secrets, in any spelling, such as `Secret/a` or `secrets.v1`.
fn names_secrets(subject: &str) -> bool {
    let word = subject.split(['/', '.']).next().unwrap_or_default();
    word.eq_ignore_ascii_case("secret") || word.eq_ignore_ascii_case("secrets")
}

fn hide_values(secret: &mut Value) {
    for path in HIDDEN_MAPS {
        if let Some(Value::Object(map)) = secret.pointer_mut(&format!("/{}", path.replace('.', "/"))) {
            map.values_mut().for_each(|value| *value = HIDDEN.into());
        }
    }
}

fn hide_difference(difference: &mut Difference) {
    if HIDDEN_MAPS.iter().any(|path| difference.path.starts_with(path)) {
        for value in difference.from.iter_mut().chain(&mut difference.to) {
            *value = HIDDEN.into();
        }
    }
}
