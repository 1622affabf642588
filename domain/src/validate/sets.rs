//! Validation of DaemonSets, StatefulSets, their revisions, and disruption budgets.

use super::path::{Errors, Path};
use super::workload::{int_or_percent, is_zero, same_selector, selector};
use super::{meta, pod, storage};
use crate::{
    ControllerRevision, DaemonSet, DaemonSetUpdateStrategy, IntOrString, PodDisruptionBudget, PodTemplateSpec,
    StatefulSet, StatefulSetSpec, StatefulSetUpdateStrategy, names,
};
use std::collections::BTreeSet;

/// The advice for someone who tries to change a StatefulSet's claim templates. An update would not affect the existing
/// claims anyway, and a new set with the same name adopts the pods and claims.
const RECREATE: &str = ": delete the set with --cascade=orphan, which keeps its pods and claims, and create it again";

/// Validates a DaemonSet.
pub(super) fn daemon_set(set: &DaemonSet, errors: &mut Errors) {
    let root = Path::root();
    let path = root.field("spec");
    let spec = &set.spec;
    errors.not_negative(&path.field("minReadySeconds"), spec.min_ready_seconds.into());
    errors.not_negative(&path.field("revisionHistoryLimit"), spec.revision_history_limit.unwrap_or(0).into());
    selector(&spec.selector, &spec.template, "daemonset", errors);
    pod::template(&spec.template, "DaemonSet", &path.field("template"), errors);
    daemon_strategy(&spec.update_strategy, &path.field("updateStrategy"), errors);
}

fn daemon_strategy(strategy: &DaemonSetUpdateStrategy, path: &Path<'_>, errors: &mut Errors) {
    let rolling = path.field("rollingUpdate");
    let update = match (strategy.kind.as_str(), &strategy.rolling_update) {
        ("OnDelete", _) | ("" | "RollingUpdate", None) => return,
        ("" | "RollingUpdate", Some(update)) => update,
        (other, _) => return errors.unsupported(&path.field("type"), other, &["RollingUpdate", "OnDelete"]),
    };
    let one = IntOrString::Int(1);
    let none = IntOrString::Int(0);
    let unavailable = rolling.field("maxUnavailable");
    let surge = rolling.field("maxSurge");
    let down = update.max_unavailable.as_ref().unwrap_or(&one);
    let up = update.max_surge.as_ref().unwrap_or(&none);
    if !(int_or_percent(down, &unavailable, errors) & int_or_percent(up, &surge, errors)) {
        return;
    }
    match (is_zero(down), is_zero(up)) {
        (true, true) => errors.required(&unavailable, "cannot be 0 when maxSurge is 0"),
        (false, false) => errors.invalid(&surge, up.to_string(), "may not be set when maxUnavailable is non-zero"),
        _ => {}
    }
}

/// Validates a StatefulSet.
pub(super) fn stateful_set(set: &StatefulSet, errors: &mut Errors) {
    let root = Path::root();
    let path = root.field("spec");
    let spec = &set.spec;
    errors.not_negative(&path.field("replicas"), spec.replicas.unwrap_or(0).into());
    errors.not_negative(&path.field("minReadySeconds"), spec.min_ready_seconds.into());
    errors.not_negative(&path.field("revisionHistoryLimit"), spec.revision_history_limit.unwrap_or(0).into());
    let ordinals = path.field("ordinals");
    errors.not_negative(&ordinals.field("start"), set.first_ordinal().into());
    if !spec.pod_management_policy.is_empty() {
        let policies = ["OrderedReady", "Parallel"];
        errors.one_of(&path.field("podManagementPolicy"), &spec.pod_management_policy, &policies);
    }
    // The name is part of a label and of each pod's host name.
    let last = i64::from(set.first_ordinal()) + i64::from(spec.replicas.unwrap_or(1)) - 1;
    let name = format!("{}-{}", set.metadata.name, last.max(0));
    let metadata = root.field("metadata");
    errors.check_name(&metadata.field("name"), &name, names::label(&name));
    selector(&spec.selector, &spec.template, "statefulset", errors);
    claims(set, &path, errors);
    // Containers can mount the volumes created from the claim templates.
    let mut template = PodTemplateSpec::clone(&spec.template);
    template.spec.volumes = set.volumes_of(&spec.template, set.first_ordinal());
    pod::template(&template, "StatefulSet", &path.field("template"), errors);
    stateful_strategy(&spec.update_strategy, &path.field("updateStrategy"), errors);
}

/// Validates claim templates and their retention policy.
fn claims(set: &StatefulSet, path: &Path<'_>, errors: &mut Errors) {
    let templates = path.field("volumeClaimTemplates");
    let mut taken = BTreeSet::new();
    for (at, template) in set.spec.volume_claim_templates.iter().enumerate() {
        let path = templates.index(at);
        let metadata = path.field("metadata");
        let meta = &template.metadata;
        if meta.name.is_empty() {
            errors.required(&metadata.field("name"), "set the name by which containers mount the claim");
        } else {
            errors.check_name(&metadata.field("name"), &meta.name, names::label(&meta.name));
            if !taken.insert(&meta.name) {
                errors.duplicate(&metadata.field("name"), meta.name.as_str());
            }
        }
        meta::labels(&meta.labels, &metadata.field("labels"), errors);
        meta::annotations(&meta.annotations, &metadata.field("annotations"), errors);
        storage::claim_spec(&template.spec, &path.field("spec"), errors);
    }
    if let Some(policy) = &set.spec.retention {
        let path = path.field("persistentVolumeClaimRetentionPolicy");
        for (field, value) in [("whenDeleted", &policy.when_deleted), ("whenScaled", &policy.when_scaled)] {
            if !value.is_empty() {
                errors.one_of(&path.field(field), value, &["Delete", "Retain"]);
            }
        }
    }
}

