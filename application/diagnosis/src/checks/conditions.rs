//! Objects of any other kind, by the conventions for conditions and phases.

use super::{first_of, items, list, mentions, text};
use crate::finding::{Finding, named};
use crate::view::{GRACE, LONG_GRACE, View};
use serde_json::Value;
use steersman_domain::{Key, Kind, Object, Time};

/// The endings of the types of conditions that should be true, and of those that should not.
const GOOD: [&str; 13] = [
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
const BAD: [&str; 7] = ["Degraded", "Failed", "Failure", "Stalled", "Error", "Conflicted", "Unhealthy"];
/// The reasons of conditions that will pass by themselves.
const PASSING: &str =
    "progress|reconciling|creating|pending|waiting|starting|initializ|provisioning|updating|issuing|running";
/// The kinds that operators own.
const OWNED: [Kind; 7] = [
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::ReplicaSet,
    Kind::Job,
    Kind::Pod,
    Kind::PersistentVolumeClaim,
];

fn is_failure(condition: &Value) -> bool {
    let kind = text(&condition["type"]);
    let is_negated =
        ["No", "Not"].iter().any(|word| kind.strip_prefix(word).is_some_and(|it| it.starts_with(char::is_uppercase)));
    match text(&condition["status"]) {
        "False" => !is_negated && GOOD.iter().any(|word| kind.ends_with(word)) && !mentions(kind, "upgrade|update"),
        "True" => !is_negated && BAD.iter().any(|word| kind.ends_with(word)),
        _ => false,
    }
}

impl View<'_> {
    /// Checks the workloads and claims that an object owns.
    pub(super) fn dependents(&self, owner: &Object) -> Vec<Finding> {
        let meta = owner.meta();
        OWNED.into_iter().for_each(|kind| _ = self.knows(&crate::Collection::of(&Key::new(kind, &meta.namespace, ""))));
        self.scene.snapshot.dependents(&meta.uid).flat_map(|key| self.check_key(key)).collect()
    }

    /// Returns the first condition of a status that reports a failure.
    pub(super) fn failed_condition(&self, object: &Object, status: &Value) -> Option<Finding> {
        let key = object.key();
        let meta = object.meta();
        let since = |it: &Value| Time::parse(text(&it["lastTransitionTime"])).ok().or(meta.creation_timestamp);
        let is_due = |it: &&Value| match text(&it["reason"]) {
            reason
                if mentions(
                    reason,
                    "fail|error|invalid|notfound|denied|notallowed|notpermitted|nomatching|conflict",
                ) =>
            {
                true
            }
            reason if mentions(reason, PASSING) => self.is_older(since(it), LONG_GRACE),
            _ => self.is_subject(&key) || self.is_older(since(it), GRACE),
        };
        let failures = items(&status["conditions"]).iter().filter(|it| is_failure(it)).filter(is_due);
        // A summary such as Ready says less than the condition behind it.
        let worst = failures.clone().max_by_key(|it| (!text(&it["message"]).is_empty(), it["type"] != "Ready"))?;
        let describe = |it: &Value| {
            let state = format!("{} is {}", text(&it["type"]), text(&it["status"]));
            let details = [text(&it["reason"]), text(&it["message"])].into_iter().filter(|part| !part.is_empty());
            details.fold(state, |all, part| format!("{all}: {part}"))
        };
        let reason = worst["reason"].as_str().unwrap_or(text(&worst["type"]));
        let finding = Finding::error(&key, reason, format!("its condition {}", describe(worst))).since(since(worst));
        let finding =
            finding.remedy("Resolve what the message names, or see the log of its controller.").suspect(&key, "spec");
        Some(finding.evidence(failures.filter(|other| *other != worst).map(describe)))
    }

    pub(super) fn by_conditions(&self, object: &Object, status: &Value, content: &dyn Fn() -> Value) -> Vec<Finding> {
        let key = object.key();
        let parts = [status].into_iter().chain(items(&status["listeners"]));
        let states = [&status["phase"], &status["state"], &status["connectionState"]["lastObservedState"]];
        let phase = states.into_iter().map(text).find(|it| mentions(it, "fail|error"));
        let by_phase = phase.map(|phase| {
            let detail = status["message"].as_str().map(|message| format!(": {message}")).unwrap_or_default();
            let finding = Finding::error(&key, "Failed", format!("its state is {phase}{detail}"));
            finding.remedy("See the log of its controller.").suspect(&key, "spec")
        });
        let own = parts.into_iter().find_map(|part| self.failed_condition(object, part)).or(by_phase);
        let is_unattended = || {
            let is_waiting =
                items(&status["conditions"]).iter().any(|it| it["reason"] == "Pending" && it["status"] == "Unknown");
            let finding = Finding::error(&key, "NoController", "no controller has acted on it").suspect(&key, "Class");
            (is_waiting && self.is_older(object.meta().creation_timestamp, GRACE * 2))
                .then(|| finding.remedy("Check its class, and that its controller runs."))
        };
        let service = || match key.kind_names().kind {
            "APIService" => self.extension(&content()["spec"]["service"], &format!("{} is served by it", named(&key))),
            _ => Vec::new(),
        };
        if own.is_none() && !self.is_subject(&key) {
            return list(is_unattended());
        }
        let deeper = first_of(&[&service, &|| self.dependents(object)]).into_iter();
        let deeper: Vec<Finding> =
            deeper.map(|it| it.evidence(own.as_ref().map(|own| format!("{}: {}", own.object, own.cause)))).collect();
        first_of(&[&|| deeper.clone(), &|| list(own.clone().or_else(is_unattended))])
    }
}
