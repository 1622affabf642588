//! The conditions of the Gateway API.

use super::view::{Parsed, View};
use crate::gateway::{CONTROLLER, Problem};
use crate::snapshot::links::items;
use serde_json::{Value, json};

/// A condition without its time and generation.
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

    /// Returns a condition that is true unless there is a problem.
    pub(super) fn unless(kind: &'static str, problem: Option<&Problem>) -> Self {
        State::new(kind, problem.is_none(), problem.cloned().unwrap_or_else(|| Problem::new(kind, "")))
    }
}

/// Returns whether a list has a true condition.
pub(super) fn is_true(conditions: &Value, kind: &str) -> bool {
    items(conditions).iter().any(|condition| condition["type"] == kind && condition["status"] == "True")
}

impl View<'_> {
    /// Returns the conditions that replace `old`. Those of other programs stay: their types have a domain.
    pub(super) fn conditions(&self, object: &Parsed<'_>, old: &Value, states: &[State]) -> Value {
        let own = states.iter().map(|State { kind, holds, cause }| {
            let status = if *holds { "True" } else { "False" };
            let same = items(old).iter().find(|old| old["type"] == *kind && old["status"] == status);
            let time = same.map_or_else(|| json!(self.now.truncated()), |old| old["lastTransitionTime"].clone());
            json!({"type": kind, "status": status, "reason": cause.reason, "message": cause.message,
                "observedGeneration": object.meta.generation, "lastTransitionTime": time})
        });
        let others = items(old).iter().filter(|old| old["type"].as_str().is_some_and(|kind| kind.contains('/')));
        own.chain(others.cloned()).collect()
    }

    /// Writes a list with conditions for each parent or ancestor. The items of other controllers stay in their places.
    pub(super) fn set_shared_status(&mut self, object: &Parsed<'_>, names: [&str; 2], own: Vec<(Value, Vec<State>)>) {
        let [list, field] = names;
        let mut status = object.status();
        let old = items(&status[list]);
        let is_own = |item: &Value| item["controllerName"] == CONTROLLER;
        if own.is_empty() && !old.iter().any(is_own) {
            return;
        }
        let mut own = own.into_iter().map(|(reference, states)| {
            let before = old.iter().find(|item| is_own(item) && item[field] == reference);
            let conditions = self.conditions(object, before.map_or(&Value::Null, |item| &item["conditions"]), &states);
            json!({field: reference, "controllerName": CONTROLLER, "conditions": conditions})
        });
        let mut all: Vec<Value> =
            old.iter().filter_map(|item| if is_own(item) { own.next() } else { Some(item.clone()) }).collect();
        all.extend(own);
        status = json!({list: all});
        self.set_status(object, &status);
    }
}
