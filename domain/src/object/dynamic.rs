//! A dynamic object. Its content and status are separate pieces of raw JSON, so the API can compare and replace them
//! without parsing.

use super::{Object, encode};
use crate::{KindId, ObjectMeta, Str};
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};
use std::sync::Arc;

/// An object whose kind has no Rust type. Create one with [`crate::dynamic::DynamicKind::object`].
#[derive(Clone, Debug)]
pub struct Dynamic {
    /// The object's metadata.
    pub metadata: ObjectMeta,
    pub(crate) kind: KindId,
    /// Empty if the object was created without an `apiVersion`.
    pub(crate) api_version: Str,
    pub(crate) content: Arc<RawValue>,
    pub(crate) status: Option<Arc<RawValue>>,
    pub(crate) status_is_content: bool,
}

impl PartialEq for Dynamic {
    fn eq(&self, other: &Self) -> bool {
        self.metadata == other.metadata
            && (&self.kind, &self.api_version) == (&other.kind, &other.api_version)
            && (self.content(), self.status()) == (other.content(), other.status())
            && self.status_is_content == other.status_is_content
    }
}

impl Dynamic {
    pub(crate) fn new(kind: KindId, api_version: Str, metadata: ObjectMeta, content: &Value, status: &Value) -> Self {
        let status = (!status.is_null()).then(|| raw(status));
        Dynamic { metadata, kind, api_version, content: raw(content), status, status_is_content: false }
    }

    /// Returns the dynamic object, or `None` if the object is typed.
    pub fn of(object: &Object) -> Option<&Self> {
        match object {
            Object::Dynamic(object) => Some(object),
            _ => None,
        }
    }

    /// Returns the `apiVersion` that the content is in.
    pub fn api_version(&self) -> &str {
        &self.api_version
    }

    /// Returns the kind in CamelCase.
    pub fn kind(&self) -> &str {
        self.kind.names().kind
    }

    /// Returns a JSON object with all fields except `apiVersion`, `kind`, `metadata` and `status`.
    pub fn content(&self) -> &str {
        self.content.get()
    }

    /// Returns the status as JSON.
    pub fn status(&self) -> Option<&str> {
        self.status.as_deref().map(RawValue::get)
    }

    /// Returns the status, or null if there is none.
    pub fn status_value(&self) -> Value {
        self.status().and_then(|status| serde_json::from_slice(status.as_bytes()).ok()).unwrap_or_default()
    }

    /// Returns whether `status` is an ordinary field, as it is for kinds with no status subresource.
    pub fn status_is_content(&self) -> bool {
        self.status_is_content
    }

    /// Returns the whole object's JSON, as clients see it.
    pub fn json(&self) -> Vec<u8> {
        let fields = self.content().strip_prefix('{').and_then(|text| text.strip_suffix('}')).unwrap_or_default();
        let mut json = Vec::with_capacity(fields.len() + 1024);
        let append = |json: &mut Vec<u8>, parts: &[&str]| parts.iter().for_each(|part| json.extend(part.as_bytes()));
        append(&mut json, &[r#"{"apiVersion":"#]);
        encode(&Some(self.api_version()).filter(|version| !version.is_empty()), &mut json);
        append(&mut json, &[r#","kind":""#, self.kind(), r#"","metadata":"#]);
        encode(&self.metadata, &mut json);
        if !fields.is_empty() {
            append(&mut json, &[",", fields]);
        }
        if let Some(status) = self.status() {
            append(&mut json, &[r#","status":"#, status]);
        }
        json.push(b'}');
        json
    }

    /// Returns the whole object, as clients see it.
    pub fn value(&self) -> Value {
        serde_json::from_slice(&self.json()).unwrap_or_default()
    }

    /// Returns the object with its status replaced. Passing null removes the status.
    pub fn with_status(&self, status: &Value) -> Object {
        Dynamic { status: (!status.is_null()).then(|| raw(status)), ..self.clone() }.into()
    }

    /// Returns the object with its status copied from `other`.
    pub fn with_status_of(&self, other: &Dynamic) -> Object {
        Dynamic { status: other.status.clone(), ..self.clone() }.into()
    }

    /// Returns the object in another `apiVersion` that has the same fields.
    pub fn with_api_version(&self, api_version: &str) -> Object {
        Dynamic { api_version: api_version.into(), ..self.clone() }.into()
    }

    /// Returns the object as if its kind had no status subresource.
    pub fn with_status_as_content(&self) -> Object {
        Dynamic { status_is_content: true, ..self.clone() }.into()
    }
}

fn raw(value: &Value) -> Arc<RawValue> {
    to_raw_value(value).expect("a JSON value has text keys, so encoding cannot fail").into()
}
