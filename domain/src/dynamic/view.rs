//! The stored form of a dynamic object, whose parts are raw fields of the internal kind. Keeping the parts separate
//! lets the API compare and replace them without parsing JSON.

use super::kind::DynamicKind;
use crate::object::{DecodeError, encode, from_value};
use crate::{AddressLedger as Carrier, Key, Object};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value};
use std::sync::Arc;

// These names are part of the storage format.
const COLLECTION: &str = "collection";
const API_VERSION: &str = "version";
const CONTENT: &str = "content";
const STATUS: &str = "status";
const STATUS_IS_CONTENT: &str = "statusIsContent";

/// A view of a dynamic object.
#[derive(Clone, Copy, Debug)]
pub struct Dynamic<'a>(&'a Carrier);

impl<'a> Dynamic<'a> {
    /// Returns a view of an object, or `None` if it is typed.
    pub fn of(object: &'a Object) -> Option<Self> {
        match object {
            Object::AddressLedger(carrier) if carrier.extra.get(COLLECTION).is_some() => Some(Dynamic(carrier)),
            _ => None,
        }
    }

    /// Returns a name. Valid names need no escapes in JSON.
    fn name(self, field: &str) -> &'a str {
        self.0.extra.get(field).unwrap_or_default().trim_matches('"')
    }

    /// Returns the `apiVersion` that the content is in.
    pub fn api_version(self) -> &'a str {
        self.name(API_VERSION)
    }

    /// Returns the kind in CamelCase.
    pub fn kind(self) -> &'a str {
        self.name(COLLECTION).rsplit(['/', ':']).next().unwrap_or_default()
    }

    /// Returns a JSON object of all fields besides `apiVersion`, `kind`, `metadata` and `status`.
    pub fn content(self) -> &'a str {
        self.0.extra.get(CONTENT).unwrap_or("{}")
    }

    /// Returns the JSON of the status.
    pub fn status(self) -> Option<&'a str> {
        self.0.extra.get(STATUS)
    }

    /// Returns the status; null if there is none.
    pub fn status_value(self) -> Value {
        self.status().and_then(|status| serde_json::from_slice(status.as_bytes()).ok()).unwrap_or_default()
    }

    /// Returns whether `status` is an ordinary field, as it is for kinds with no status subresource.
    pub fn status_is_content(self) -> bool {
        self.0.extra.get(STATUS_IS_CONTENT).is_some()
    }

    /// Returns the whole object's JSON, as clients see it.
    pub fn json(self) -> Vec<u8> {
        let fields = self.content().strip_prefix('{').and_then(|text| text.strip_suffix('}')).unwrap_or_default();
        let mut json = Vec::with_capacity(fields.len() + 1024);
        let append = |json: &mut Vec<u8>, parts: &[&str]| parts.iter().for_each(|part| json.extend(part.as_bytes()));
        let version = self.0.extra.get(API_VERSION).unwrap_or("null");
        append(&mut json, &[r#"{"apiVersion":"#, version, r#","kind":""#, self.kind(), r#"","metadata":"#]);
        encode(&self.0.metadata, &mut json);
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
    pub fn value(self) -> Value {
        serde_json::from_slice(&self.json()).unwrap_or_default()
    }

    /// Returns the object with its status replaced. Passing null removes the status.
    pub fn with_status(self, status: &Value) -> Object {
        self.with_field(STATUS, (!status.is_null()).then(|| raw(status)))
    }

    /// Returns the object with its status copied from `other`.
    pub fn with_status_of(self, other: Dynamic<'_>) -> Object {
        let status = other.0.extra.entries().find(|(name, _)| *name == STATUS);
        self.with_field(STATUS, status.map(|(_, status)| status.to_owned()))
    }

    /// Returns the object in another `apiVersion` that has the same fields.
    pub fn with_api_version(self, api_version: &str) -> Object {
        self.with_field(API_VERSION, Some(raw(&api_version.into())))
    }

    /// Returns the object as if its kind had no status subresource.
    pub fn with_status_as_content(self) -> Object {
        self.with_field(STATUS_IS_CONTENT, Some(raw(&Value::Bool(true))))
    }

    fn with_field(self, field: &str, value: Option<Box<RawValue>>) -> Object {
        let mut carrier = self.0.clone();
        match value {
            Some(value) => carrier.extra.insert(field, value),
            None => carrier.extra.remove(field),
        }
        Object::AddressLedger(Arc::new(carrier))
    }
}

fn raw(value: &Value) -> Box<RawValue> {
    to_raw_value(value).expect("a JSON value has text keys, so encoding cannot fail")
}

/// Returns whether a value has more levels of nesting than `max`.
fn is_deeper(value: &Value, max: usize) -> bool {
    match value {
        Value::Array(items) => max == 0 || items.iter().any(|item| is_deeper(item, max - 1)),
        Value::Object(fields) => max == 0 || fields.values().any(|field| is_deeper(field, max - 1)),
        _ => false,
    }
}

impl DynamicKind {
    /// The maximum nesting depth of an object. JSON parsers stop at 128 levels, and lists, watch events and managed
    /// fields each add a few.
    pub const MAX_DEPTH: usize = 100;

    /// Creates an object of this kind from its JSON.
    ///
    /// # Errors
    /// Fails if the value is not an object, is nested too deeply, or has malformed metadata.
    pub fn object(&self, json: Value) -> Result<Object, DecodeError> {
        let Value::Object(mut fields) = json else { return Err(DecodeError("expected an object".into())) };
        fields.remove("kind");
        let metadata = fields.remove("metadata").filter(|value| !value.is_null()).unwrap_or_else(|| Map::new().into());
        if fields.values().any(|field| is_deeper(field, Self::MAX_DEPTH - 1)) {
            return Err(DecodeError(format!("the object is nested deeper than {} levels", Self::MAX_DEPTH)));
        }
        let metadata = from_value(&metadata).map_err(|error| DecodeError(format!("metadata: {error}")))?;
        let mut carrier = Carrier { metadata, ..Carrier::default() };
        carrier.extra.insert(COLLECTION, raw(&self.collection().as_str().into()));
        for (name, field) in [("apiVersion", API_VERSION), ("status", STATUS)] {
            if let Some(value) = fields.remove(name).filter(|value| !value.is_null()) {
                carrier.extra.insert(field, raw(&value));
            }
        }
        carrier.extra.insert(CONTENT, raw(&fields.into()));
        Ok(Object::AddressLedger(Arc::new(carrier)))
    }
}

impl Object {
    /// Returns the key of the object in the store.
    pub fn key(&self) -> Key {
        let meta = self.meta();
        match Dynamic::of(self) {
            Some(dynamic) => Key::dynamic(dynamic.name(COLLECTION).into(), &meta.namespace, &meta.name),
            None => Key { kind: self.kind(), namespace: meta.namespace.clone(), name: meta.name.clone() },
        }
    }

    /// Returns the JSON of a typed or dynamic object under its own kind. [`Object::encode`] returns
    /// the stored form.
    pub fn manifest(&self) -> Vec<u8> {
        Dynamic::of(self).map_or_else(|| self.encode(), Dynamic::json)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;
    use serde_json::json;

    fn widgets() -> DynamicKind {
        DynamicKind { group: "example.com".into(), kind: "Widget".into(), plural: "widgets".into(), namespaced: true }
    }

    #[test]
    fn the_stored_form_is_stable_and_keeps_every_field() {
        let json = json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "a", "namespace": "b"},
            "taken": "x y", "content": null, "status": {"n": 1}});
        let object = widgets().object(json.clone()).expect("valid");
        let stored = json!({"apiVersion": "steersman.internal/v1", "kind": "AddressLedger",
            "metadata": {"name": "a", "namespace": "b"}, "collection": "widgets.example.com/Widget",
            "version": "example.com/v1", "content": {"taken": "x y", "content": null}, "status": {"n": 1}});
        assert_eq!(serde_json::from_slice::<Value>(&object.encode()).ok(), Some(stored));
        let decoded = Object::decode(Kind::DYNAMIC, &object.encode()).expect("decodes");
        assert_eq!(Dynamic::of(&decoded).map(Dynamic::value), Some(json));
        assert_eq!(DynamicKind::of(&decoded.key()), Some(widgets()));
        assert_eq!(decoded.key().to_string(), "widget b/a");
    }

    #[test]
    fn nesting_is_limited() {
        let nested = |levels| (0..levels).fold(json!(1), |inner, _| json!({"a": inner}));
        assert!(widgets().object(nested(DynamicKind::MAX_DEPTH)).is_ok());
        assert!(widgets().object(nested(DynamicKind::MAX_DEPTH + 1)).is_err());
    }
}
