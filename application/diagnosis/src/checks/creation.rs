//! Pods that the API refuses to create: quotas, admission and webhooks.

use super::access::quoted;
use super::{first_of, items, list, mentions, text};
use crate::finding::{Finding, Severity, named};
use crate::view::{View, last_seen};
use serde_json::Value;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::{MUTATING_WEBHOOK_CONFIGURATION, VALIDATING_WEBHOOK_CONFIGURATION};
use steersman_domain::{Key, Kind, ObjectMeta, Pod, Resource as _, ResourceQuota, Service};

/// The refusals whose messages say enough: their phrases, the reason, the suspected fields and the remedy.
const REFUSALS: [[&str; 4]; 5] = [
    [
        "violates podsecurity",
        "PodSecurity",
        "ecurityContext|host|volumes",
        "Set the fields that the message names, or lower the namespace's label pod-security.kubernetes.io/enforce.",
    ],
    [
        "usage per container|usage per pod|request ratio",
        "LimitRange",
        "resources",
        "Bring its requests and limits within the namespace's LimitRange.",
    ],
    [
        "failed quota",
        "QuotaNeedsRequests",
        "resources",
        "Set these requests and limits, or give the namespace a LimitRange with defaults.",
    ],
    [
        "denied the request|denied request",
        "AdmissionDenied",
        "template",
        "Meet that policy, or ask its owner for an exception.",
    ],
    ["is invalid", "InvalidTemplate", "template", "Correct that field of the template."],
];

/// Reports the resources of a quota that are used up.
pub(super) fn exhausted(quota: &ResourceQuota) -> Vec<Finding> {
    let full = quota.status.hard.iter().filter(|(name, hard)| {
        hard.milli() > 0 && quota.status.used.get(name).is_some_and(|used| used.milli() >= hard.milli())
    });
    let finding =
        |(name, hard)| Finding::warning(&quota.key(), "QuotaFull", format!("all {hard} of {name} are used")).part(name);
    full.map(|it| finding(it).remedy("Raise the quota, or free some of it.").suspect(&quota.key(), "hard")).collect()
}

impl View<'_> {
    /// Explains the last failed creation of a controller that only reports it in events.
    pub(super) fn refused_lately(&self, key: &Key, meta: &ObjectMeta) -> Vec<Finding> {
        let newest = self.controlled::<Pod>(meta).into_iter().filter_map(|pod| pod.metadata.creation_timestamp).max();
        let warnings = self.warnings(key.kind_names().kind, meta);
        let event = warnings.iter().find(|event| event.reason == "FailedCreate" && Some(last_seen(event)) >= newest);
        let found =
            event.map(|event| self.refused(&self.workload_of(key.clone(), meta), &event.message)).unwrap_or_default();
        found.into_iter().map(|finding| finding.since(event.and_then(|event| event.first_timestamp))).collect()
    }

    /// Follows the API's refusal of a pod to the object that has caused it.
    pub(super) fn refused(&self, workload: &Key, message: &str) -> Vec<Finding> {
        // The name of the pod differs with each attempt.
        let message = message.split_once("is forbidden: ").map_or(message, |(_, reason)| reason);
        let message = message.trim_start_matches("Error creating: ");
        let namespace = &workload.namespace;
        let word_after = |phrase| message.split_once(phrase)?.1.split([' ', ',', ':']).next();
        let quota = || {
            let key = Key::new(Kind::ResourceQuota, namespace, word_after("exceeded quota: ")?);
            let cause = format!("it has no room for a pod of {}: {}", named(workload), message.split_once(", ")?.1);
            let finding = Finding::error(&key, "QuotaExceeded", cause)
                .remedy("Raise the quota, or lower the requests or the replicas.");
            Some(finding.suspect(workload, "replicas|resources").suspect(&key, "hard"))
        };
        let missing = || {
            let key = (quoted(message, "serviceaccount").map(|name| Key::new(Kind::ServiceAccount, namespace, name)))
                .or_else(|| quoted(message, "RuntimeClass").map(|name| Key::cluster(Kind::RuntimeClass, name)))
                .or_else(|| {
                    word_after("no PriorityClass with name ").map(|name| Key::cluster(Kind::PriorityClass, name))
                })?;
            Some(
                self.missing(&key, &format!("the pods of {} need it", named(workload)))?
                    .suspect(workload, "Name|Account"),
            )
        };
        let other = || {
            let known = REFUSALS.into_iter().find(|[phrases, ..]| mentions(message, phrases));
            let [_, reason, fields, remedy] =
                known.unwrap_or(["", "FailedCreate", "template", "Resolve what the message names."]);
            let finding = Finding::error(workload, reason, format!("its pods are refused: {message}")).remedy(remedy);
            finding.suspect(workload, fields).suspect(&Key::cluster(Kind::Namespace, namespace), "pod-security")
        };
        first_of(&[&|| list(quota()), &|| list(missing()), &|| self.failed_webhook(message), &|| vec![other()]])
    }

    fn failed_webhook(&self, message: &str) -> Vec<Finding> {
        let Some(name) = quoted(message, "failed calling webhook") else { return Vec::new() };
        let kinds = [&MUTATING_WEBHOOK_CONFIGURATION, &VALIDATING_WEBHOOK_CONFIGURATION];
        let has_it = |json: Value| items(&json["webhooks"]).iter().any(|webhook| webhook["name"] == name);
        let mut all = kinds.into_iter().flat_map(|kind| self.dynamic(kind, ""));
        let Some(owner) = all.find(|it| Dynamic::of(it).is_some_and(|it| has_it(it.value()))) else {
            return Vec::new();
        };
        let key = owner.key();
        let own =
            Finding::error(&key, "WebhookFailed", format!("its webhook {name} cannot be called, so pods are refused"));
        let own = own.remedy("Check its address and its caBundle, or delete the configuration if its program is gone.");
        let found = first_of(&[&|| self.check(owner), &|| vec![own.clone().suspect(&key, "webhooks")]]);
        found.into_iter().map(|finding| finding.evidence([message])).collect()
    }

    pub(super) fn webhook(&self, configuration: &Key, webhook: &Value) -> Vec<Finding> {
        let need = format!("{} sends requests for the webhook {} to it", named(configuration), text(&webhook["name"]));
        let found = self.extension(&webhook["clientConfig"]["service"], &need).into_iter();
        found
            .map(|it| it.minor_if(webhook["failurePolicy"] == "Ignore").suspect(configuration, "clientConfig"))
            .collect()
    }

    /// Returns why the Service that extends the API does not respond.
    pub(super) fn extension(&self, reference: &Value, need: &str) -> Vec<Finding> {
        let Some(name) = reference["name"].as_str() else { return Vec::new() };
        let key = Key::new(Kind::Service, text(&reference["namespace"]), name);
        let mut found = match self.get::<Service>(&key.namespace, name) {
            Some(service) if self.has_ready_pod(service) => Vec::new(),
            Some(service) => self.backend(service),
            None => list(
                self.missing(&key, need).map(|it| it.remedy("Install its program again, or delete what refers to it.")),
            ),
        };
        found.iter_mut().for_each(|finding| finding.severity = Severity::Error);
        found
    }
}
