//! The parts of a value that can have different owners, according to the field table.

use super::field_set::{FieldSet, display, field_element, key_element};
use crate::schema::{Base, Field, Gvk, ListKind, Shape, TypeId, schema};
use serde_json::Value;
use std::collections::BTreeMap;

/// The path element of a list item that has none of its keys.
const NO_KEYS: &str = "k:{}";

/// The structure of a value for ownership.
#[derive(Clone, Copy, Debug)]
pub(super) enum Layout {
    /// One owner for the whole value: a scalar, or an atomic list, map or struct.
    Atomic,
    /// A scalar with several spellings of one amount.
    Quantity,
    /// An owner for each declared field.
    Struct(TypeId),
    /// An owner for each key of this map field.
    Map(&'static Field),
    /// An owner for each item of this list field.
    List(&'static Field),
}

impl Layout {
    pub(super) fn of_kind(gvk: Gvk<'_>) -> Layout {
        schema().of_kind(gvk).map_or(Layout::Atomic, Layout::Struct)
    }

    fn of_field(field: &'static Field) -> Layout {
        match field.shape {
            Shape::One => Layout::of_item(field),
            Shape::Map if field.atomic => Layout::Atomic,
            Shape::Map => Layout::Map(field),
            Shape::List(ListKind::Atomic) => Layout::Atomic,
            Shape::List(_) => Layout::List(field),
        }
    }

    fn of_item(field: &Field) -> Layout {
        match field.base {
            Base::Object(id) if !field.atomic => Layout::Struct(id),
            Base::Quantity => Layout::Quantity,
            _ => Layout::Atomic,
        }
    }

    /// Returns the layout of the items of a list or map.
    pub(super) fn item(self) -> Layout {
        match self {
            Layout::Map(field) | Layout::List(field) => Layout::of_item(field),
            Layout::Atomic | Layout::Quantity | Layout::Struct(_) => Layout::Atomic,
        }
    }

    /// Returns the layout of a member of a struct or map. Undeclared fields are atomic.
    pub(super) fn member(self, name: &str) -> Layout {
        match self {
            Layout::Struct(id) => schema().get(id).field(name).map_or(Layout::Atomic, Layout::of_field),
            Layout::Atomic | Layout::Quantity | Layout::Map(_) | Layout::List(_) => self.item(),
        }
    }

    /// Returns the path element of an item of this list. A key that is omitted has its default.
    pub(super) fn element_of(self, item: &Value) -> String {
        let Layout::List(list @ Field { base: Base::Object(id), .. }) = self else { return format!("v:{item}") };
        let mut keys = BTreeMap::new();
        for name in &list.keys {
            let given = item.get(name).filter(|value| !value.is_null());
            if let Some(value) = given.or_else(|| schema().get(*id).field(name)?.default.as_ref()) {
                keys.insert(*name, value);
            }
        }
        key_element(&keys)
    }

    /// Returns the fields that an applied configuration sets.
    ///
    /// # Errors
    /// The path and the fault of a list whose items cannot be distinguished.
    pub(super) fn fields_of(self, config: &Value) -> Result<FieldSet, String> {
        let mut set = FieldSet::default();
        match (self, config) {
            (Layout::Struct(_) | Layout::Map(_), Value::Object(map)) if !map.is_empty() => {
                for (name, value) in map {
                    let mut child = self.member(name).fields_of(value).map_err(|error| format!(".{name}{error}"))?;
                    child.is_member |= matches!(self, Layout::Map(_));
                    set.insert(field_element(name), child);
                }
            }
            (Layout::List(_), Value::Array(items)) => {
                for (index, item) in items.iter().enumerate() {
                    let element = self.element_of(item);
                    if element == NO_KEYS {
                        return Err(format!(
                            ": element {index}: associative list with keys has an element that omits all key fields"
                        ));
                    }
                    if set.child(&element).is_some() {
                        return Err(format!(": duplicate entries for key {}", display(&element)));
                    }
                    let mut child = self.item().fields_of(item).map_err(|error| display(&element) + &error)?;
                    child.is_member = true;
                    set.insert(element, child);
                }
            }
            _ => set.is_member = true,
        }
        Ok(set)
    }
}
