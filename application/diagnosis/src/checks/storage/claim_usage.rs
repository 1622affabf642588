//! Claims that fill their disk, or whose size is far from their request. Their nodes report this in Events.

use super::{backups, standbys};
use crate::finding::{Finding, named};
use crate::view::{View, last_seen};
use steersman_application::claims::usage::{Concern, RECOVERED, WARNING_LIFETIME};
use steersman_domain::{Key, Kind, Object, PersistentVolumeClaim, Pod, Quantity, Resource as _};

/// The resource by which a quota limits the requests of all claims.
const QUOTA_OF_STORAGE: &str = "requests.storage";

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
    let within_limit = if concern == Concern::OverRequest { remedy_within_limit(view, claim) } else { None };
    let remedy = within_limit.unwrap_or_else(|| concern.remedy().to_owned());
    let finding = Finding::warning(&claim.key(), concern.reason(), &newest.message).remedy(remedy);
    Some(finding.evidence(format!("measured by its node {} ago", view.age(reported))).since(reported))
}

/// Returns the remedy for a claim above its request, if a LimitRange or a quota limits that request.
fn remedy_within_limit(view: &View<'_>, claim: &PersistentVolumeClaim) -> Option<String> {
    let namespace = &claim.metadata.namespace;
    let requested = claim.spec.resources.requests.get("storage")?.value();
    let mut room: Vec<(i64, Key)> = Vec::new();
    for kind in [Kind::LimitRange, Kind::ResourceQuota] {
        for object in view.peek_all(&Key::new(kind, namespace, "")) {
            let left = match object {
                Object::LimitRange(range) => {
                    let mut of_claims = range.spec.limits.iter().filter(|item| item.kind == "PersistentVolumeClaim");
                    of_claims.find_map(|item| item.max.get("storage")).map(|max| max.value().saturating_sub(requested))
                }
                Object::ResourceQuota(quota) => {
                    let used = quota.status.used.get(QUOTA_OF_STORAGE).map_or(0, Quantity::value);
                    quota.status.hard.get(QUOTA_OF_STORAGE).map(|hard| hard.value().saturating_sub(used))
                }
                _ => None,
            };
            room.extend(left.map(|left| (left, object.key())));
        }
    }
    let (left, limit) = room.into_iter().min()?;
    Some(if left > 0 {
        format!(
            "Delete data, or raise the claim's request by up to {}, the maximum that {} allows.",
            Quantity::from_bytes(left),
            named(&limit)
        )
    } else {
        format!("Delete data, or ask for a higher limit, because {} does not allow a larger request.", named(&limit))
    })
}

/// Returns the warnings about the claims of all pods that have been checked. They are no findings of these pods,
/// because the check of a workload takes any finding of a pod for the cause of its own failure.
pub(crate) fn usage_of_mounted_claims(view: &View<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for key in view.checked.borrow().keys().filter(|key| key.kind == Kind::Pod) {
        let Some(pod) = view.get::<Pod>(&key.namespace, &key.name) else { continue };
        for (_, name) in pod.claims() {
            let Some(claim) = view.get::<PersistentVolumeClaim>(&key.namespace, &name) else { continue };
            if let Some(mut finding) = claim_warning(view, claim) {
                finding.affected.insert(key.into());
                findings.push(finding);
            }
        }
    }
    findings
}
