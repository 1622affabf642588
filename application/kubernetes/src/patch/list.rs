//! List handling of strategic merge patches.

use super::PatchError;
use super::strategic::{DIRECTIVE, TypeInfo, malformed, merge_map};
use crate::check::Path;
use crate::schema::{Base, Field, ListMerge, schema};
use serde_json::{Map, Value};

/// Returns for each element of `new` the matching element of `old`. The merge key of a strategic
/// merge patch is not always unique: port 53 can be served over TCP and UDP, and a variable can
/// appear twice in a list. Elements match if they agree in all keys of the list, in order;
/// otherwise if they are the only ones with their merge key. `order` is the final list of keys, if
/// it is known: an additional element is a new one.
#[must_use]
pub fn pair_elements(new: &[&Value], old: &[Value], field: &Field, order: Option<&[Value]>) -> Vec<Option<usize>> {
    let ListMerge::By(key) = field.merge else { return vec![None; new.len()] };
    let mut unpaired = vec![true; old.len()];
    let mut pairs = vec![None; new.len()];
    for (element, pair) in new.iter().zip(&mut pairs) {
        *pair = (0..old.len()).find(|at| unpaired[*at] && keys_match(element, &old[*at], key, field));
        pair.iter().for_each(|at| unpaired[*at] = false);
    }
    for (element, pair) in new.iter().zip(&mut pairs).filter(|(_, pair)| pair.is_none()) {
        let same_key = |other: &&Value| other.get(key) == element.get(key);
        let before = old.iter().filter(same_key).count();
        let is_new = match order {
            Some(order) => order.iter().filter(same_key).count() > before,
            None => before > 1 || new.iter().copied().filter(same_key).count() > 1,
        };
        if !is_new && let Some(at) = (0..old.len()).rfind(|at| unpaired[*at] && same_key(&&old[*at])) {
            unpaired[at] = false;
            *pair = Some(at);
        }
    }
    pairs
}

/// Returns whether two elements agree in all keys of their list. A missing key has its default.
fn keys_match(element: &Value, other: &Value, merge_key: &str, field: &Field) -> bool {
    let default = |key: &str| match field.base {
        Base::Object(id) => schema().get(id).field(key).and_then(|field| field.default.as_ref()),
        _ => None,
    };
    let same = |key: &str| {
        let value = |of: &'_ Value| of.get(key).or_else(|| default(key)).cloned();
        value(element) == value(other)
    };
    element.get(merge_key) == other.get(merge_key) && field.keys.iter().all(|key| same(key))
}

/// Merges a list of objects by the merge key of its field. Elements in the patch follow the patch's
/// order, others keep their relative positions. An element with `$patch: delete` removes matching
/// elements. An element with only `$patch: replace` replaces the whole list.
pub(super) fn merge_by_key(
    old: Vec<Value>,
    patch: &[Value],
    key: &str,
    field: &Field,
    order: Option<&[Value]>,
    info: TypeInfo,
    path: &mut Path,
) -> Result<Vec<Value>, PatchError> {
    let directive = |v: &Value, wanted: &str| v.get(DIRECTIVE).is_some_and(|d| d == wanted);
    let replaces = |v: &Value| directive(v, "replace") && v.get(key).is_none();
    for (at, element) in patch.iter().enumerate().filter(|(_, element)| !replaces(element)) {
        let problem = match element {
            Value::Object(element) if element.get(key).is_some_and(|v| !v.is_null()) => continue,
            Value::Object(_) => format!("the merge key {key:?} is missing"),
            _ => format!("expected an object with the merge key {key:?}"),
        };
        return Err(path.with_index(at, |path| malformed(path, format_args!("{problem}"))));
    }
    let mut list = if patch.iter().any(replaces) { Vec::new() } else { old.clone() };
    let named = patch.iter().enumerate().filter(|(_, v)| !replaces(v));
    let (deletions, updates): (Vec<_>, Vec<_>) = named.partition(|(_, v)| directive(v, "delete"));
    let elements: Vec<&Value> = updates.iter().map(|(_, element)| *element).collect();
    let pairs = pair_elements(&elements, &list, field, order);
    for ((at, element), pair) in updates.iter().zip(&pairs) {
        let Value::Object(element) = element else { continue };
        let base = pair.and_then(|at| list[at].as_object()).cloned().unwrap_or_default();
        let merged = path.with_index(*at, |path| merge_map(base, element, info, path)).map(Value::Object)?;
        match pair {
            Some(at) => list[*at] = merged,
            None => list.push(merged),
        }
    }
    for (_, element) in deletions {
        delete(&mut list, element, key, field, order);
    }
    let order: Vec<Value> = elements.iter().map(|element| key_object(key, &element[key])).collect();
    Ok(interleave(list, &order, &old, Some(key)))
}

/// Deletes the elements that match all keys of a deletion. If it has only the merge key, and the
/// final order still contains some of these elements, the last surplus ones are deleted.
fn delete(list: &mut Vec<Value>, element: &Value, key: &str, field: &Field, order: Option<&[Value]>) {
    let others = field.keys.iter().filter(|other| **other != key);
    let named: Vec<&&str> = others.filter(|other| element.get(**other).is_some()).collect();
    let same_key = |other: &Value| other.get(key) == element.get(key);
    let retained = match order {
        Some(order) if named.is_empty() => order.iter().filter(|v| same_key(v)).count(),
        _ => 0,
    };
    let mut seen = 0;
    list.retain(|other| {
        let matches = same_key(other) && named.iter().all(|name| other.get(**name) == element.get(**name));
        seen += usize::from(matches);
        !matches || seen <= retained
    });
}

fn key_object(key: &str, name: &Value) -> Value {
    Value::Object(Map::from_iter([(key.to_owned(), name.clone())]))
}

/// Returns the union of two lists of scalars, without duplicates.
pub(super) fn merge_union(old: Vec<Value>, patch: &[Value]) -> Vec<Value> {
    let mut list: Vec<Value> = Vec::with_capacity(old.len() + patch.len());
    for value in old.iter().chain(patch) {
        if !list.contains(value) {
            list.push(value.clone());
        }
    }
    interleave(list, patch, &old, None)
}

/// Orders a list by `$setElementOrder`. Unnamed elements keep their position before the next named
/// one.
pub(super) fn order_by(list: Vec<Value>, order: &[Value], key: Option<&str>) -> Vec<Value> {
    let before = list.clone();
    interleave(list, order, &before, key)
}

/// Merges two sequences: elements in `order`, in that order, and all others in their old order. An
/// unnamed element comes first only if it preceded the next named one in the old list.
fn interleave(list: Vec<Value>, order: &[Value], old: &[Value], key: Option<&str>) -> Vec<Value> {
    let same = |a: &Value, b: &Value| match key {
        Some(key) => a.get(key).is_some() && a.get(key) == b.get(key),
        None => a == b,
    };
    let rank = |value: &Value| order.iter().position(|o| same(o, value));
    let (mut named, others): (Vec<Value>, Vec<Value>) = list.into_iter().partition(|v| rank(v).is_some());
    named.sort_by_key(|v| rank(v));
    let old_index = |value: &Value| old.iter().position(|o| same(o, value));
    let mut merged = Vec::with_capacity(named.len() + others.len());
    let mut others = others.into_iter().peekable();
    for next in named {
        while let Some(other) = others.peek() {
            match (old_index(other), old_index(&next)) {
                (Some(left), Some(right)) if left < right => merged.extend(others.next()),
                _ => break,
            }
        }
        merged.push(next);
    }
    merged.extend(others);
    merged
}
