//! One entry of `metadata.managedFields`.

use crate::apply::field_set::FieldSet;
use crate::apply::writer::Writer;
use serde::{Deserialize, Serialize};
use steersman_domain::{Str, Time};

const FIELDS_TYPE: &str = "FieldsV1";

/// The kind of write by which a manager got its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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

/// An entry as a client may write it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Written {
    api_version: String,
    fields_type: Str,
    fields_v1: Option<FieldSet>,
    manager: Option<String>,
    operation: Operation,
    subresource: Option<String>,
    time: Option<Time>,
}

impl Written {
    /// Returns `None` if the entry is malformed.
    pub(super) fn checked(self) -> Option<Entry> {
        (self.fields_type == FIELDS_TYPE && !self.api_version.is_empty()).then(|| Entry {
            api_version: self.api_version,
            fields_type: FIELDS_TYPE,
            fields: self.fields_v1.unwrap_or_default(),
            manager: self.manager.unwrap_or_default(),
            operation: self.operation,
            subresource: self.subresource.unwrap_or_default(),
            time: self.time,
        })
    }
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
