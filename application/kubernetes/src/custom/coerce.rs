//! Pruning and defaulting: the changes that a schema makes to an object before it is validated.

use super::structural::{Path, Structural, Type};
use crate::canonical::canonicalize;
use crate::schema::schema;
use serde_json::Value;

/// Maximum unknown fields to report, so that a body cannot cause an even larger response.
const MAX_UNKNOWN: usize = 100;

impl Structural {
    /// Returns whether a member is kept whatever the schema says.
    fn is_implicit(&self, name: &str) -> bool {
        self.is_resource && matches!(name, "apiVersion" | "kind" | "metadata")
    }

    /// Returns whether the members that the schema does not know are kept. Values of the wrong type
    /// stay whole for the error message.
    fn keeps_unknown(&self) -> bool {
        self.preserves_unknown || !matches!(self.ty, Type::Object | Type::Any)
    }

    /// Collects the paths of the fields that [`Structural::coerce`] prunes.
    pub(super) fn unknown_fields(&self, value: &Value, path: &Path<'_>, found: &mut Vec<String>) {
        match (value, &self.items) {
            (Value::Object(members), _) => {
                // The metadata of the object itself is checked as that of every kind.
                if self.is_resource && !matches!(path, Path::Root(_)) {
                    let known = schema().named(OBJECT_META).map(|id| schema().get(id));
                    let names = value["metadata"].as_object().into_iter().flatten().map(|(name, _)| name);
                    let unknown = names.filter(|name| known.is_some_and(|known| known.field(name).is_none()));
                    let room = MAX_UNKNOWN.saturating_sub(found.len());
                    found.extend(unknown.take(room).map(|name| format!("{path}.metadata.{name}")));
                }
                for (name, member) in members.iter().filter(|(name, _)| !self.is_implicit(name)) {
                    let path = Path::Member(path, name);
                    match self.member(name) {
                        Some(schema) => schema.unknown_fields(member, &path, found),
                        None if self.keeps_unknown() || found.len() >= MAX_UNKNOWN => {}
                        None => found.push(path.to_string()),
                    }
                }
            }
            (Value::Array(items), Some(schema)) if !self.preserves_unknown => {
                for (index, item) in items.iter().enumerate() {
                    schema.unknown_fields(item, &Path::Item(path, index), found);
                }
            }
            _ => {}
        }
    }

    /// Prunes unknown fields and the nulls of fields that are not nullable, then sets defaults.
    pub(super) fn coerce(&self, value: &mut Value) {
        self.coerce_within(value, false);
    }

    /// A list that preserves unknown fields does so for its items: `in_preserving_list`.
    fn coerce_within(&self, value: &mut Value, in_preserving_list: bool) {
        if let Some(default) = self.default.as_ref().filter(|_| value.is_null() && !self.nullable) {
            value.clone_from(default);
        }
        match value {
            Value::Object(members) => {
                for (name, schema) in &self.properties {
                    if let Some(default) = schema.default.as_ref().filter(|_| !members.contains_key(&**name)) {
                        members.insert((**name).into(), (**default).clone());
                    }
                }
                members.retain(|name, member| match self.member(name) {
                    _ if self.is_implicit(name) => true,
                    Some(schema) => {
                        schema.coerce(member);
                        schema.nullable || !member.is_null()
                    }
                    None => {
                        shorten_whole_numbers(member);
                        in_preserving_list || self.keeps_unknown()
                    }
                });
                let metadata = members.get_mut("metadata").filter(|_| self.is_resource);
                if let Some((metadata, id)) = metadata.and_then(|found| Some((found, schema().named(OBJECT_META)?))) {
                    canonicalize(id, metadata, false);
                }
            }
            Value::Array(items) => {
                let preserves = in_preserving_list || self.preserves_unknown;
                match &self.items {
                    Some(schema) => items.iter_mut().for_each(|item| schema.coerce_within(item, preserves)),
                    None => shorten_whole_numbers(value),
                }
            }
            _ => shorten_whole_numbers(value),
        }
    }
}

/// Go writes `2.0` as `2`. Clients with integer fields depend on that, and so does the generation.
fn shorten_whole_numbers(value: &mut Value) {
    match value {
        Value::Object(members) => members.values_mut().for_each(shorten_whole_numbers),
        Value::Array(items) => items.iter_mut().for_each(shorten_whole_numbers),
        Value::Number(number) if number.is_f64() => {
            if let Some(whole) = number.as_f64().filter(|n| n.fract() == 0.0 && n.abs() < 9e15) {
                *value = (whole as i64).into();
            }
        }
        _ => {}
    }
}

const OBJECT_META: &str = "meta.v1.ObjectMeta";
