//! Claims that fill their disk, or whose size is far from their request. Their nodes report this in Events.

use super::{backups, standbys};
use crate::finding::Finding;
use crate::view::{View, last_seen};
use steersman_application::claims::usage::{Concern, RECOVERED, WARNING_LIFETIME};
use steersman_domain::{PersistentVolumeClaim, Resource as _};

/// Returns a finding about a claim that keeps no pod from running.
pub(super) fn claim_warning(view: &View<'_>, claim: &PersistentVolumeClaim) -> Option<Finding> {
    backups::failed_restore(view, claim)
        .or_else(|| check_usage(view, claim))
        .or_else(|| standbys::standby_behind(view, claim))
        .or_else(|| standbys::misplaced_standby(view, claim))
}

fn check_usage(view: &View<'_>, claim: &PersistentVolumeClaim) -> Option<Finding> {
    let mut events = view.events_about("PersistentVolumeClaim", &claim.metadata).into_iter();
    let newest = events.find(|event| event.reason == RECOVERED || Concern::of_reason(&event.reason).is_some())?;
    let concern = Concern::of_reason(&newest.reason)?;
    let reported = Some(last_seen(newest));
    if view.is_older(reported, WARNING_LIFETIME) {
        return None;
    }
    let finding = Finding::warning(&claim.key(), concern.reason(), &newest.message).remedy(concern.remedy());
    Some(finding.evidence(format!("measured by its node {} ago", view.age(reported))).since(reported))
}

/// Returns the warnings about the claims of all pods that have been checked. They are no findings of these pods,
/// because the check of a workload takes any finding of a pod for the cause of its own failure.
pub(crate) fn usage_of_mounted_claims(view: &View<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for pod in view.checked_pods() {
        let claims = pod.claims().filter_map(|(_, name)| view.get(&pod.metadata.namespace, &name));
        findings.extend(claims.filter_map(|claim| Some(claim_warning(view, claim)?.affecting(&pod.key()))));
    }
    findings
}
