//! The macro that declares all entities.
//!
//! An entity is a struct with typed known fields, plus unknown fields kept as raw JSON so that clients' objects are
//! preserved in full. The macro does not define any semantics or defaults.

mod preserved;

use crate::Str;
pub use preserved::Preserved;
pub(crate) use preserved::{IGNORED_IN_EXTRA, is_in_name_order, serialize_in_name_order};
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// An entity's unknown fields, which Steersman stores without interpreting. They are kept as raw, compact JSON, sorted
/// by field name. An empty value is the size of one pointer.
#[derive(Clone, Default)]
pub struct Extra(Option<Box<Fields>>);

/// Raw JSON text by field name, in name order.
type Fields = Vec<(Str, Arc<RawValue>)>;

impl Extra {
    /// Returns the raw JSON text of an unknown field.
    pub fn get(&self, field: &str) -> Option<&str> {
        self.iter().find(|(name, _)| *name == field).map(|(_, raw)| raw)
    }

    /// Iterates over all unknown fields as (name, raw JSON text), in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().flat_map(|list| list.iter()).map(|(name, raw)| (name.as_str(), raw.get()))
    }

    /// Returns whether there are no unknown fields.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Sets an unknown field to `raw` (JSON text). White space outside strings is removed.
    pub fn insert(&mut self, field: &str, raw: Box<RawValue>) {
        let raw: Arc<RawValue> = compact(raw).into();
        let list = self.0.get_or_insert_default();
        match list.binary_search_by(|(name, _)| name.as_str().cmp(field)) {
            Ok(at) => list[at].1 = raw,
            Err(at) => list.insert(at, (field.into(), raw)),
        }
    }

    /// Removes an unknown field.
    pub fn remove(&mut self, field: &str) {
        if let Some(list) = &mut self.0 {
            list.retain(|(name, _)| name != field);
            if list.is_empty() {
                self.0 = None;
            }
        }
    }

    /// Parses a field, or returns the default value if the field is absent or has another type.
    pub(crate) fn parse<T: Default + DeserializeOwned>(&self, field: &str) -> T {
        self.get(field).and_then(|json| parse_field(json).ok()).unwrap_or_default()
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (&Str, &RawValue)> {
        self.0.iter().flat_map(|list| list.iter()).map(|(name, raw)| (name, &**raw))
    }
}

impl PartialEq for Extra {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl fmt::Debug for Extra {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// Parses a field's JSON. Nulls are dropped from a list, because an empty list item in YAML becomes a null.
fn parse_field<T: DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    serde_json::from_slice(json.as_bytes()).or_else(|error| {
        let Ok(items) = serde_json::from_str::<Vec<Option<serde_json::Value>>>(json) else { return Err(error) };
        let items: serde_json::Value = items.into_iter().flatten().collect();
        serde_json::from_slice(items.to_string().as_bytes())
    })
}

/// Removes white space outside strings to save memory.
fn compact(raw: Box<RawValue>) -> Box<RawValue> {
    let text = raw.get();
    // Fast path for JSON without white space. `fold` has no early exit, so the compiler can vectorize it.
    if text.bytes().fold(u8::MAX, u8::min) > b' ' {
        return raw;
    }
    let mut out = String::with_capacity(text.len());
    let mut quoted = false;
    let mut escaped = false;
    for c in text.chars() {
        if quoted {
            match c {
                _ if escaped => escaped = false,
                '\\' => escaped = true,
                '"' => quoted = false,
                _ => {}
            }
            out.push(c);
        } else if !matches!(c, ' ' | '\n' | '\r' | '\t') {
            quoted = c == '"';
            out.push(c);
        }
    }
    RawValue::from_string(out).unwrap_or(raw)
}

/// Fields that are omitted from JSON when they are empty (`omitempty`).
pub(crate) trait Omit {
    fn omit(&self) -> bool;
}

impl<T> Omit for Option<T> {
    fn omit(&self) -> bool {
        self.is_none()
    }
}

impl<T> Omit for Vec<T> {
    fn omit(&self) -> bool {
        self.is_empty()
    }
}

impl Omit for Str {
    fn omit(&self) -> bool {
        self.is_empty()
    }
}

impl Omit for String {
    fn omit(&self) -> bool {
        self.is_empty()
    }
}

impl Omit for bool {
    fn omit(&self) -> bool {
        !self
    }
}

macro_rules! omit_zero {
    ($($t:ty),*) => { $(impl Omit for $t { fn omit(&self) -> bool { *self == 0 } })* };
}
omit_zero!(i32, i64, u16, u32, u64);

impl<T: Omit> Omit for Arc<T> {
    fn omit(&self) -> bool {
        (**self).omit()
    }
}

/// A field name, borrowed from the input if possible.
pub(crate) struct FieldName<'de>(pub(crate) Cow<'de, str>);

