//! The `metadata.managedFields` of an object of any kind.

use super::decode::{decode_text, if_valid};
use crate::{ObjectMeta, Str, Time};
use serde::Deserialize;
use serde_json::Value;

/// The fields that one client has written.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ManagedFieldsEntry {
    #[serde(deserialize_with = "if_valid")]
    pub manager: Option<String>,
    #[serde(deserialize_with = "if_valid")]
    pub time: Option<Time>,
    pub subresource: Str,
    /// A tree with the same shape as the object, whose keys are field names prefixed with `f:`.
    fields_v1: Value,
}

impl ManagedFieldsEntry {
    /// Returns the entries of an object.
    pub fn all(meta: &ObjectMeta) -> Vec<Self> {
        meta.extra.get("managedFields").map(decode_text).unwrap_or_default()
    }

    /// Returns whether the manager owns a field with this name, at any depth.
    pub fn owns(&self, name: &str) -> bool {
        self.fields_v1.to_string().contains(&format!("\"f:{name}\""))
    }
}
