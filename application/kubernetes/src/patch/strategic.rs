//! Strategic merge patch: a merge patch in which the field table defines the merge key of each
//! list.
//!
//! Implements the documented behavior of Kubernetes' `strategicpatch`: the directives `$patch`
//! (`merge`, `replace`, `delete`), `$retainKeys`, `$deleteFromPrimitiveList/FIELD` and
//! `$setElementOrder/FIELD`. Directives also apply in parts that the object does not have yet.

use super::PatchError;
use super::list::{merge_by_key, merge_union, order_by};
use crate::check::Path;
use crate::schema::{Base, Field, Gvk, ListMerge, Shape, TypeId, schema};
use serde_json::{Map, Value};

pub(super) const DIRECTIVE: &str = "$patch";
const RETAIN_KEYS: &str = "$retainKeys";
const DELETE_FROM: &str = "$deleteFromPrimitiveList/";
const ELEMENT_ORDER: &str = "$setElementOrder/";
/// Maximum length of merged lists, since merging compares elements pairwise. Real lists have tens
/// of elements.
const MAX_ELEMENTS: usize = 5_000;

/// Applies a strategic merge patch and returns the patched object.
///
/// # Errors
/// [`PatchError::Unsupported`] for a kind outside the field table, as Kubernetes does for custom
/// resources. [`PatchError::Malformed`] with the path of an unknown directive, or of a list element
/// without its merge key.
pub fn strategic_merge(gvk: Gvk<'_>, original: &Value, patch: &Value) -> Result<Value, PatchError> {
    let Some(id) = schema().of_kind(gvk) else {
        return Err(PatchError::Unsupported(format!(
            "{} does not support strategic merge patches, use a JSON merge patch (kubectl patch --type=merge)",
            gvk.kind
        )));
    };
    strategic_merge_of(id, original, patch)
}

/// Applies a strategic merge patch to an object of a type, such as a list element.
///
/// # Errors
/// [`PatchError::Malformed`] as [`strategic_merge`].
pub fn strategic_merge_of(id: TypeId, original: &Value, patch: &Value) -> Result<Value, PatchError> {
    let Value::Object(patch) = patch else {
        return Err(PatchError::Malformed("a strategic merge patch must be an object".to_owned()));
    };
    let original = original.as_object().cloned().unwrap_or_default();
    merge_map(original, patch, TypeInfo::Type(id), &mut Path::default()).map(Value::Object)
}

/// Type information about an object. There is none inside free-form fields.
#[derive(Debug, Clone, Copy)]
pub(super) enum TypeInfo {
    Type(TypeId),
    /// A map whose values all have this type.
    MapOf(Base),
    Unknown,
}

impl TypeInfo {
    fn field(self, name: &str) -> Option<&'static Field> {
        match self {
            Self::Type(id) => schema().get(id).field(name),
            Self::MapOf(_) | Self::Unknown => None,
        }
    }

    /// Returns the type information for a field.
    fn child(self, name: &str) -> Self {
        let of = |base: Base| if let Base::Object(id) = base { Self::Type(id) } else { Self::Unknown };
        match (self, self.field(name)) {
            (_, Some(field)) if field.shape == Shape::Map => Self::MapOf(field.base),
            (_, Some(field)) => of(field.base),
            (Self::MapOf(base), None) => of(base),
            (_, None) => Self::Unknown,
        }
    }
}

/// Merges a patch into an object.
pub(super) fn merge_map(
    mut original: Map<String, Value>,
    patch: &Map<String, Value>,
    info: TypeInfo,
    path: &mut Path,
) -> Result<Map<String, Value>, PatchError> {
    match patch.get(DIRECTIVE).map(|d| d.as_str().unwrap_or_default()) {
        None | Some("merge") => {}
        Some("replace") => original.clear(),
        Some("delete") => return Ok(Map::new()),
        Some(_) => {
            let directive = &patch[DIRECTIVE];
            return Err(malformed(path, format_args!("$patch must be merge, replace or delete, not {directive}")));
        }
    }
    retain_keys(&mut original, patch, path)?;
    for (name, value) in patch.iter().filter(|(name, _)| !name.starts_with('$')) {
        let order = patch.get(&format!("{ELEMENT_ORDER}{name}")).and_then(Value::as_array).map(Vec::as_slice);
        path.with_field(name, |path| merge_field(&mut original, name, value, order, info, path))?;
    }
    for (name, value) in patch {
        if let Some(field) = name.strip_prefix(DELETE_FROM) {
            path.with_field(name, |path| delete_from(&mut original, field, value, path))?;
        } else if let Some(field) = name.strip_prefix(ELEMENT_ORDER) {
            let key = match info.field(field).map(|f| f.merge) {
                Some(ListMerge::By(key)) => Some(key),
                _ => None,
            };
            path.with_field(name, |path| set_order(&mut original, field, key, value, path))?;
        } else if name.starts_with('$') && name != DIRECTIVE && name != RETAIN_KEYS {
            return Err(malformed(path, format_args!("unknown directive {name}")));
        }
    }
    Ok(original)
}

