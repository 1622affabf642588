//! DaemonSets, StatefulSets, and the revisions of their templates.

use super::workload::IntOrString;
use crate::entity::entity;
use crate::{
    AlwaysI32, Condition, Kind, LabelSelector, ObjectMeta, PersistentVolumeClaim, PersistentVolumeClaimVolumeSource,
    Pod, PodTemplateSpec, Shared, Str, Volume,
};
use std::sync::Arc;

/// The label that holds a pod's template revision.
pub const REVISION_HASH: &str = "controller-revision-hash";
/// The label that holds a StatefulSet pod's name.
pub const STATEFUL_SET_POD_NAME: &str = "statefulset.kubernetes.io/pod-name";
/// The label that holds a StatefulSet pod's ordinal.
pub const POD_INDEX: &str = "apps.kubernetes.io/pod-index";

entity! {
    /// Runs a pod on every eligible node.
    pub struct DaemonSet[Kind::DaemonSet] {
        metadata: ObjectMeta = "metadata",
        spec: DaemonSetSpec = "spec",
        status: DaemonSetStatus = "status",
    }

    /// The desired state of a DaemonSet.
    pub struct DaemonSetSpec {
        selector: LabelSelector = "selector",
        template: Shared<PodTemplateSpec> = "template",
        update_strategy: DaemonSetUpdateStrategy = "updateStrategy",
        /// Seconds for which a pod must be ready before it counts as available.
        min_ready_seconds: i32 = "minReadySeconds",
        /// The number of old revisions to keep. Defaults to 10.
        revision_history_limit: Option<i32> = "revisionHistoryLimit",
    }

    /// Update strategy: `RollingUpdate` (the default) or `OnDelete`.
    pub struct DaemonSetUpdateStrategy {
        kind: Str = "type",
        rolling_update: Option<RollingUpdateDaemonSet> = "rollingUpdate",
    }

    /// Rolling update limits, as numbers or percentages of nodes. One of the two is 0.
    pub struct RollingUpdateDaemonSet {
        /// Percentages are rounded up. Defaults to 1.
        max_unavailable: Option<IntOrString> = "maxUnavailable",
        /// Percentages are rounded up. Defaults to 0.
        max_surge: Option<IntOrString> = "maxSurge",
    }

    /// The observed state of a DaemonSet.
    pub struct DaemonSetStatus {
        current_number_scheduled: AlwaysI32 = "currentNumberScheduled",
        number_misscheduled: AlwaysI32 = "numberMisscheduled",
        desired_number_scheduled: AlwaysI32 = "desiredNumberScheduled",
        number_ready: AlwaysI32 = "numberReady",
        observed_generation: i64 = "observedGeneration",
        updated_number_scheduled: i32 = "updatedNumberScheduled",
        number_available: i32 = "numberAvailable",
        number_unavailable: i32 = "numberUnavailable",
        collision_count: Option<i32> = "collisionCount",
        conditions: Vec<Condition> = "conditions",
    }

    /// Runs pods with stable names, in order.
    pub struct StatefulSet[Kind::StatefulSet] {
        metadata: ObjectMeta = "metadata",
        spec: StatefulSetSpec = "spec",
        status: StatefulSetStatus = "status",
    }

    /// The desired state of a StatefulSet.
    pub struct StatefulSetSpec {
        /// Defaults to 1.
        replicas: Option<i32> = "replicas",
        selector: LabelSelector = "selector",
        template: Shared<PodTemplateSpec> = "template",
        service_name: Str = "serviceName",
        /// `OrderedReady` (the default) or `Parallel`.
        pod_management_policy: Str = "podManagementPolicy",
        update_strategy: StatefulSetUpdateStrategy = "updateStrategy",
        revision_history_limit: Option<i32> = "revisionHistoryLimit",
        min_ready_seconds: i32 = "minReadySeconds",
        ordinals: Option<StatefulSetOrdinals> = "ordinals",
        /// Templates for claims. Each pod gets one of each, with a stable name.
        volume_claim_templates: Vec<PersistentVolumeClaim> = "volumeClaimTemplates",
        retention: Option<ClaimRetention> = "persistentVolumeClaimRetentionPolicy",
    }

    /// Retention policy for the claims of a StatefulSet: `Retain` (the default) or `Delete`.
    pub struct ClaimRetention {
        /// Applies when the set is deleted.
        when_deleted: Str = "whenDeleted",
        /// Applies to the removed pods when the set is scaled down.
        when_scaled: Str = "whenScaled",
    }

    /// Start of the ordinals.
    pub struct StatefulSetOrdinals {
        start: i32 = "start",
    }

    /// Update strategy: `RollingUpdate` (the default) or `OnDelete`.
    pub struct StatefulSetUpdateStrategy {
        kind: Str = "type",
        rolling_update: Option<RollingUpdateStatefulSet> = "rollingUpdate",
    }

    /// Limits of a rolling update.
    pub struct RollingUpdateStatefulSet {
        /// Pods with lower ordinals are not updated. Defaults to 0.
        partition: Option<i32> = "partition",
        /// The maximum number of unavailable pods, as a number or a percentage, rounded up. Defaults to 1.
        max_unavailable: Option<IntOrString> = "maxUnavailable",
    }

    /// The observed state of a StatefulSet.
    pub struct StatefulSetStatus {
        observed_generation: i64 = "observedGeneration",
        replicas: AlwaysI32 = "replicas",
        ready_replicas: i32 = "readyReplicas",
        current_replicas: i32 = "currentReplicas",
        updated_replicas: i32 = "updatedReplicas",
        current_revision: Str = "currentRevision",
        update_revision: Str = "updateRevision",
        collision_count: Option<i32> = "collisionCount",
        conditions: Vec<Condition> = "conditions",
        available_replicas: AlwaysI32 = "availableReplicas",
    }

    /// A past version of a template; `data` is stored as written.
    pub struct ControllerRevision[Kind::ControllerRevision] {
        metadata: ObjectMeta = "metadata",
        revision: i64 = "revision",
    }
}