impl<'de> Deserialize<'de> for FieldName<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Name;
        impl<'de> Visitor<'de> for Name {
            type Value = FieldName<'de>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a field name")
            }
            fn visit_borrowed_str<E: Error>(self, v: &'de str) -> Result<Self::Value, E> {
                Ok(FieldName(Cow::Borrowed(v)))
            }
            fn visit_str<E: Error>(self, v: &str) -> Result<Self::Value, E> {
                Ok(FieldName(Cow::Owned(v.to_owned())))
            }
            fn visit_string<E: Error>(self, v: String) -> Result<Self::Value, E> {
                Ok(FieldName(Cow::Owned(v)))
            }
        }
        deserializer.deserialize_str(Name)
    }
}

/// Declares an entity, with one line per typed field: `name: Type = "wireName"`.
///
/// Add `[Kind::X]` after the struct name for a top-level object. Such an object writes `apiVersion` and `kind` when it
/// is serialized, and skips them when it is deserialized. A `null` field gets its default value, and unknown fields are
/// stored in `extra`.
///
/// An optional `preserved { … }` block after the struct declares [`Preserved`] fields, in the order of their wire names.
/// Add a field there if any release has stored it in `extra`, so that the entity's JSON stays the same.
macro_rules! entity {
    ($($(#[$m:meta])* pub struct $name:ident $([$kind:expr])? {
        $($(#[$fm:meta])* $field:ident : $ty:ty = $wire:literal),* $(,)?
    } $(preserved {
        $($(#[$pm:meta])* $pfield:ident : $pty:ty = $pwire:literal,)*
    })?)*) => {$(
        $(#[$m])*
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct $name {
            $(#[doc = concat!("`", $wire, "`, as Kubernetes has it.\n\n")] $(#[$fm])* pub $field: $ty,)*
            $($(
                #[doc = concat!("`", $pwire, "`, as Kubernetes has it.\n\n")]
                $(#[$pm])*
                pub $pfield: $crate::entity::Preserved<$pty>,
            )*)?
            /// Unknown fields, which are preserved but not interpreted.
            pub extra: $crate::entity::Extra,
        }

        $(
            const _: () = assert!(
                $crate::entity::is_in_name_order(&[$($pwire),*]),
                "sort the preserved fields by wire name, with upper case before lower case"
            );

            impl $name {
                /// Returns the wire name of each preserved field whose value would be ignored, and the reason.
                pub(crate) fn invalid_fields(&self) -> Vec<(&'static str, String)> {
                    let mut found = Vec::new();
                    $(if let Some(problem) = self.$pfield.problem($pwire, &self.extra) {
                        found.push(($pwire, problem));
                    })*
                    found
                }
            }
        )?

        impl $crate::entity::Omit for $name {
            fn omit(&self) -> bool {
                $($crate::entity::Omit::omit(&self.$field) &&)*
                $($($crate::entity::Omit::omit(&self.$pfield) &&)*)?
                self.extra.is_empty()
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                use serde::ser::SerializeMap;
                let mut map = serializer.serialize_map(None)?;
                $(
                    map.serialize_entry("apiVersion", $kind.info().api_version)?;
                    map.serialize_entry("kind", $kind.info().kind)?;
                )?
                $(if !$crate::entity::Omit::omit(&self.$field) {
                    map.serialize_entry($wire, &self.$field)?;
                })*
                let preserved: &[(&str, Option<&serde_json::value::RawValue>)] =
                    &[$($(($pwire, self.$pfield.raw()),)*)?];
                $crate::entity::serialize_in_name_order(&mut map, preserved, &self.extra)?;
                map.end()
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                struct EntityVisitor;
                impl<'de> serde::de::Visitor<'de> for EntityVisitor {
                    type Value = $name;
                    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        f.write_str(concat!("an object of type ", stringify!($name)))
                    }
                    #[allow(unused_mut)]
                    fn visit_map<A: serde::de::MapAccess<'de>>(self, mut map: A) -> Result<$name, A::Error> {
                        let mut value = $name::default();
                        while let Some($crate::entity::FieldName(field)) = map.next_key()? {
                            match &*field {
                                $($wire => {
                                    value.$field = map.next_value::<Option<$ty>>()
                                        .map_err(|e| $crate::entity::within($wire, e))?.unwrap_or_default();
                                })*
                                $($($pwire => {
                                    value.$pfield = map.next_value()?;
                                })*)?
                                $("apiVersion" | "kind" if { let _ = $kind; true } => {
                                    map.next_value::<serde::de::IgnoredAny>()?;
                                })?
                                _ => {
                                    let raw: Box<serde_json::value::RawValue> = map.next_value()?;
                                    if raw.get() != "null" {
                                        value.extra.insert(&field, raw);
                                    }
                                }
                            }
                        }
                        Ok(value)
                    }
                }
                deserializer.deserialize_map(EntityVisitor)
            }
        }
    )*};
}
pub(crate) use entity;

/// Prefixes a decoding error with the field name, so that the message contains the full path.
pub(crate) fn within<E: Error>(field: &str, error: E) -> E {
    let message = error.to_string();
    match message.strip_prefix('\u{1}') {
        Some(rest) => E::custom(format!("\u{1}{field}.{rest}")),
        None => E::custom(format!("\u{1}{field}: {message}")),
    }
}

/// Formats a decoding error for users: `spec.replicas: invalid type: …`.
pub(crate) fn decode_message(error: &serde_json::Error) -> String {
    error.to_string().replace('\u{1}', "")
}