pub(super) fn malformed(path: &Path, message: std::fmt::Arguments<'_>) -> PatchError {
    let path = path.to_string();
    PatchError::Malformed(if path.is_empty() { message.to_string() } else { format!("{path}: {message}") })
}

/// Applies `$retainKeys`, which removes all fields that it does not list. It must list all fields
/// that the patch sets.
fn retain_keys(original: &mut Map<String, Value>, patch: &Map<String, Value>, path: &Path) -> Result<(), PatchError> {
    let Some(keys) = patch.get(RETAIN_KEYS) else { return Ok(()) };
    let Value::Array(keys) = keys else {
        return Err(malformed(path, format_args!("{RETAIN_KEYS} must be a list of field names")));
    };
    let retained = |name: &str| keys.iter().any(|k| k == name);
    if let Some(extra) = patch.iter().find(|(n, v)| !n.starts_with('$') && !v.is_null() && !retained(n)) {
        return Err(malformed(path, format_args!("{RETAIN_KEYS} does not list {:?}, which the patch sets", extra.0)));
    }
    original.retain(|name, _| retained(name));
    Ok(())
}

fn merge_field(
    original: &mut Map<String, Value>,
    name: &str,
    patch: &Value,
    order: Option<&[Value]>,
    info: TypeInfo,
    path: &mut Path,
) -> Result<(), PatchError> {
    match patch {
        Value::Null => {
            original.remove(name);
        }
        Value::Object(patch) => {
            let old = match original.remove(name) {
                Some(Value::Object(old)) => old,
                _ => Map::new(),
            };
            let deleted = patch.get(DIRECTIVE).is_some_and(|d| d == "delete");
            let merged = merge_map(old, patch, info.child(name), path)?;
            // A deleted object is removed. One that became empty is kept.
            if !deleted {
                original.insert(name.to_owned(), Value::Object(merged));
            }
        }
        Value::Array(patch) => {
            let field = info.field(name);
            let merge = field.map_or(ListMerge::Replace, |f| f.merge);
            let old = match (merge, original.remove(name)) {
                (ListMerge::By(_) | ListMerge::Union, Some(Value::Array(old))) => old,
                _ => Vec::new(),
            };
            if merge != ListMerge::Replace {
                check_length(old.len() + patch.len(), path)?;
            }
            let list = match (merge, field) {
                (ListMerge::By(key), Some(field)) => {
                    merge_by_key(old, patch, key, field, order, info.child(name), path)?
                }
                (ListMerge::Union, _) => merge_union(old, patch),
                (ListMerge::By(_) | ListMerge::Replace, _) => without_directives(patch),
            };
            original.insert(name.to_owned(), Value::Array(list));
        }
        scalar => {
            original.insert(name.to_owned(), scalar.clone());
        }
    }
    Ok(())
}

fn check_length(elements: usize, path: &Path) -> Result<(), PatchError> {
    if elements > MAX_ELEMENTS {
        return Err(PatchError::TooLarge(format!(
            "{path}: cannot merge {elements} elements: the maximum is {MAX_ELEMENTS}"
        )));
    }
    Ok(())
}

/// Returns a replacement list without the elements that only contain `$patch: replace`.
fn without_directives(patch: &[Value]) -> Vec<Value> {
    patch.iter().filter(|v| v.get(DIRECTIVE).is_none()).cloned().collect()
}

fn delete_from(original: &mut Map<String, Value>, field: &str, values: &Value, path: &Path) -> Result<(), PatchError> {
    let Value::Array(values) = values else {
        return Err(malformed(path, format_args!("expected the list of values to delete")));
    };
    if let Some(Value::Array(list)) = original.get_mut(field) {
        check_length(list.len() + values.len(), path)?;
        list.retain(|value| !values.contains(value));
    }
    Ok(())
}

/// Orders the list of a field as the patch requires, by merge key or by value.
fn set_order(
    original: &mut Map<String, Value>,
    field: &str,
    key: Option<&str>,
    order: &Value,
    path: &Path,
) -> Result<(), PatchError> {
    let Value::Array(order) = order else {
        return Err(malformed(path, format_args!("expected the list of elements in order")));
    };
    if let Some(Value::Array(list)) = original.get_mut(field) {
        check_length(list.len() + order.len(), path)?;
        let old = std::mem::take(list);
        *list = order_by(old, order, key);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
