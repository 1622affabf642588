//! The enum of all stored objects, and their typed form.

mod dynamic;

use crate::entity::decode_message;
pub use crate::key::{Key, Revision};
pub use crate::kind::{Kind, KindInfo};
use crate::kinds::*;
use crate::{ObjectMeta, OwnerReference, Str};
use bytes::Bytes;
pub use dynamic::Dynamic;
use serde::de::{Deserialize, DeserializeSeed, Deserializer};
use serde::ser::Serialize;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

macro_rules! declare_objects {
    ($($kind:ident => $group:literal $version:literal $api:literal $plural:literal $singular:literal
        [$($short:literal),*] [$($category:literal),*] $namespaced:literal $served:literal;)*) => {
        /// An object of any kind, shared and immutable.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Object {
            $(#[allow(missing_docs)] $kind(Arc<$kind>),)*
            /// An object whose kind has no Rust type, such as an Ingress, a Role or a custom resource.
            Dynamic(Arc<Dynamic>),
        }

        impl Object {
            /// Returns the kind of the object.
            pub const fn kind(&self) -> Kind {
                match self { $(Object::$kind(_) => Kind::$kind,)* Object::Dynamic(_) => Kind::Dynamic }
            }

            /// Returns the metadata.
            pub fn meta(&self) -> &ObjectMeta {
                match self { $(Object::$kind(o) => &o.metadata,)* Object::Dynamic(o) => &o.metadata }
            }

            /// Returns mutable metadata; copies the object first if it is shared.
            pub fn meta_mut(&mut self) -> &mut ObjectMeta {
                match self {
                    $(Object::$kind(o) => &mut Arc::make_mut(o).metadata,)*
                    Object::Dynamic(o) => &mut Arc::make_mut(o).metadata,
                }
            }

            /// Decodes the JSON that [`Object::encode`] writes. The `kind` field in the JSON is ignored.
            pub fn decode(kind: Kind, json: &[u8]) -> Result<Object, DecodeError> {
                match kind {
                    $(Kind::$kind => decode::<$kind>(json).map(|o| Object::$kind(Arc::new(o))),)*
                    Kind::Dynamic => decode::<Dynamic>(json).map(Object::from),
                }
            }

            fn deserialize<'de, D: Deserializer<'de>>(kind: Kind, deserializer: D) -> Result<Object, D::Error> {
                match kind {
                    $(Kind::$kind => $kind::deserialize(deserializer).map(|o| Object::$kind(Arc::new(o))),)*
                    Kind::Dynamic => Dynamic::deserialize(deserializer).map(Object::from),
                }
            }

            /// Encodes the object as the compact JSON that stores keep. Use [`Object::manifest`] for the JSON that clients see.
            pub fn encode(&self) -> Vec<u8> {
                let mut json = Vec::with_capacity(1024);
                self.encode_to(&mut json);
                json.shrink_to_fit();
                json
            }

            /// Appends the compact JSON to a buffer.
            pub fn encode_to(&self, out: &mut Vec<u8>) {
                match self { $(Object::$kind(o) => encode(&**o, out),)* Object::Dynamic(o) => encode(&**o, out) }
            }
        }

        $(impl Resource for $kind {
            const KIND: Kind = Kind::$kind;
            fn meta(&self) -> &ObjectMeta { &self.metadata }
            fn meta_mut(&mut self) -> &mut ObjectMeta { &mut self.metadata }
            fn from_object(object: &Object) -> Option<&Arc<Self>> {
                match object { Object::$kind(o) => Some(o), _ => None }
            }
            fn into_object(this: Arc<Self>) -> Object { Object::$kind(this) }
        })*
    };
}

crate::kind::with_kinds!(declare_objects);

impl From<Dynamic> for Object {
    fn from(object: Dynamic) -> Self {
        Object::Dynamic(Arc::new(object))
    }
}

impl Object {
    /// Returns the object's key.
    pub fn key(&self) -> Key {
        let ObjectMeta { namespace, name, .. } = self.meta();
        match self {
            Object::Dynamic(object) => Key::dynamic(object.kind.clone(), namespace.clone(), name.clone()),
            _ => Key::from_parts(self.kind(), namespace.clone(), name.clone()),
        }
    }

