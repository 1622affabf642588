//! A recorded change of an object, and its text.

use crate::finding::{Suspect, named, shortened};
use serde::Deserialize;
use serde_json::Value;
use steersman_domain::Time;

/// The number of characters that a description shows of a value.
const MAX_VALUE: usize = 60;

/// A change of an object, with the fields of an item of the subresource `history`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Edit {
    /// `ADDED`, `MODIFIED` or `DELETED`.
    pub(crate) r#type: String,
    pub(crate) time: Time,
    /// The author, or empty if it is unknown.
    pub(crate) by: String,
    pub(crate) differences: Vec<Field>,
}

/// A field that an edit has changed. A value is null where the field is absent.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Field {
    pub(crate) path: String,
    pub(crate) from: Value,
    pub(crate) to: Value,
}

impl Edit {
    /// The number of changes of an object that a diagnosis reads. Most changes concern only the status.
    pub const LIMIT: usize = 300;

    pub(crate) fn is_creation(&self) -> bool {
        self.r#type == "ADDED"
    }

    /// Describes the edit if it has deleted the suspect, or has changed one of the suspected fields.
    pub(crate) fn describe(&self, suspect: &Suspect) -> Option<String> {
        let object = named(&suspect.key);
        if self.r#type == "DELETED" {
            return Some(format!("{object} was deleted"));
        }
        let mut fields = self.differences.iter().filter(|field| suspect.includes(&field.path));
        let first = fields.next()?;
        let more = match fields.count() {
            0 => String::new(),
            count => format!(" (and {count} more)"),
        };
        Some(format!("{} of {object} {}{more}", first.path, first.describe()))
    }
}

impl Field {
    /// Says what has happened to the field, such as `was set to 3`.
    fn describe(&self) -> String {
        let from = shortened(self.from.to_string(), MAX_VALUE);
        let to = shortened(self.to.to_string(), MAX_VALUE);
        if self.from.is_null() {
            format!("was set to {to}")
        } else if self.to.is_null() {
            "was removed".to_owned()
        } else if from == to {
            // The values of a Secret are hidden, and long texts may differ only after the part that is shown.
            "was changed".to_owned()
        } else {
            format!("was changed from {from} to {to}")
        }
    }
}
