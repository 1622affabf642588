//! A recorded change of an object, and its text.

use crate::finding::{Suspect, named};
use serde::Deserialize;
use serde_json::Value;
use steersman_domain::Time;

/// The characters of a value.
const MAX_VALUE: usize = 60;

/// A change of an object, with the fields of an item of the subresource `history`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Edit {
    pub(crate) r#type: String,
    pub(crate) time: Time,
    pub(crate) by: String,
    pub(crate) differences: Vec<Field>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Field {
    pub(crate) path: String,
    pub(crate) from: Value,
    pub(crate) to: Value,
}

fn shown(value: &Value) -> String {
    let text = value.to_string();
    text.char_indices().nth(MAX_VALUE).map_or(text.clone(), |(end, _)| format!("{}…", &text[..end]))
}

impl Edit {
    /// The changes of an object that a diagnosis reads. Most are of its status.
    pub const LIMIT: usize = 300;

    /// Describes the edit if it concerns the suspected fields.
    pub(crate) fn describe(&self, suspect: &Suspect) -> Option<String> {
        let object = named(&suspect.key);
        if self.r#type == "DELETED" {
            return Some(format!("{object} was deleted"));
        }
        let matters = |field: &&Field| {
            !field.path.starts_with("status")
                && !field.path.starts_with("metadata.annotations")
                && suspect.fields.split('|').any(|part| field.path.contains(part))
        };
        let mut fields = self.differences.iter().filter(matters);
        let Field { path, from, to } = fields.next()?;
        let what = match (from, to) {
            (Value::Null, _) => format!("was set to {}", shown(to)),
            (_, Value::Null) => "was removed".to_owned(),
            // The values of a Secret are hidden, and those of long texts may differ beyond their start.
            _ if shown(from) == shown(to) => "was changed".to_owned(),
            _ => format!("was changed from {} to {}", shown(from), shown(to)),
        };
        let more = match fields.count() {
            0 => String::new(),
            count => format!(" (and {count} more)"),
        };
        Some(format!("{path} of {object} {what}{more}"))
    }
}
