//! Pods that the API refuses to create, because of a quota, a missing object or a rule of admission.

use crate::checks::cluster::extensions;
use crate::finding::{Finding, named};
use crate::messages::{after, mentions, quoted_after, word_after};
use crate::view::{View, last_seen};
use steersman_domain::{Key, Kind, ObjectMeta, Pod, Resource as _, ResourceQuota};

/// A kind of refusal whose message explains itself, and only lacks a remedy.
struct Refusal {
    /// The message contains one of these phrases, which are in lower case.
    phrases: &'static [&'static str],
    reason: &'static str,
    remedy: &'static str,
}

pub(crate) const SYSCTL_REMEDY: &str = "Remove the sysctl from securityContext.sysctls. If all pods on the node may \
     set it, allow it with --allowed-unsafe-sysctls, which works only for namespaced sysctls.";

const REFUSALS: &[Refusal] = &[
    Refusal {
        phrases: &["violates podsecurity"],
        reason: "PodSecurity",
        remedy: "Set the fields listed in the message. If the program needs these privileges, ask the namespace's \
             owner, because the label pod-security.kubernetes.io/enforce protects every pod in the namespace.",
    },
    Refusal { phrases: &["forbidden sysctl"], reason: "SysctlForbidden", remedy: SYSCTL_REMEDY },
    Refusal {
        phrases: &["usage per container", "usage per pod", "request ratio"],
        reason: "LimitRange",
        remedy: "Bring the pod's requests and limits within the namespace's LimitRange.",
    },
    Refusal {
        phrases: &["usage per persistentvolumeclaim"],
        reason: "LimitRange",
        remedy: "Bring the size in volumeClaimTemplates within the namespace's LimitRange.",
    },
    Refusal {
        phrases: &["failed quota"],
        reason: "QuotaNeedsRequests",
        remedy: "Set these requests and limits in its containers.",
    },
    Refusal {
        phrases: &["denied the request", "denied request"],
        reason: "AdmissionDenied",
        remedy: "Comply with that policy, or ask its owner for an exception.",
    },
    Refusal { phrases: &["is invalid"], reason: "InvalidTemplate", remedy: "Fix that field in the template." },
];

/// Reports the resources of a quota that are used up.
pub(crate) fn exhausted(quota: &ResourceQuota) -> Vec<Finding> {
    let key = quota.key();
    let mut findings = Vec::new();
    for (resource, hard) in quota.status.hard.iter() {
        let is_used_up = quota.status.used.get(resource).is_some_and(|used| used.milli() >= hard.milli());
        // A limit of zero forbids a resource on purpose.
        if is_used_up && hard.milli() > 0 {
            let finding = Finding::warning(&key, "QuotaFull", format!("the quota for {resource} ({hard}) is used up"))
                .remedy("Raise the quota, or free some of it.")
                .part(resource);
            findings.push(finding.suspect(&key));
        }
    }
    findings
}

/// Explains a message such as `exceeded quota: NAME, requested: …, used: …, limited: …`.
fn exceeded_quota(workload: &Key, message: &str) -> Option<Finding> {
    let quota = Key::new(Kind::ResourceQuota, &workload.namespace, word_after(message, "exceeded quota: ")?);
    let (_, amounts) = message.split_once(", ")?;
    let is_claim = mentions(amounts, &["requests.storage", "persistentvolumeclaims"]);
    let cause = format!(
        "the quota would be exceeded by a new {} for {}: {amounts}",
        if is_claim { "claim" } else { "pod" },
        named(workload)
    );
    let finding = Finding::error(&quota, "QuotaExceeded", cause)
        .remedy("Raise the quota, or lower the requests or the replicas.")
        .suspect(workload);
    Some(finding.suspect(&quota))
}

/// Returns the ServiceAccount, RuntimeClass or PriorityClass that a refusal names.
fn named_dependency(namespace: &str, message: &str) -> Option<Key> {
    if let Some(name) = quoted_after(message, "serviceaccount") {
        return Some(Key::new(Kind::ServiceAccount, namespace, name));
    }
    if let Some(name) = quoted_after(message, "RuntimeClass") {
        return Some(Key::cluster(Kind::RuntimeClass, name));
    }
    let name = word_after(message, "no PriorityClass with name ")?;
    Some(Key::cluster(Kind::PriorityClass, name))
}

/// Quotes a refusal that leads to no other object.
fn quoted_refusal(workload: &Key, message: &str) -> Finding {
    let Some(refusal) = REFUSALS.iter().find(|refusal| mentions(message, refusal.phrases)) else {
        // This may be a temporary outage instead of a rejection.
        return Finding::error(workload, "FailedCreate", format!("its pods cannot be created: {message}"))
            .suspect(workload);
    };
    Finding::error(workload, refusal.reason, format!("its pods are rejected: {message}"))
        .remedy(refusal.remedy)
        .suspect(workload)
        .suspect(&Key::cluster(Kind::Namespace, &workload.namespace))
}

/// Explains the last refused creation of a controller that reports refusals only in events. A refusal is over once
/// the controller has created a pod after it.
pub(super) fn refused_lately(view: &View<'_>, key: &Key, meta: &ObjectMeta) -> Vec<Finding> {
    let pods = view.controlled::<Pod>(meta);
    let last_creation = pods.iter().filter_map(|pod| pod.metadata.creation_timestamp).max();
    for event in view.warnings(key.kind_names().kind, meta) {
        if event.reason == "FailedCreate" && Some(last_seen(event)) >= last_creation {
            let findings = refused(view, &view.workload_of(key.clone(), meta), &event.message);
            return findings.into_iter().map(|finding| finding.since(event.first_timestamp)).collect();
        }
    }
    Vec::new()
}

/// Follows the API's refusal of a pod to the object that has caused it.
pub(super) fn refused(view: &View<'_>, workload: &Key, message: &str) -> Vec<Finding> {
    // The start of the message names the pod, whose name differs with each attempt.
    let message = after(message, "is forbidden: ").trim_start_matches("Error creating: ");
    if let Some(finding) = exceeded_quota(workload, message) {
        return vec![finding];
    }
    if let Some(dependency) = named_dependency(&workload.namespace, message)
        && let Some(missing) = view.missing(&dependency, &format!("the pods of {} need it", named(workload)))
    {
        return vec![missing.suspect(workload)];
    }
    let of_webhook = extensions::failed_webhook(view, workload, message);
    if !of_webhook.is_empty() {
        return of_webhook;
    }
    vec![quoted_refusal(workload, message)]
}
