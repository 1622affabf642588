//! Objects of any other kind, such as custom resources. They are judged by the usual names of conditions and phases.

use super::messages::mentions;
use crate::finding::Finding;
use crate::kinds::conventions::{Condition, Status};
use crate::kinds::status_of;
use crate::view::{GRACE, LONG_GRACE, View};
use steersman_domain::{Key, Kind, Object, Time};

/// A condition whose type ends with one of these words should be true.
const GOOD_ENDINGS: &[&str] = &[
    "Ready",
    "Available",
    "Accepted",
    "Programmed",
    "Synced",
    "Healthy",
    "Established",
    "ResolvedRefs",
    "Succeeded",
    "Reconciled",
    "Valid",
    "Installed",
    "Serving",
];

/// A condition whose type ends with one of these words should not be true.
const BAD_ENDINGS: &[&str] = &["Degraded", "Failed", "Failure", "Stalled", "Error", "Conflicted", "Unhealthy"];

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

fn is_failure(condition: &Condition) -> bool {
    let kind = condition.kind.as_str();
    // The ending of a type such as NotReady or NoError means the opposite, so such a type is not judged.
    if starts_with_word(kind, "No") || starts_with_word(kind, "Not") {
        return false;
    }
    match condition.status.as_str() {
        // It is no failure if a condition such as UpgradeAvailable is false.
        "False" => ends_with_any(kind, GOOD_ENDINGS) && !mentions(kind, &["upgrade", "update"]),
        "True" => ends_with_any(kind, BAD_ENDINGS),
        _ => false,
    }
}

/// Returns whether a name in CamelCase starts with a word, and has another word after it.
fn starts_with_word(name: &str, word: &str) -> bool {
    name.strip_prefix(word).is_some_and(|rest| rest.starts_with(char::is_uppercase))
}

fn ends_with_any(name: &str, endings: &[&str]) -> bool {
    endings.iter().any(|ending| name.ends_with(ending))
}

/// Returns a condition in the form `Ready is False: reason: message`.
fn describe(condition: &Condition) -> String {
    let mut text = format!("{} is {}", condition.kind, condition.status);
    for detail in [condition.reason(), &condition.message] {
        if !detail.is_empty() {
            text = format!("{text}: {detail}");
        }
    }
    text
}

fn since(object: &Object, condition: &Condition) -> Option<Time> {
    condition.last_transition_time.or(object.meta().creation_timestamp)
}

/// Reports a phase or a state whose name speaks of a failure.
fn failed_state(key: &Key, status: &Status) -> Option<Finding> {
    let state = status.states().into_iter().find(|state| mentions(state, &["fail", "error"]))?;
    let cause = match &status.message {
        Some(message) => format!("its state is {state}: {message}"),
        None => format!("its state is {state}"),
    };
    Some(Finding::error(key, "Failed", cause).remedy("See the log of its controller.").suspect(key, &["spec"]))
}

impl View<'_> {
    pub(super) fn by_conventions(&self, object: &Object) -> Vec<Finding> {
        let status: Status = status_of(object);
        let reported = self.reported_failure(object, &status);
        if reported.is_some() || self.is_subject(&object.key()) {
            let mut causes = self.underlying_causes(object);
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
            None => Vec::from_iter(self.unattended(object, &status)),
        }
    }

    /// Returns the failure that the status of an object reports.
    fn reported_failure(&self, object: &Object, status: &Status) -> Option<Finding> {
        if let Some(finding) = self.failed_condition(object, &status.conditions) {
            return Some(finding);
        }
        for listener in &status.listeners {
            if let Some(finding) = self.failed_condition(object, &listener.conditions) {
                return Some(finding);
            }
        }
        failed_state(&object.key(), status)
    }

    /// Checks the objects that do the work of an object.
    fn underlying_causes(&self, object: &Object) -> Vec<Finding> {
        if object.key().kind_names().kind == "APIService" {
            let of_service = self.api_service(object);
            if !of_service.is_empty() {
                return of_service;
            }
        }
        self.dependents(object)
    }

    /// Checks the workloads and the claims that an object owns.
    pub(super) fn dependents(&self, owner: &Object) -> Vec<Finding> {
        let meta = owner.meta();
        for kind in OWNED_KINDS {
            self.load(kind, &meta.namespace);
        }
        self.scene.snapshot.dependents(&meta.uid).flat_map(|key| self.check_key(key)).collect()
    }

    /// Reports the most telling of the conditions that show a failure. The others become its evidence.
    pub(super) fn failed_condition(&self, object: &Object, conditions: &[Condition]) -> Option<Finding> {
        let key = object.key();
        let failures: Vec<&Condition> =
            conditions.iter().filter(|condition| is_failure(condition) && self.has_lasted(object, condition)).collect();
        // A condition with a message says most. A summary such as Ready says less than the condition behind it.
        let telling = *failures.iter().max_by_key(|failure| (!failure.message.is_empty(), failure.kind != "Ready"))?;
        let reason = telling.reason.as_ref().unwrap_or(&telling.kind);
        let mut finding = Finding::error(&key, reason, format!("its condition {}", describe(telling)))
            .remedy("Resolve what the message names, or see the log of its controller.")
            .since(since(object, telling))
            .suspect(&key, &["spec"]);
        for failure in failures {
            if failure != telling {
                finding = finding.evidence(describe(failure));
            }
        }
        Some(finding)
    }

    /// Returns whether a failed condition has lasted longer than a healthy object would have it for that reason.
    fn has_lasted(&self, object: &Object, condition: &Condition) -> bool {
        if mentions(condition.reason(), LASTING_REASONS) {
            true
        } else if mentions(condition.reason(), PASSING_REASONS) {
            self.is_older(since(object, condition), LONG_GRACE)
        } else {
            self.is_subject(&object.key()) || self.is_older(since(object, condition), GRACE)
        }
    }

    /// Explains an object that still has the condition that the Gateway API gives to new objects by default.
    fn unattended(&self, object: &Object, status: &Status) -> Option<Finding> {
        let is_waiting =
            status.conditions.iter().any(|condition| condition.reason() == "Pending" && condition.status == "Unknown");
        if !is_waiting || !self.is_older(object.meta().creation_timestamp, GRACE * 2) {
            return None;
        }
        let key = object.key();
        let finding = Finding::error(&key, "NoController", "no controller has acted on it");
        Some(finding.remedy("Check its class, and that its controller runs.").suspect(&key, &["Class"]))
    }
}
