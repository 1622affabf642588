//! Objects of any other kind, such as custom resources. They are judged by the usual names of conditions and phases.

use super::extensions;
use super::vocabulary::{is_bad_state, is_failure, is_fine, is_negated, is_paused};
use crate::checks::check_key;
use crate::finding::Finding;
use crate::kinds::conventions::{Part, Pausable, Status};
use crate::messages::mentions;
use crate::view::{GRACE, LONG_GRACE, View};
use steersman_application::gateway::GATEWAY_GROUP;
use steersman_domain::views::{Condition, status_of};
use steersman_domain::{Kind, Object, Time};

/// A reason with one of these words names a failure that waiting does not resolve.
const LASTING_REASONS: &[&str] =
    &["fail", "error", "invalid", "notfound", "denied", "notallowed", "notpermitted", "nomatching", "conflict"];

/// A reason with one of these words names a state that usually passes by itself.
const PASSING_REASONS: &[&str] = &[
    "progress",
    "reconciling",
    "creating",
    "pending",
    "waiting",
    "starting",
    "initializ",
    "provisioning",
    "updating",
    "issuing",
    "running",
];

/// The kinds that operators commonly create for their objects.
const OWNED_KINDS: [Kind; 7] = [
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::ReplicaSet,
    Kind::Job,
    Kind::Pod,
    Kind::PersistentVolumeClaim,
];

/// Returns a condition in the form `Ready is False: reason: message`.
fn describe(condition: &Condition) -> String {
    let status = if condition.status.is_empty() { "set" } else { condition.status.as_str() };
    let mut text = format!("{} is {status}", condition.kind);
    for detail in [condition.reason(), &condition.message] {
        if !detail.is_empty() {
            text = format!("{text}: {detail}");
        }
    }
    text
}

fn since(object: &Object, condition: &Condition) -> Option<Time> {
    condition.since().or(object.meta().creation_timestamp)
}

/// Says what shows that an object is paused.
fn sign_of_pause(object: &Object, whole: &Part) -> Option<String> {
    if let Some(field) = Pausable::of(object).field() {
        return Some(format!("spec.{field} is true"));
    }
    for condition in &whole.status.conditions {
        let is_declared = condition.status == "True" && is_paused(&condition.kind);
        if is_declared || (is_failure(condition) && is_paused(condition.reason())) {
            return Some(format!("its condition {}", describe(condition)));
        }
    }
    let state = whole.states.iter().find(|state| is_paused(&state.value))?;
    Some(format!("its {} is {}", state.field, state.value))
}

/// Returns whether a status calls the object as a whole fine. A failed part is then an attempt that was repeated, or a
/// part that the object can do without.
fn claims_health(whole: &Part) -> bool {
    whole.states.iter().any(|state| is_fine(&state.value))
        || whole.status.conditions.iter().any(|condition| condition.status == "True" && is_fine(&condition.kind))
}

pub(crate) fn by_conventions(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let whole = Part::of(&status_of(object));
    let reported = reported_failure(view, object, &whole);
    if let Some(sign) = sign_of_pause(object, &whole) {
        return Vec::from_iter(paused(view, object, &sign, reported));
    }
    if reported.is_some() || view.is_subject(&object.key()) {
        let mut causes = underlying_causes(view, object);
        if let Some(reported) = &reported {
            let evidence = format!("{}: {}", reported.object, reported.cause);
            causes = causes.into_iter().map(|cause| cause.evidence(&evidence)).collect();
        }
        if !causes.is_empty() {
            return causes;
        }
    }
    match reported {
        Some(finding) => vec![finding],
        None => Vec::from_iter(unattended(view, object, &whole.status)),
    }
}

/// Reports a pause, but only to a user who has asked for this object, since it is intended.
fn paused(view: &View<'_>, object: &Object, sign: &str, reported: Option<Finding>) -> Option<Finding> {
    let key = object.key();
    if !view.is_subject(&key) {
        return None;
    }
    let finding = Finding::warning(&key, "Stopped", format!("it is paused: {sign}"))
        .remedy("Resume it, unless it was paused on purpose.")
        .suspect(&key);
    match reported {
        Some(failure) if failure.cause != sign => Some(finding.evidence(failure.cause)),
        _ => Some(finding),
    }
}

