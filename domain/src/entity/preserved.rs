//! Typed fields that are written back exactly as they were read.
//!
//! A pod template's hash covers its JSON, and a different hash replaces the pods. An ordinary field does not reproduce
//! its input: it drops `false` and `[]`, reorders nested members, and is written in declaration order. A field that any
//! release has stored in [`Extra`] must therefore keep both its text and its position among the unknown fields.

use super::{Extra, Omit, compact, decode_message, parse_field};
use crate::Str;
use serde::de::{Deserialize, DeserializeOwned, Deserializer};
use serde::ser::{Serialize, SerializeMap};
use serde_json::value::{RawValue, to_raw_value};
use std::fmt;
use std::sync::Arc;

/// The problem with an entry of `extra` that has the name of a preserved field.
pub(crate) const IGNORED_IN_EXTRA: &str = "is ignored in `extra`: set the struct field instead";

/// An optional field that is decoded once, and keeps its original JSON.
///
/// The field is the size of one pointer and is cheap to clone. Two fields are equal if their JSON is equal. To change
/// a field, assign a [new](Self::new) one or [clear](Self::clear) it.
///
/// A value of the wrong type does not stop a stored object from loading. It reads as absent and is written back
/// unchanged, but validation rejects it in a new write.
pub struct Preserved<T>(Option<Arc<Decoded<T>>>);

struct Decoded<T> {
    json: Box<RawValue>,
    /// `None` if the JSON has the wrong type.
    value: Option<T>,
}

impl<T: Serialize> Preserved<T> {
    /// Creates a field that is set. It is serialized even if the value is `false` or empty.
    ///
    /// # Panics
    /// If the value cannot be serialized as JSON, which never happens for the type of an entity's field.
    pub fn new(value: T) -> Self {
        let json = to_raw_value(&value).expect("the maps in entities have string keys");
        Preserved(Some(Arc::new(Decoded { json, value: Some(value) })))
    }
}

impl<T> Preserved<T> {
    /// Returns the value, or `None` if the field is absent or has the wrong type.
    pub fn get(&self) -> Option<&T> {
        self.0.as_ref()?.value.as_ref()
    }

    /// Returns whether the field is present, even if it has the wrong type.
    pub fn is_set(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the field's compact JSON text.
    pub fn json(&self) -> Option<&str> {
        self.raw().map(RawValue::get)
    }

    /// Removes the field.
    pub fn clear(&mut self) {
        self.0 = None;
    }

    pub(crate) fn raw(&self) -> Option<&RawValue> {
        self.0.as_ref().map(|decoded| &*decoded.json)
    }
}

impl<T: DeserializeOwned> Preserved<T> {
    /// Returns the decoding error if the field has the wrong type.
    pub fn type_error(&self) -> Option<String> {
        if self.get().is_some() {
            return None;
        }
        let error = parse_field::<T>(self.json()?).err()?;
        // The position is relative to the field, so it would not match the user's file.
        let position = format!(" at line {} column {}", error.line(), error.column());
        Some(decode_message(&error).trim_end_matches(position.as_str()).to_owned())
    }

    /// Returns the reason why a value that the writer gave for this field would be ignored.
    pub(crate) fn problem(&self, name: &str, extra: &Extra) -> Option<String> {
        match extra.get(name) {
            Some(_) => Some(IGNORED_IN_EXTRA.to_owned()),
            None => self.type_error(),
        }
    }
}

impl Preserved<bool> {
    /// Returns whether the field is set to `true`.
    pub fn is_true(&self) -> bool {
        self.get() == Some(&true)
    }
}

impl Preserved<Str> {
    /// Returns the text, which is empty by default.
    pub fn as_str(&self) -> &str {
        self.get().map_or("", Str::as_str)
    }
}

impl<T> Preserved<Vec<T>> {
    /// Returns the list, which is empty by default.
    pub fn as_slice(&self) -> &[T] {
        self.get().map(Vec::as_slice).unwrap_or_default()
    }
}

impl<T> Default for Preserved<T> {
    fn default() -> Self {
        Preserved(None)
    }
}

impl<T> Clone for Preserved<T> {
    fn clone(&self) -> Self {
        Preserved(self.0.clone())
    }
}

impl<T> PartialEq for Preserved<T> {
    fn eq(&self, other: &Self) -> bool {
        self.json() == other.json()
    }
}

impl<T> fmt::Debug for Preserved<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.json().unwrap_or("None"))
    }
}

impl<T> Omit for Preserved<T> {
    fn omit(&self) -> bool {
        !self.is_set()
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Preserved<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Some(json) = Option::<Box<RawValue>>::deserialize(deserializer)? else { return Ok(Preserved(None)) };
        let json = compact(json);
        let value = parse_field::<T>(json.get()).ok();
        Ok(Preserved(Some(Arc::new(Decoded { json, value }))))
    }
}

/// Writes an entity's preserved and unknown fields, merged in name order. `preserved` must already be in that order.
///
/// An entry of `extra` that has the name of a preserved field is skipped. Admission only checks the struct field, so
/// writing the entry would let an unchecked value reach the nodes.
pub(crate) fn serialize_in_name_order<M: SerializeMap>(
    map: &mut M,
    preserved: &[(&str, Option<&RawValue>)],
    extra: &Extra,
) -> Result<(), M::Error> {
    let mut unknown = extra.entries().peekable();
    for &(name, json) in preserved {
        while let Some((other, raw)) = unknown.next_if(|(other, _)| other.as_str() <= name) {
            if other.as_str() != name {
                map.serialize_entry(other.as_str(), raw)?;
            }
        }
        if let Some(json) = json {
            map.serialize_entry(name, json)?;
        }
    }
    unknown.try_for_each(|(name, raw)| map.serialize_entry(name.as_str(), raw))
}

/// Returns whether the names are in strictly ascending byte order. `str` cannot be compared in a constant.
pub(crate) const fn is_in_name_order(names: &[&str]) -> bool {
    let mut next = 1;
    while next < names.len() {
        let first = names[next - 1].as_bytes();
        let second = names[next].as_bytes();
        let mut at = 0;
        while at < first.len() && at < second.len() && first[at] == second[at] {
            at += 1;
        }
        if at == second.len() || (at < first.len() && first[at] > second[at]) {
            return false;
        }
        next += 1;
    }
    true
}

#[cfg(test)]
mod tests;
