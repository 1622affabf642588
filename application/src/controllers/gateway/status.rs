//! The conditions of the Gateway API, and the statuses that several controllers share.

use super::view::{Parsed, View, to_json};
use crate::gateway::{CONTROLLER, Problem};
use serde::Serialize;
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::views::gateway_api::{StoredConditions, StoredSharedItem, StoredStatus};

/// What a condition says, without its time and generation.
#[derive(Clone)]
pub(super) struct State {
    kind: &'static str,
    holds: bool,
    cause: Problem,
}

impl State {
    pub(super) fn new(kind: &'static str, holds: bool, cause: Problem) -> Self {
        State { kind, holds, cause }
    }

    /// Returns a state that holds unless there is a problem. The reason of a state that holds is its own type.
    pub(super) fn unless(kind: &'static str, problem: Option<&Problem>) -> Self {
        match problem {
            Some(problem) => State::new(kind, false, problem.clone()),
            None => State::new(kind, true, Problem::new(kind, "")),
        }
    }
}

/// An item of a list in which other programs have items too.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Item<T> {
    Own(T),
    /// The item of another program, which is written back unchanged.
    Foreign(Value),
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Condition {
    #[serde(rename = "type")]
    kind: &'static str,
    status: &'static str,
    reason: Str,
    message: String,
    observed_generation: i64,
    /// The time is copied from the stored condition as it is, as long as the status stays the same.
    last_transition_time: Value,
}

pub(super) type Conditions = Vec<Item<Condition>>;

/// The list of a status in which each controller has an item for each of its Gateways.
#[derive(Clone, Copy)]
pub(super) enum SharedList {
    /// `status.parents` of a route.
    Parents,
    /// `status.ancestors` of a policy.
    Ancestors,
}

/// What this controller has to say about a route or a policy with regard to one Gateway or ListenerSet.
pub(super) struct Report {
    /// The reference to the Gateway or ListenerSet.
    pub(super) reference: Value,
    pub(super) states: Vec<State>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
enum SharedStatus {
    Parents(Vec<Item<SharedItem>>),
    Ancestors(Vec<Item<SharedItem>>),
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SharedItem {
    #[serde(flatten)]
    reference: SharedReference,
    controller_name: &'static str,
    conditions: Conditions,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
enum SharedReference {
    ParentRef(Value),
    AncestorRef(Value),
}

impl SharedList {
    fn reference_of(self, item: &StoredSharedItem) -> &Value {
        match self {
            SharedList::Parents => &item.parent_ref.json,
            SharedList::Ancestors => &item.ancestor_ref.json,
        }
    }

    fn item(self, reference: Value, conditions: Conditions) -> Item<SharedItem> {
        let reference = match self {
            SharedList::Parents => SharedReference::ParentRef(reference),
            SharedList::Ancestors => SharedReference::AncestorRef(reference),
        };
        Item::Own(SharedItem { reference, controller_name: CONTROLLER, conditions })
    }

    fn status(self, items: Vec<Item<SharedItem>>) -> SharedStatus {
        match self {
            SharedList::Parents => SharedStatus::Parents(items),
            SharedList::Ancestors => SharedStatus::Ancestors(items),
        }
    }
}

impl View<'_> {
    /// Returns the conditions that replace `old`: one for each state, followed by the conditions of other programs.
    pub(super) fn conditions(&self, generation: i64, old: Option<&StoredConditions>, states: &[State]) -> Conditions {
        let mut conditions = Vec::new();
        for state in states {
            let status = if state.holds { "True" } else { "False" };
            let last_transition_time = match old.and_then(|old| old.find(state.kind, status)) {
                Some(unchanged) => unchanged.last_transition_time.clone(),
                None => to_json(&self.now.truncated()),
            };
            conditions.push(Item::Own(Condition {
                kind: state.kind,
                status,
                reason: state.cause.reason.clone(),
                message: state.cause.message.clone(),
                observed_generation: generation,
                last_transition_time,
            }));
        }
        if let Some(old) = old {
            conditions.extend(old.foreign().cloned().map(Item::Foreign));
        }
        conditions
    }

    /// Replaces the items of this controller in the status of a route or a policy.
    pub(super) fn set_shared_status<S>(&mut self, object: &Parsed<'_, S>, list: SharedList, reports: Vec<Report>) {
        let stored: StoredStatus = object.status();
        let old_items = match list {
            SharedList::Parents => stored.parents,
            SharedList::Ancestors => stored.ancestors,
        };
        let old_own: Vec<_> =
            old_items.iter().map(|item| &item.fields).filter(|item| item.controller_name == CONTROLLER).collect();
        if reports.is_empty() && old_own.is_empty() {
            return;
        }

        let mut new_own = Vec::new();
        for report in reports {
            let old = old_own.iter().find(|item| *list.reference_of(item) == report.reference);
            let conditions = self.conditions(object.meta.generation, old.map(|item| &item.conditions), &report.states);
            new_own.push(list.item(report.reference, conditions));
        }

        // The items of other controllers keep their places. Two controllers that each moved their own items to the end
        // would rewrite the status for ever.
        let mut new_own = new_own.into_iter();
        let mut items = Vec::new();
        for old in old_items {
            if old.fields.controller_name != CONTROLLER {
                items.push(Item::Foreign(old.json));
            } else if let Some(new) = new_own.next() {
                items.push(new);
            }
        }
        items.extend(new_own);
        self.set_status(object, &list.status(items));
    }
}
