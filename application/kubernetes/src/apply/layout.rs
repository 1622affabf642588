//! The parts of a value that can have different owners, according to the field table or the schema
//! of a custom resource.

use super::field_set::{FieldSet, display, field_element, key_element};
use crate::custom::{ListType, Structural, Type};
use crate::schema::{Base, Field, Gvk, ListKind, Shape, TypeId, schema};
use serde_json::Value;
use steersman_domain::Str;

/// The path element of a list item that has none of its keys.
const NO_KEYS: &str = "k:{}";

/// The structure of a value for ownership.
#[derive(Clone, Copy, Debug)]
pub(super) enum Layout<'a> {
    /// One owner for the whole value: a scalar, or an atomic list, map or struct.
    Atomic,
    /// A scalar with several spellings of one amount.
    Quantity,
    /// An owner for each declared field.
    Struct(Source<'a>),
    /// An owner for each key.
    Map(Source<'a>),
    /// An owner for each item.
    List(Source<'a>),
    /// A value without a schema: [`Layout::deduce`] it.
    Unknown,
}

/// The description of the members or items of a value.
#[derive(Clone, Copy, Debug)]
pub(super) enum Source<'a> {
    Type(TypeId),
    /// A field of the table that is a list or a map.
    Field(&'static Field),
    Custom(&'a Structural),
    Unknown,
}

impl<'a> Layout<'a> {
    pub(super) fn of_kind(gvk: Gvk<'_>) -> Self {
        Layout::of_type(schema().of_kind(gvk))
    }

    fn of_type(id: Option<TypeId>) -> Self {
        id.map_or(Layout::Atomic, |id| Layout::Struct(Source::Type(id)))
    }

    pub(super) fn of_custom(schema: &'a Structural) -> Self {
        let source = Source::Custom(schema);
        match (schema.ty, &schema.list_type) {
            _ if schema.is_atomic => Layout::Atomic,
            (Type::Object | Type::Any, _) if schema.is_resource || !schema.properties.is_empty() => {
                Layout::Struct(source)
            }
            (Type::Object, _) => Layout::Map(source),
            (Type::Any, _) => Layout::Unknown,
            (Type::Array, ListType::Set | ListType::Map(_)) => Layout::List(source),
            _ => Layout::Atomic,
        }
    }

    fn of_field(field: &'static Field) -> Self {
        match field.shape {
            Shape::One => Layout::of_item(field),
            Shape::Map if field.atomic => Layout::Atomic,
            Shape::Map => Layout::Map(Source::Field(field)),
            Shape::List(ListKind::Atomic) => Layout::Atomic,
            Shape::List(_) => Layout::List(Source::Field(field)),
        }
    }

    fn of_item(field: &Field) -> Self {
        match field.base {
            Base::Object(id) if !field.atomic => Layout::Struct(Source::Type(id)),
            Base::Quantity => Layout::Quantity,
            _ => Layout::Atomic,
        }
    }

    /// Resolves [`Layout::Unknown`] by the versions of a value: objects are maps, all else is atomic.
    pub(super) fn deduce(self, versions: &[Option<&Value>]) -> Self {
        match self {
            Layout::Unknown if versions.iter().flatten().all(|value| value.is_object()) => Layout::Map(Source::Unknown),
            Layout::Unknown => Layout::Atomic,
            known => known,
        }
    }

    /// Returns the layout of the items of a list.
    pub(super) fn item(self) -> Self {
        match self {
            Layout::List(Source::Field(field)) => Layout::of_item(field),
            Layout::List(Source::Custom(list)) => list.items.as_deref().map_or(Layout::Atomic, Layout::of_custom),
            _ => Layout::Atomic,
        }
    }

    /// Returns the layout of a member of a struct or map. Undeclared fields of a type are atomic.
    pub(super) fn member(self, name: &str) -> Self {
        let (Layout::Struct(source) | Layout::Map(source)) = self else { return Layout::Atomic };
        match source {
            Source::Type(id) => schema().get(id).field(name).map_or(Layout::Atomic, Layout::of_field),
            Source::Field(field) => Layout::of_item(field),
            Source::Custom(object) if object.is_resource && name == "metadata" => {
                Layout::of_type(schema().named("meta.v1.ObjectMeta"))
            }
            Source::Custom(object) => object.member(name).map_or(Layout::Unknown, Layout::of_custom),
            Source::Unknown => Layout::Unknown,
        }
    }

    /// Returns whether a member is a key of a map, and not a declared field.
    fn is_key(self, name: &str) -> bool {
        match self {
            Layout::Struct(Source::Custom(object)) => {
                !(object.properties.contains_key(name) || object.is_resource && name == "metadata")
            }
            other => matches!(other, Layout::Map(_)),
        }
    }

    /// Returns the path element of an item of this list. A key that is omitted has its default.
    pub(super) fn element_of(self, item: &Value) -> Str {
        let given = |name: &str| item.get(name).filter(|value| !value.is_null());
        match self {
            Layout::List(Source::Field(list @ Field { base: Base::Object(id), .. })) => {
                let value = |name: &str| given(name).or_else(|| schema().get(*id).field(name)?.default.as_ref());
                key_element(&list.keys.iter().filter_map(|name| Some((*name, value(name)?))).collect())
            }
            Layout::List(Source::Custom(Structural { list_type: ListType::Map(keys), items: Some(items), .. })) => {
                let value = |name: &str| given(name).or_else(|| items.member(name)?.default.as_deref());
                key_element(&keys.iter().filter_map(|name| Some((name.as_str(), value(name)?))).collect())
            }
            _ => format!("v:{item}").into(),
        }
    }

    /// Returns the fields that an applied configuration sets.
    ///
    /// # Errors
    /// The path and the fault of a list whose items cannot be distinguished.
    pub(super) fn fields_of(self, config: &Value) -> Result<FieldSet, String> {
        let mut set = FieldSet::default();
        let layout = self.deduce(&[Some(config)]);
        match (layout, config) {
            (Layout::Struct(_) | Layout::Map(_), Value::Object(map)) if !map.is_empty() => {
                for (name, value) in map {
                    let mut child = layout.member(name).fields_of(value).map_err(|error| format!(".{name}{error}"))?;
                    child.is_member |= layout.is_key(name);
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
