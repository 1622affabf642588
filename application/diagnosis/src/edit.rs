//! A recorded change of an object, and its text.

use crate::finding::{Suspect, named, one_line, shortened};
use serde::Deserialize;
use serde_json::Value;
use steersman_domain::Time;
use steersman_domain::compose::{IMAGE_ID, IMAGE_SOURCE};

/// The number of characters that a description shows of a value.
const MAX_VALUE: usize = 60;
/// The same for the cause that the author of a change has given.
const MAX_CAUSE: usize = 100;

/// The annotation in which the author of a change gives its cause, such as a commit.
pub(crate) const CHANGE_CAUSE: &str = "kubernetes.io/change-cause";
/// A path that stands for the image of any container of a workload.
const IMAGE_PATH: &str = "spec.template.spec.containers.image";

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
        let suspected = self.differences.iter().filter(|field| suspect.includes(&field.path));
        let mut fields: Vec<&Field> = suspected.collect();
        let what = if suspect.includes(IMAGE_PATH) && self.replaces_image() {
            fields.retain(|field| !field.is_annotation(IMAGE_ID) && !field.is_annotation(IMAGE_SOURCE));
            format!("the image of {object} was replaced")
        } else if fields.is_empty() {
            return None;
        } else {
            let first = fields.remove(0);
            format!("{} of {object} {}", first.path, first.describe())
        };
        let more = match fields.len() {
            0 => String::new(),
            count => format!(" (and {count} more)"),
        };
        let cause = self.cause().map(|cause| format!(" ({})", shortened(one_line(cause), MAX_CAUSE)));
        Some(format!("{what}{more}{}", cause.unwrap_or_default()))
    }

    /// Returns whether the edit gives a workload another image of the same name, as a new build does.
    fn replaces_image(&self) -> bool {
        let has_new_id = self.differences.iter().any(|field| field.is_annotation(IMAGE_ID) && !field.to.is_null());
        has_new_id && !self.differences.iter().any(|field| field.path.ends_with(".image"))
    }

    fn cause(&self) -> Option<&str> {
        self.differences.iter().find(|field| field.is_annotation(CHANGE_CAUSE))?.to.as_str()
    }
}

impl Field {
    /// Returns the key of an annotation of the object or of its template, if the field is one.
    pub(crate) fn annotation(&self) -> Option<&str> {
        self.path.split_once("metadata.annotations[")?.1.strip_suffix(']')
    }

    fn is_annotation(&self, key: &str) -> bool {
        self.annotation() == Some(key)
    }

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