    /// Returns the object's JSON, as clients see it.
    pub fn manifest(&self) -> Vec<u8> {
        Dynamic::of(self).map_or_else(|| self.encode(), Dynamic::json)
    }

    /// Decodes a JSON value as an object of `kind`.
    ///
    /// # Errors
    /// Fails if the value does not match the kind; the message names the field.
    pub fn from_value(kind: Kind, value: serde_json::Value) -> Result<Object, DecodeError> {
        Object::decode(kind, &text(&value)).map_err(DecodeError::without_position)
    }
}

/// Invalid JSON for an object of its kind, with position and reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DecodeError(pub String);

fn decode<T: for<'de> Deserialize<'de>>(json: &[u8]) -> Result<T, DecodeError> {
    serde_json::from_slice(json).map_err(|e| DecodeError(decode_message(&e)))
}

/// Decodes a JSON value as an entity.
///
/// # Errors
/// Fails if the value does not match the entity; the message names the field.
pub fn from_value<T: for<'de> Deserialize<'de>>(value: &serde_json::Value) -> Result<T, DecodeError> {
    decode(&text(value)).map_err(DecodeError::without_position)
}

/// Encodes a JSON value. Entities are decoded from text only: each further input format would
/// compile the decoders of all entities again, which is much of the build time of this crate.
fn text(value: &serde_json::Value) -> Vec<u8> {
    serde_json::to_vec(value).expect("a JSON value has text keys, so encoding cannot fail")
}

impl DecodeError {
    /// Removes the line and column from the message. They refer to a text that the caller never
    /// saw.
    fn without_position(self) -> Self {
        let is_number = |text: &str| text.parse::<usize>().is_ok();
        match self.0.rsplit_once(" at line ") {
            Some((message, position))
                if position
                    .split_once(" column ")
                    .is_some_and(|(line, column)| is_number(line) && is_number(column)) =>
            {
                DecodeError(message.to_owned())
            }
            _ => self,
        }
    }
}

/// Adds the compact JSON of an entity to a text.
pub(crate) fn encode<T: Serialize>(value: &T, out: &mut Vec<u8>) {
    serde_json::to_writer(out, value)
        .expect("entities only contain string keys and valid raw JSON, so encoding cannot fail");
}

/// Decodes objects whose kind is known from the context.
impl<'de> DeserializeSeed<'de> for Kind {
    type Value = Object;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Object, D::Error> {
        Object::deserialize(self, deserializer)
    }
}

/// A typed object.
pub trait Resource: Clone + Default + PartialEq + fmt::Debug + Serialize + Send + Sync + 'static {
    /// Kind of the type.
    const KIND: Kind;
    /// Returns the metadata.
    fn meta(&self) -> &ObjectMeta;
    /// Returns mutable metadata.
    fn meta_mut(&mut self) -> &mut ObjectMeta;
    /// Converts from `Object`, if the kind matches.
    fn from_object(object: &Object) -> Option<&Arc<Self>>;
    /// Converts to `Object`.
    fn into_object(this: Arc<Self>) -> Object;

    /// Returns the key of the object in the store.
    fn key(&self) -> Key {
        Key::from_parts(Self::KIND, self.meta().namespace.clone(), self.meta().name.clone())
    }

    /// Returns an owner reference for dependents that this object controls.
    fn controller_reference(&self) -> OwnerReference {
        OwnerReference {
            api_version: Self::KIND.info().api_version.into(),
            kind: Self::KIND.info().kind.into(),
            name: self.meta().name.clone(),
            uid: self.meta().uid.clone(),
            controller: Some(true),
            block_owner_deletion: Some(true),
            ..OwnerReference::default()
        }
    }
}

/// An object as stored at a given revision, which is recorded in its metadata. Its JSON is encoded on first use and
/// cached until the store drops it.
#[derive(Debug)]
pub struct Stored {
    /// Key in the store.
    pub key: Key,
    /// Revision of the change.
    pub revision: Revision,
    /// The object itself.
    pub object: Object,
    /// Author of the change or deletion, if known.
    pub by: Str,
    json: Mutex<Option<Bytes>>,
    served: Mutex<Option<Bytes>>,
}

