//! Validates the decisions of a healer, because one of the host program may name any node. The API would
//! reject the replacement on such a node only after the pod is gone.

use crate::client::{Part, Write};
use crate::controllers::{Note, Outcome};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::ledger::{Resources, counts};
use steersman_domain::meta::set_condition;
use steersman_domain::ports::Remedy;
use steersman_domain::{Condition, Node, Object, Pod, Resource as _, Time};

/// The pod condition that indicates that the last healing decision was invalid.
const HEALING_FAILED: &str = "steersman.io/HealingFailed";
const INVALID_DECISION: &str = "InvalidDecision";

/// Returns why a remedy cannot be carried out, if it cannot.
pub(super) fn objection(snapshot: &Snapshot, pod: &Pod, remedy: &Remedy) -> Option<String> {
    let Remedy::Move(to) = remedy else { return None };
    // Without a name, the scheduler chooses the node.
    if to.is_empty() {
        return None;
    }
    let Some(node) = snapshot.get::<Node>("", to) else {
        return Some(format!(
            "the healer chose the node {:?}, which does not exist, so the pod was not moved",
            to.as_str()
        ));
    };
    let allocatable = Resources::of_list(&node.status.allocatable);
    // The agent of a provisioned node has not reported its resources yet.
    if allocatable == Resources::default() {
        return None;
    }
    let mut allocated = Resources::default();
    for other in snapshot.all::<Pod>() {
        if other.spec.node_name == *to && counts(other) && other.metadata.uid != pod.metadata.uid {
            allocated.add(&other.requests());
        }
    }
    let shortages = allocated.shortages(&allocatable, &pod.requests());
    let resource = &shortages.first()?.resource;
    Some(format!(
        "the healer chose the node {:?}, which has insufficient {resource}, so the pod was not moved",
        to.as_str()
    ))
}

/// Reports an objection as a condition and an event, or removes the condition if there is no objection any more.
pub(super) fn report(pod: &Pod, objection: Option<String>, is_new_failure: bool, now: Time, outcome: &mut Outcome) {
    let mut conditions = pod.status.conditions.clone();
    match &objection {
        Some(message) => {
            let condition = Condition::new(HEALING_FAILED, true, INVALID_DECISION, message, now.truncated());
            set_condition(&mut conditions, condition);
        }
        None => conditions.retain(|condition| condition.kind != HEALING_FAILED),
    }
    let has_changed = conditions != pod.status.conditions;
    if has_changed {
        let mut changed = pod.clone();
        changed.status.conditions = conditions;
        outcome.writes.push(Write::Update(Object::Pod(Arc::new(changed)), Part::Status));
    }
    if let Some(message) = objection
        && (has_changed || is_new_failure)
    {
        let uid = pod.metadata.uid.clone();
        outcome.notes.push(Note { about: pod.key(), uid, is_warning: true, reason: INVALID_DECISION, message });
    }
}
