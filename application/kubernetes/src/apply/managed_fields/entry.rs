//! One entry of `metadata.managedFields`.

use crate::apply::field_set::FieldSet;
use crate::apply::writer::Writer;
use serde::Serialize;
use serde_json::Value;
use steersman_domain::Time;

const FIELDS_TYPE: &str = "FieldsV1";

/// The kind of write by which a manager got its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) enum Operation {
    Apply,
    Update,
}

/// The fields of one manager. The members are in alphabetical order, so that an object that is read
/// and written back has the same text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry {
    pub(super) api_version: String,
    fields_type: &'static str,
    #[serde(rename = "fieldsV1")]
    pub(super) fields: FieldSet,
    pub(super) manager: String,
    pub(super) operation: Operation,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) subresource: String,
    /// Time of the manager's last write, if that changed the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) time: Option<Time>,
}

impl Entry {
    pub(super) fn new(writer: &Writer<'_>, operation: Operation, fields: FieldSet) -> Entry {
        Entry {
            api_version: writer.gvk.api_version(),
            fields_type: FIELDS_TYPE,
            fields,
            manager: writer.manager.to_owned(),
            operation,
            subresource: writer.subresource.to_owned(),
            time: Some(writer.now.truncated()),
        }
    }

    /// Returns `None` if the entry is malformed.
    pub(super) fn parse(value: &Value) -> Option<Entry> {
        let text = |name: &str| value[name].as_str().unwrap_or_default();
        let operation = match text("operation") {
            "Apply" => Operation::Apply,
            "Update" => Operation::Update,
            _ => return None,
        };
        if text("fieldsType") != FIELDS_TYPE || text("apiVersion").is_empty() {
            return None;
        }
        let fields = match &value["fieldsV1"] {
            Value::Null => FieldSet::default(),
            fields => FieldSet::parse(fields)?,
        };
        Some(Entry {
            api_version: text("apiVersion").to_owned(),
            fields_type: FIELDS_TYPE,
            fields,
            manager: text("manager").to_owned(),
            operation,
            subresource: text("subresource").to_owned(),
            time: serde_json::from_value(value["time"].clone()).ok()?,
        })
    }

    /// Returns what distinguishes the entry from others. An applier has one entry for all versions.
    pub(super) fn identity(&self) -> (Operation, &str, &str, &str) {
        let version = if self.operation == Operation::Update { self.api_version.as_str() } else { "" };
        (self.operation, &self.manager, version, &self.subresource)
    }

    /// Returns the manager as conflicts name it.
    pub(super) fn describe(&self) -> String {
        let mut text = format!("{:?}", self.manager);
        if !self.subresource.is_empty() {
            text.push_str(&format!(" with subresource {:?}", self.subresource));
        }
        if self.operation == Operation::Update {
            text.push_str(&format!(" using {}", self.api_version));
        }
        text
    }
}