impl StatefulSet {
    /// Returns the desired number of pods.
    pub fn replicas(&self) -> i32 {
        self.spec.replicas.unwrap_or(1)
    }

    /// Returns the first ordinal.
    pub fn first_ordinal(&self) -> i32 {
        self.spec.ordinals.as_ref().map_or(0, |ordinals| ordinals.start)
    }

    /// Returns the ordinal in a pod's name, or `None` if the name does not belong to this set.
    pub fn ordinal_of(&self, pod: &Pod) -> Option<i32> {
        self.ordinal_in(&pod.metadata.name)
    }

    fn ordinal_in(&self, pod: &str) -> Option<i32> {
        let rest = pod.strip_prefix(self.metadata.name.as_str())?.strip_prefix('-')?;
        let ordinal: i32 = rest.parse().ok().filter(|ordinal| *ordinal >= 0)?;
        (ordinal.to_string() == rest).then_some(ordinal)
    }

    /// Returns the name of the claim for a template and an ordinal.
    pub fn claim_name(&self, template: &str, ordinal: i32) -> Str {
        format!("{template}-{}-{ordinal}", self.metadata.name).into()
    }

    /// Returns whether the set creates a claim with this name, for any ordinal.
    pub fn has_claim(&self, name: &str) -> bool {
        let of = |template: &PersistentVolumeClaim| {
            name.strip_prefix(template.metadata.name.as_str()).and_then(|rest| self.ordinal_in(rest.strip_prefix('-')?))
        };
        self.spec.volume_claim_templates.iter().any(|template| of(template).is_some())
    }

    /// Returns the volumes for the pod with this ordinal. These are the pod template's volumes, except that the set's
    /// claims replace any with the same name.
    pub fn volumes_of(&self, template: &PodTemplateSpec, ordinal: i32) -> Vec<Shared<Volume>> {
        let mut volumes = template.spec.volumes.clone();
        // Skip templates without a name. Validation reports them.
        for name in self.spec.volume_claim_templates.iter().map(|c| &c.metadata.name).filter(|name| !name.is_empty()) {
            let source = PersistentVolumeClaimVolumeSource {
                claim_name: self.claim_name(name, ordinal),
                ..PersistentVolumeClaimVolumeSource::default()
            };
            let volume =
                Arc::new(Volume { name: name.clone(), persistent_volume_claim: Some(source), ..Volume::default() });
            match volumes.iter_mut().find(|volume| volume.name == *name) {
                Some(same) => *same = volume,
                None => volumes.push(volume),
            }
        }
        volumes
    }

    /// Returns whether the claims are deleted with the set.
    pub fn claims_go_with_set(&self) -> bool {
        self.spec.retention.as_ref().is_some_and(|policy| policy.when_deleted == "Delete")
    }

    /// Returns whether the claims of a pod are deleted when the set is scaled down.
    pub fn claims_go_with_pods(&self) -> bool {
        self.spec.retention.as_ref().is_some_and(|policy| policy.when_scaled == "Delete")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn claims_are_named_per_pod_and_override_volumes() {
        let set: StatefulSet = serde_json::from_value(json!({"metadata": {"name": "db"}, "spec": {
            "volumeClaimTemplates": [{"metadata": {"name": "data"}}, {"metadata": {"name": "log"}}],
            "template": {"spec": {"volumes": [{"name": "tmp", "emptyDir": {}}, {"name": "log", "emptyDir": {}}]}}}}))
        .expect("a set");
        let volumes = set.volumes_of(&set.spec.template, 3);
        let claim = |volume: &Volume| volume.persistent_volume_claim.as_ref().map(|claim| claim.claim_name.to_string());
        let actual: Vec<_> = volumes.iter().map(|volume| (volume.name.as_str(), claim(volume))).collect();
        let named = |name: &str| Some(name.to_owned());
        assert_eq!(actual, [("tmp", None), ("log", named("log-db-3")), ("data", named("data-db-3"))]);
        for (name, expected) in
            [("data-db-0", true), ("log-db-12", true), ("data-db-01", false), ("data-db", false), ("tmp-db-0", false)]
        {
            assert_eq!(set.has_claim(name), expected, "{name}");
        }
    }
}
