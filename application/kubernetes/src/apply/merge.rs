//! The effect of an apply on an object: merging a configuration, and pruning abandoned fields.

use super::field_set::{FieldSet, field_element};
use super::layout::Layout;
use serde_json::Value;
use std::collections::BTreeMap;
use steersman_domain::Str;

/// Merges a configuration, whose lists have no duplicate keys, into a live value.
pub(super) fn merge(layout: Layout<'_>, live: &mut Value, config: &Value) {
    let layout = layout.deduce(&[Some(live), Some(config)]);
    match (layout, live, config) {
        (Layout::Struct(_) | Layout::Map(_), Value::Object(live), Value::Object(config)) => {
            for (name, value) in config {
                merge(layout.member(name), live.entry(name).or_insert(Value::Null), value);
            }
        }
        (Layout::List(_), Value::Array(live), Value::Array(config)) => {
            *live = merge_items(layout, std::mem::take(live), config);
        }
        // Null states no opinion on the members, which other managers may own.
        (Layout::Struct(_) | Layout::Map(_) | Layout::List(_), _, Value::Null) => {}
        (_, live, config) => live.clone_from(config),
    }
}

/// An item of a live list.
enum Slot {
    /// The configuration has it at this index.
    Applied(usize),
    /// The configuration does not have it.
    Other(Value),
}

/// Merges two lists. Applied items take the order of the configuration; others keep their position.
fn merge_items(layout: Layout<'_>, live: Vec<Value>, config: &[Value]) -> Vec<Value> {
    let indexes: BTreeMap<Str, usize> = config.iter().map(|item| layout.element_of(item)).zip(0..).collect();
    let mut bases: Vec<Option<Value>> = vec![None; config.len()];
    let mut slots = Vec::with_capacity(live.len());
    for item in live {
        slots.push(match indexes.get(&layout.element_of(&item)) {
            Some(&index) => {
                // Duplicates are replaced as a whole.
                bases[index] = Some(if bases[index].is_some() { Value::Null } else { item });
                Slot::Applied(index)
            }
            None => Slot::Other(item),
        });
    }
    let shared: Vec<usize> = (0..config.len()).filter(|index| bases[*index].is_some()).collect();
    let mut shared = shared.into_iter().peekable();
    let mut applied = bases.into_iter().zip(config).map(|(base, config)| {
        let mut item = base.unwrap_or_default();
        merge(layout.item(), &mut item, config);
        item
    });
    let mut merged = Vec::new();
    let mut taken = 0;
    for slot in slots {
        match slot {
            Slot::Other(item) => merged.push(item),
            Slot::Applied(index) if shared.next_if_eq(&index).is_some() => {
                merged.extend(applied.by_ref().take(index + 1 - taken));
                taken = index + 1;
            }
            // The item moves behind those that the configuration lists before it.
            Slot::Applied(_) => {}
        }
    }
    merged.extend(applied);
    merged
}

/// Removes the fields that a manager applied `before` and that no manager has `owned` since.
pub(super) fn prune(layout: Layout<'_>, value: &mut Value, before: &FieldSet, owned: Option<&FieldSet>) {
    let layout = layout.deduce(&[Some(value)]);
    // Owning a part of a declared field is owning the field. Items of lists and maps need an owner of
    // their own: a container goes with its applier, even if another manager has changed its image.
    let is_owner = |set: &FieldSet| set.is_member || matches!(layout, Layout::Struct(_));
    let keep = |element: Str, layout: Layout<'_>, child: &mut Value| {
        let Some(before) = before.child(&element) else { return true };
        let owned = owned.and_then(|owned| owned.child(&element));
        if is_owner(before) && !owned.is_some_and(is_owner) {
            return false;
        }
        prune(layout, child, before, owned);
        true
    };
    match (layout, value) {
        (Layout::Struct(_) | Layout::Map(_), Value::Object(map)) => {
            map.retain(|name, child| keep(field_element(name), layout.member(name), child));
        }
        (Layout::List(_), Value::Array(items)) => {
            items.retain_mut(|item| keep(layout.element_of(item), layout.item(), item));
        }
        _ => {}
    }
}
