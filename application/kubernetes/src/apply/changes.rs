//! The fields in which two versions of an object differ.

use super::field_set::{FieldSet, field_element};
use super::layout::Layout;
use serde_json::Value;
use std::collections::BTreeMap;
use steersman_domain::{Quantity, Str};

/// The difference between two values.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// Fields that were added or modified.
    pub(super) written: FieldSet,
    pub(super) removed: FieldSet,
}

impl Changes {
    /// Compares two values, each of which may be absent.
    pub(super) fn between(layout: Layout<'_>, old: Option<&Value>, new: Option<&Value>) -> Changes {
        if old == new {
            return Changes::default();
        }
        let mut changes = Changes { written: FieldSet::leaf(old.is_none()), removed: FieldSet::leaf(new.is_none()) };
        match layout {
            Layout::Quantity if amount(old).is_some_and(|old| Some(old) == amount(new)) => {}
            Layout::Atomic | Layout::Quantity => changes.written.is_member = new.is_some(),
            // An object can replace another type, and the other way round.
            Layout::Unknown => {
                changes.written.is_member |= new.is_some() && matches!(layout.deduce(&[old, new]), Layout::Atomic);
                changes.compare_members(layout.deduce(&[]), old, new);
            }
            Layout::Struct(_) | Layout::Map(_) => changes.compare_members(layout, old, new),
            Layout::List(_) => changes.compare_items(layout, old, new),
        }
        changes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.written.is_empty() && self.removed.is_empty()
    }

    fn insert(&mut self, element: Str, child: Changes) {
        if !child.removed.is_empty() {
            self.removed.insert(element.clone(), child.removed);
        }
        self.written.insert(element, child.written);
    }

    fn compare_members(&mut self, layout: Layout<'_>, old: Option<&Value>, new: Option<&Value>) {
        let old = old.and_then(Value::as_object);
        let new = new.and_then(Value::as_object);
        let present = new.into_iter().flatten().map(|(name, new)| (name, old.and_then(|old| old.get(name)), Some(new)));
        let gone = old.into_iter().flatten().filter(|(name, _)| new.is_none_or(|new| !new.contains_key(*name)));
        for (name, old, new) in present.chain(gone.map(|(name, old)| (name, Some(old), None))) {
            let child = Changes::between(layout.member(name), old, new);
            if !child.is_empty() {
                self.insert(field_element(name), child);
            }
        }
    }

    fn compare_items(&mut self, layout: Layout<'_>, old: Option<&Value>, new: Option<&Value>) {
        let mut items: BTreeMap<Str, [Vec<&Value>; 2]> = BTreeMap::new();
        for (side, list) in [old, new].into_iter().enumerate() {
            for item in list.and_then(Value::as_array).into_iter().flatten() {
                items.entry(layout.element_of(item)).or_default()[side].push(item);
            }
        }
        for (element, [old, new]) in items.into_iter().filter(|(_, [old, new])| old != new) {
            let mut child = Changes::between(layout.item(), only(&old), only(&new));
            // Updates may store several items with one key, such as variables. They are one atomic value.
            child.removed.is_member |= old.len() > 1;
            child.written.is_member |= new.len() > 1;
            self.insert(element, child);
        }
    }
}

fn only<'a>(items: &[&'a Value]) -> Option<&'a Value> {
    items.first().copied().filter(|_| items.len() == 1)
}

fn amount(value: Option<&Value>) -> Option<Quantity> {
    match value? {
        Value::String(text) => Quantity::parse(text).ok(),
        other => Quantity::parse(&other.to_string()).ok(),
    }
}