/// Returns the failure that a status reports for the whole, or else for one of its parts.
fn reported_failure(view: &View<'_>, object: &Object, whole: &Part) -> Option<Finding> {
    let own = failed_condition(view, object, &whole.status.conditions).or_else(|| failed_state(view, object, whole));
    if own.is_some() {
        return own;
    }
    let of_part = whole.parts.iter().find_map(|part| reported_failure(view, object, part))?;
    // A Gateway is ready although one of its listeners serves nothing.
    if !claims_health(whole) || object.key().kind_names().kind == "Gateway" {
        Some(of_part)
    } else if view.is_subject(&object.key()) {
        Some(of_part.into_warning())
    } else {
        None
    }
}

/// Reports a field other than a condition that speaks of a failure.
fn failed_state(view: &View<'_>, object: &Object, part: &Part) -> Option<Finding> {
    // Such fields have no time. Every object is not ready at first, so the age of the object has to do.
    let is_settled = view.is_older(object.meta().creation_timestamp, LONG_GRACE) || view.is_subject(&object.key());
    let failed =
        part.states.iter().find(|state| is_bad_state(&state.value) && (is_settled || !is_negated(&state.value)));
    let mut cause = if let Some(state) = failed {
        format!("its {} is {}", state.field, state.value)
    } else if part.status.healthy == Some(false) && is_settled {
        format!("its field {}healthy is false", part.path)
    } else if part.status.error().is_some() && !claims_health(part) {
        "its status reports an error".to_owned()
    } else {
        return None;
    };
    if let Some(detail) = part.status.detail() {
        cause = format!("{cause}: {detail}");
    }
    let key = object.key();
    let is_mild = failed.is_some_and(|state| mentions(&state.value, &["warn"]));
    let finding = Finding::error(&key, "Failed", cause).warning_if(is_mild);
    Some(finding.remedy("Check its controller's log.").suspect(&key))
}

/// Checks the objects that do the work of an object.
fn underlying_causes(view: &View<'_>, object: &Object) -> Vec<Finding> {
    if object.key().kind_names().kind == "APIService" {
        let of_service = extensions::check_api_service(view, object);
        if !of_service.is_empty() {
            return of_service;
        }
    }
    dependents(view, object)
}

/// Checks the workloads and the claims that an object owns.
pub(super) fn dependents(view: &View<'_>, owner: &Object) -> Vec<Finding> {
    let meta = owner.meta();
    for kind in OWNED_KINDS {
        view.load(kind, &meta.namespace);
    }
    view.scene.snapshot.dependents(&meta.uid).flat_map(|key| check_key(view, key)).collect()
}

/// Reports the most telling of the conditions that show a failure. The others become its evidence.
pub(crate) fn failed_condition(view: &View<'_>, object: &Object, conditions: &[Condition]) -> Option<Finding> {
    let key = object.key();
    let failures: Vec<&Condition> =
        conditions.iter().filter(|condition| is_failure(condition) && has_lasted(view, object, condition)).collect();
    // A condition with a message says most. A summary such as Ready says less than the condition behind it.
    let telling = *failures.iter().max_by_key(|failure| (!failure.message.is_empty(), failure.kind != "Ready"))?;
    let reason = telling.reason.as_ref().unwrap_or(&telling.kind);
    let mut finding = Finding::error(&key, reason, format!("its condition {}", describe(telling)))
        .remedy("Check its controller's log.")
        .since(since(object, telling))
        .suspect(&key);
    for failure in failures {
        if failure != telling {
            finding = finding.evidence(describe(failure));
        }
    }
    Some(finding)
}

/// Returns whether a failed condition has lasted longer than a healthy object would have it for that reason.
fn has_lasted(view: &View<'_>, object: &Object, condition: &Condition) -> bool {
    let has_no_time = since(object, condition).is_none();
    if has_no_time || mentions(condition.reason(), LASTING_REASONS) || mentions(&condition.kind, LASTING_REASONS) {
        true
    } else if mentions(condition.reason(), PASSING_REASONS) {
        view.is_older(since(object, condition), LONG_GRACE)
    } else {
        view.is_subject(&object.key()) || view.is_older(since(object, condition), GRACE)
    }
}

/// Explains an object that still has the condition that the Gateway API gives to new objects by default.
fn unattended(view: &View<'_>, object: &Object, status: &Status) -> Option<Finding> {
    let is_waiting =
        status.conditions.iter().any(|condition| condition.reason() == "Pending" && condition.status == "Unknown");
    let is_of_gateway_api = object.key().kind_names().group == GATEWAY_GROUP;
    if !is_waiting || !is_of_gateway_api || !view.is_older(object.meta().creation_timestamp, GRACE * 2) {
        return None;
    }
    let key = object.key();
    let finding = Finding::error(&key, "NoController", "no controller has acted on this object");
    Some(finding.remedy("Check its class, and that its controller is running.").suspect(&key))
}