impl Stored {
    /// Sets the revision in the metadata of `object`.
    pub fn new(key: Key, revision: Revision, mut object: Object) -> Self {
        object.meta_mut().resource_version = revision;
        Stored { key, revision, object, by: Str::default(), json: Mutex::default(), served: Mutex::default() }
    }

    /// Sets the author of the change.
    #[must_use]
    pub fn written_by(self, by: &Str) -> Self {
        Stored { by: by.clone(), ..self }
    }

    /// Returns the compact JSON of the object, shared by all readers.
    pub fn json(&self) -> Bytes {
        let mut json = self.json.lock().unwrap_or_else(PoisonError::into_inner);
        // A vector may have up to twice the needed capacity.
        json.get_or_insert_with(|| self.object.encode().into_boxed_slice().into()).clone()
    }

    /// Returns the JSON that is sent to clients, shared by all readers. The first reader builds it from
    /// [`Object::manifest`], so every caller must pass an equivalent `make`.
    pub fn served(&self, make: impl FnOnce(&[u8]) -> Vec<u8>) -> Bytes {
        let mut served = self.served.lock().unwrap_or_else(PoisonError::into_inner);
        served.get_or_insert_with(|| make(&self.object.manifest()).into_boxed_slice().into()).clone()
    }

    /// Appends the compact JSON of the object to a buffer without caching it. A log or a backup
    /// would otherwise cache the JSON of all objects.
    pub fn write_json(&self, out: &mut Vec<u8>) {
        let cached = self.json.lock().unwrap_or_else(PoisonError::into_inner).clone();
        match cached {
            Some(json) => out.extend_from_slice(&json),
            None => self.object.encode_to(out),
        }
    }

    /// Drops the cached JSON, which is as large as the object itself. Later readers encode it again.
    pub fn forget_json(&self) {
        *self.json.lock().unwrap_or_else(PoisonError::into_inner) = None;
        *self.served.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Returns the typed object if its kind is `T`.
    pub fn typed<T: Resource>(&self) -> Option<&Arc<T>> {
        T::from_object(&self.object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn json_round_trip_preserves_all_fields() {
        let written = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": "a", "namespace": "b", "labels": {"x": "y"}, "managedFields": [{"manager": "m"}]},
            "spec": {
                "restartPolicy": "Always", "dnsConfig": {"nameservers": ["1.2.3.4"]},
                "containers": [{"name": "c", "image": "i", "unheardOf": {"deep": [1, 2.50, null]},
                    "resources": {"requests": {"cpu": "0.5"}}, "tty": true}],
            },
            "status": {"phase": "Pending"},
        });
        let object = Object::from_value(Kind::Pod, written.clone()).expect("decodes");
        let again: Value = serde_json::from_slice(&object.encode()).expect("encodes");
        assert_eq!(again, written);
        let spaced = serde_json::to_vec_pretty(&written).expect("text");
        assert_eq!(Object::decode(Kind::Pod, &spaced).expect("decodes"), object);
    }

    #[test]
    fn errors_name_the_path() {
        let error = Object::decode(
            Kind::Deployment,
            br#"{"spec":{"template":{"spec":{"containers":[{"ports":[{"containerPort":"x"}]}]}}}}"#,
        )
        .expect_err("a text is not a port");
        assert!(error.0.starts_with("spec.template.spec.containers.ports.containerPort: invalid type"), "{error}");
        let error = Object::from_value(Kind::Deployment, json!({"spec": {"replicas": " at line x"}}));
        let error = error.expect_err("a text is not a number").0;
        assert_eq!(error, r#"spec.replicas: invalid type: string " at line x", expected i32"#);
    }

    #[test]
    fn kinds_are_found() {
        assert_eq!(Kind::find_api("apps/v1", "Deployment"), Some(Kind::Deployment));
        assert_eq!(Kind::find_api("v1", "Pod"), Some(Kind::Pod));
        assert_eq!(Kind::find("", "Deployment"), None);
        assert_eq!(Kind::Deployment.qualified_plural(), "deployments.apps");
    }
}