fn stateful_strategy(strategy: &StatefulSetUpdateStrategy, path: &Path<'_>, errors: &mut Errors) {
    let rolling = path.field("rollingUpdate");
    match (strategy.kind.as_str(), &strategy.rolling_update) {
        ("OnDelete", Some(_)) => {
            errors.invalid(&rolling, "", "only allowed for updateStrategy 'RollingUpdate'");
        }
        ("" | "RollingUpdate", Some(update)) => {
            errors.not_negative(&rolling.field("partition"), update.partition.unwrap_or(0).into());
            if let Some(max) = &update.max_unavailable {
                let path = rolling.field("maxUnavailable");
                if int_or_percent(max, &path, errors) && is_zero(max) {
                    errors.invalid(&path, max.to_string(), "cannot be 0");
                }
            }
        }
        ("OnDelete" | "" | "RollingUpdate", None) => {}
        (other, _) => errors.unsupported(&path.field("type"), other, &["RollingUpdate", "OnDelete"]),
    }
}

/// Validates changes to a StatefulSet.
pub(super) fn update_stateful_set(new: &StatefulSet, old: &StatefulSet, errors: &mut Errors) {
    if errors.is_since(37) {
        return immutable_fields(&new.spec, &old.spec, errors);
    }
    let mut as_new = old.spec.clone();
    let spec = &new.spec;
    as_new.replicas = spec.replicas;
    as_new.template = spec.template.clone();
    as_new.update_strategy = spec.update_strategy.clone();
    as_new.revision_history_limit = spec.revision_history_limit;
    as_new.min_ready_seconds = spec.min_ready_seconds;
    as_new.ordinals = spec.ordinals.clone();
    as_new.retention = spec.retention.clone();
    if as_new != *spec {
        let detail = "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', \
                      'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and \
                      'minReadySeconds' are forbidden";
        let is_claims = as_new.volume_claim_templates != spec.volume_claim_templates;
        errors.forbidden(&Path::root().field("spec"), format!("{detail}{}", if is_claims { RECREATE } else { "" }));
    }
}

/// Reports each field of a StatefulSet that has changed but must not.
fn immutable_fields(new: &StatefulSetSpec, old: &StatefulSetSpec, errors: &mut Errors) {
    let root = Path::root();
    let spec = root.field("spec");
    same_selector(&new.selector, &old.selector, errors);
    if new.volume_claim_templates != old.volume_claim_templates {
        errors.invalid(&spec.field("volumeClaimTemplates"), "", format!("field is immutable{RECREATE}"));
    }
    for (field, new, old) in [
        ("serviceName", &new.service_name, &old.service_name),
        ("podManagementPolicy", &new.pod_management_policy, &old.pod_management_policy),
    ] {
        errors.immutable(&spec.field(field), new.as_str(), new == old);
    }
}

/// Validates a ControllerRevision.
pub(super) fn controller_revision(revision: &ControllerRevision, errors: &mut Errors) {
    let root = Path::root();
    errors.not_negative(&root.field("revision"), revision.revision);
    if revision.extra.get("data").is_none_or(|data| data == "null") {
        errors.required(&root.field("data"), "data is mandatory");
    }
}

/// Validates a disruption budget.
pub(super) fn disruption_budget(budget: &PodDisruptionBudget, errors: &mut Errors) {
    let root = Path::root();
    let path = root.field("spec");
    let spec = &budget.spec;
    match (&spec.min_available, &spec.max_unavailable) {
        (Some(_), Some(_)) => errors.invalid(&path, "", "minAvailable and maxUnavailable cannot be both set"),
        (Some(min), None) => percent(min, &path.field("minAvailable"), errors),
        (None, Some(max)) => percent(max, &path.field("maxUnavailable"), errors),
        (None, None) => {}
    }
    if let Some(selector) = &spec.selector {
        meta::selector(selector, &path.field("selector"), errors);
    }
    if !spec.unhealthy_pod_eviction_policy.is_empty() {
        let policies = ["AlwaysAllow", "IfHealthyBudget"];
        let path = path.field("unhealthyPodEvictionPolicy");
        errors.one_of(&path, &spec.unhealthy_pod_eviction_policy, &policies);
    }
}

fn percent(value: &IntOrString, path: &Path<'_>, errors: &mut Errors) {
    if int_or_percent(value, path, errors)
        && let IntOrString::Text(text) = value
        && value.scaled(100, true).is_some_and(|percent| percent > 100)
    {
        errors.invalid(path, text.as_str(), "must not be greater than 100%");
    }
}
