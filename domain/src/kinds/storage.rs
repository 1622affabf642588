//! Persistent volumes, claims and storage classes, with the rules that match volumes to claims.

use crate::entity::entity;
use crate::{
    Condition, DataSource, HostPathVolumeSource, Kind, LabelSelector, LabelSelectorRequirement, Map, NfsVolumeSource,
    NodeSelector, ObjectMeta, ObjectReference, Quantity, Str, Time,
};

/// The finalizer that keeps a claim while a pod uses it.
pub const CLAIM_PROTECTION: &str = "kubernetes.io/pvc-protection";
/// The finalizer that keeps a volume while it is bound to a claim.
pub const VOLUME_PROTECTION: &str = "kubernetes.io/pv-protection";
/// The annotation that marks the default storage class.
pub const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";
/// The provisioner that creates a directory on a node for each claim.
pub const LOCAL_PROVISIONER: &str = "steersman.io/local";
/// The node annotation that holds the directory for provisioned volumes. Nodes without it do not provision volumes.
pub const VOLUMES_DIRECTORY: &str = "steersman.io/volumes-directory";
/// The label that holds a provisioned volume's node name.
pub const VOLUME_NODE: &str = "steersman.io/node";
/// The finalizer that keeps a volume until its node has removed the directory.
pub const DIRECTORY: &str = "steersman.io/directory";
/// The volume annotation that holds the name of its provisioner.
pub const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";

entity! {
    /// Storage for one claim at a time: a directory on one node or on all nodes.
    pub struct PersistentVolume[Kind::PersistentVolume] {
        metadata: ObjectMeta = "metadata",
        spec: PersistentVolumeSpec = "spec",
        status: PersistentVolumeStatus = "status",
    }

    /// Storage and owner of a volume.
    pub struct PersistentVolumeSpec {
        /// The declared size, under the key `storage`.
        capacity: Map<Quantity> = "capacity",
        host_path: Option<HostPathVolumeSource> = "hostPath",
        local: Option<LocalVolumeSource> = "local",
        access_modes: Vec<Str> = "accessModes",
        /// The claim that the volume is bound to. If the reference has no UID, the volume is only reserved for that
        /// claim.
        claim_ref: Option<ObjectReference> = "claimRef",
        /// What happens to the volume after its claim is deleted: `Retain` (the default) or `Delete`.
        reclaim_policy: Str = "persistentVolumeReclaimPolicy",
        storage_class_name: Str = "storageClassName",
        /// `Filesystem` (the default) or `Block`.
        volume_mode: Str = "volumeMode",
        /// The nodes that can access the volume. If unset, all nodes can.
        node_affinity: Option<VolumeNodeAffinity> = "nodeAffinity",
    } preserved {
        mount_options: Vec<Str> = "mountOptions",
        nfs: NfsVolumeSource = "nfs",
    }

    /// A directory on a node.
    pub struct LocalVolumeSource {
        path: Str = "path",
    }

    /// Nodes that can access a volume.
    pub struct VolumeNodeAffinity {
        required: Option<NodeSelector> = "required",
    }

    /// Observed state of a volume.
    pub struct PersistentVolumeStatus {
        /// `Pending`, `Available`, `Bound`, `Released` or `Failed`.
        phase: Str = "phase",
        message: Str = "message",
        reason: Str = "reason",
        last_phase_transition_time: Option<Time> = "lastPhaseTransitionTime",
    }

    /// A request for storage, and the volume bound to it.
    pub struct PersistentVolumeClaim[Kind::PersistentVolumeClaim] {
        metadata: ObjectMeta = "metadata",
        spec: PersistentVolumeClaimSpec = "spec",
        status: PersistentVolumeClaimStatus = "status",
    }

    /// Desired state of a claim.
    pub struct PersistentVolumeClaimSpec {
        access_modes: Vec<Str> = "accessModes",
        selector: Option<LabelSelector> = "selector",
        resources: VolumeResourceRequirements = "resources",
        /// The bound or requested volume.
        volume_name: Str = "volumeName",
        /// The storage class. If unset, the claim gets the default class once there is one. If empty, it only matches
        /// volumes without a class.
        storage_class_name: Option<Str> = "storageClassName",
        /// `Filesystem` (the default) or `Block`.
        volume_mode: Str = "volumeMode",
    } preserved {
        data_source: DataSource = "dataSource",
        data_source_ref: DataSource = "dataSourceRef",
        volume_attributes_class_name: Str = "volumeAttributesClassName",
    }

    /// Requested size of a claim.
    pub struct VolumeResourceRequirements {
        requests: Map<Quantity> = "requests",
    }

    /// Observed state of a claim.
    pub struct PersistentVolumeClaimStatus {
        /// `Pending`, `Bound` or `Lost`.
        phase: Str = "phase",
        access_modes: Vec<Str> = "accessModes",
        capacity: Map<Quantity> = "capacity",
        conditions: Vec<Condition> = "conditions",
    }

    /// A pod volume that refers to a claim in the same namespace.
    pub struct PersistentVolumeClaimVolumeSource {
        claim_name: Str = "claimName",
        read_only: bool = "readOnly",
    }

    /// A pod volume with a claim that is created for it.
    pub struct EphemeralVolumeSource {
        volume_claim_template: Option<PersistentVolumeClaimTemplate> = "volumeClaimTemplate",
    }

    /// Template of a claim.
    pub struct PersistentVolumeClaimTemplate {
        metadata: ObjectMeta = "metadata",
        spec: PersistentVolumeClaimSpec = "spec",
    }

    /// Settings for the volumes of claims with this class.
    pub struct StorageClass[Kind::StorageClass] {
        metadata: ObjectMeta = "metadata",
        /// Name of the component that creates the volumes.
        provisioner: Str = "provisioner",
        /// Reclaim policy of the volumes: `Delete` (the default) or `Retain`.
        reclaim_policy: Str = "reclaimPolicy",
        allow_volume_expansion: Option<bool> = "allowVolumeExpansion",
        /// `Immediate` (the default) or `WaitForFirstConsumer`.
        volume_binding_mode: Str = "volumeBindingMode",
        /// Node labels that restrict where volumes are created. If empty, there is no restriction.
        allowed_topologies: Vec<TopologySelectorTerm> = "allowedTopologies",
    } preserved {
        /// The mount options of the volumes that are created for this class.
        mount_options: Vec<Str> = "mountOptions",
    }

    /// Labels that a node must all have.
    pub struct TopologySelectorTerm {
        match_label_expressions: Vec<LabelSelectorRequirement> = "matchLabelExpressions",
    }
}

/// The only resource that volumes and claims have.
const STORAGE: &str = "storage";

/// Applies the default to a volume mode.
fn mode(written: &str) -> &str {
    if written.is_empty() { "Filesystem" } else { written }
}

impl PersistentVolume {
    /// Returns the declared size in bytes.
    pub fn size(&self) -> i64 {
        self.spec.capacity.get(STORAGE).map_or(0, Quantity::value)
    }

    /// Returns whether the volume is bound to the claim or reserved for it.
    pub fn is_for(&self, claim: &PersistentVolumeClaim) -> bool {
        let of = &claim.metadata;
        self.spec.claim_ref.as_ref().is_some_and(|to| {
            to.name == of.name && to.namespace == of.namespace && (to.uid.0.is_empty() || to.uid == of.uid)
        })
    }

    /// Returns whether the volume is bound to the claim.
    pub fn belongs_to(&self, claim: &PersistentVolumeClaim) -> bool {
        self.is_for(claim) && self.spec.claim_ref.as_ref().is_some_and(|to| to.uid == claim.metadata.uid)
    }

    /// Returns whether a node with this name and these labels can access the volume.
    pub fn is_reachable_from(&self, name: &str, labels: &Map<Str>) -> bool {
        let required = self.spec.node_affinity.as_ref().and_then(|affinity| affinity.required.as_ref());
        required.is_none_or(|required| required.matches(name, labels))
    }

    /// Returns the node that created the directory, or `None` if the volume was not provisioned.
    pub fn made_by(&self) -> Option<&Str> {
        let is_local = self.metadata.annotations.get(PROVISIONED_BY).is_some_and(|by| by == LOCAL_PROVISIONER);
        self.metadata.labels.get(VOLUME_NODE).filter(|_| is_local)
    }

    /// Returns why the volume would not satisfy the claim even if it were free, or `None` if it would.
    ///
    /// The text completes a sentence that starts with "it". As in Kubernetes, a volume that is reserved for the claim
    /// may have a different class.
    pub fn lacks(&self, claim: &PersistentVolumeClaim) -> Option<String> {
        let own = &self.spec;
        let wanted = &claim.spec;
        let missing = wanted.access_modes.iter().find(|mode| !own.access_modes.contains(mode));
        if self.metadata.is_deleting() {
            Some("is being deleted".into())
        } else if own.storage_class_name != claim.class() && !self.is_for(claim) {
            let named = |class: &str| if class.is_empty() { "no class".into() } else { format!("class {class:?}") };
            Some(format!("has {}, not {}", named(&own.storage_class_name), named(claim.class())))
        } else if mode(&own.volume_mode) != mode(&wanted.volume_mode) {
            Some(format!("has the mode {}, not {}", mode(&own.volume_mode), mode(&wanted.volume_mode)))
        } else if let Some(mode) = missing {
            Some(format!("does not offer {mode}"))
        } else if self.size() < claim.size() {
            let text = |list: &Map<Quantity>| list.get(STORAGE).map_or("nothing", Quantity::as_str).to_owned();
            Some(format!("holds {}, not {}", text(&own.capacity), text(&wanted.resources.requests)))
        } else {
            None
        }
    }
}

impl PersistentVolumeClaim {
    /// Returns the requested size in bytes.
    pub fn size(&self) -> i64 {
        self.spec.resources.requests.get(STORAGE).map_or(0, Quantity::value)
    }

    /// Returns the required storage class, or an empty string for none.
    pub fn class(&self) -> &str {
        self.spec.storage_class_name.as_deref().unwrap_or_default()
    }
}

impl StorageClass {
    /// Returns whether this is the default class.
    pub fn is_default(&self) -> bool {
        self.metadata.annotations.get(DEFAULT_CLASS).is_some_and(|value| value == "true")
    }

    /// Returns whether a claim is bound only after a pod that uses it has been scheduled.
    pub fn waits_for_consumer(&self) -> bool {
        self.volume_binding_mode == "WaitForFirstConsumer"
    }

    /// Returns whether volumes may be created on a node with these labels.
    pub fn allows(&self, labels: &Map<Str>) -> bool {
        let has = |r: &LabelSelectorRequirement| labels.get(&r.key).is_some_and(|value| r.values.contains(value));
        self.allowed_topologies.is_empty()
            || self.allowed_topologies.iter().any(|term| term.match_label_expressions.iter().all(has))
    }
}

/// Returns the default storage class. As in Kubernetes, the newest one wins, and ties go to the first by name.
pub fn default_class<'a>(
    classes: impl IntoIterator<Item = &'a std::sync::Arc<StorageClass>>,
) -> Option<&'a std::sync::Arc<StorageClass>> {
    let defaults = classes.into_iter().filter(|class| class.is_default());
    defaults.min_by_key(|class| (std::cmp::Reverse(class.metadata.creation_timestamp), class.metadata.name.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::sync::Arc;

    fn volume(spec: Value) -> PersistentVolume {
        let mut whole =
            json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "5Gi"}, "storageClassName": "fast"});
        whole.as_object_mut().expect("fields").extend(spec.as_object().cloned().unwrap_or_default());
        serde_json::from_value(json!({"metadata": {"name": "v"}, "spec": whole})).expect("a volume")
    }

    fn claim() -> PersistentVolumeClaim {
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "5Gi"}},
            "storageClassName": "fast"});
        serde_json::from_value(json!({"metadata": {"name": "c", "namespace": "d", "uid": "u"}, "spec": spec}))
            .expect("a claim")
    }

    #[test]
    fn mismatch_with_a_claim_is_explained() {
        for (spec, expected) in [
            (json!({}), None),
            (json!({"capacity": {"storage": "6G"}}), None),
            (json!({"capacity": {"storage": "5G"}}), Some("holds 5G, not 5Gi")),
            (json!({"storageClassName": ""}), Some("has no class, not class \"fast\"")),
            (json!({"volumeMode": "Block"}), Some("has the mode Block, not Filesystem")),
            (json!({"accessModes": ["ReadOnlyMany"]}), Some("does not offer ReadWriteOnce")),
        ] {
            assert_eq!(volume(spec.clone()).lacks(&claim()).as_deref(), expected, "{spec}");
        }
    }

    #[test]
    fn a_volume_knows_its_claim() {
        for (claim_ref, is_for, belongs) in [
            (json!(null), false, false),
            (json!({"name": "c", "namespace": "d"}), true, false),
            (json!({"name": "c", "namespace": "d", "uid": "u"}), true, true),
            (json!({"name": "c", "namespace": "d", "uid": "older"}), false, false),
            (json!({"name": "c", "namespace": "e", "uid": "u"}), false, false),
        ] {
            let volume = volume(json!({"claimRef": claim_ref}));
            assert_eq!((volume.is_for(&claim()), volume.belongs_to(&claim())), (is_for, belongs), "{claim_ref}");
        }
    }

    #[test]
    fn the_newest_default_counts() {
        let class = |name: &str, created: i64, default: &str| {
            let mut class = StorageClass::default();
            class.metadata.name = name.into();
            class.metadata.creation_timestamp = Some(Time::from_secs(created));
            class.metadata.annotations.insert(DEFAULT_CLASS, default.into());
            Arc::new(class)
        };
        let all = [class("a", 1, "true"), class("c", 2, "true"), class("b", 2, "true"), class("z", 3, "false")];
        assert_eq!(default_class(&all).map(|class| class.metadata.name.as_str()), Some("b"));
        assert_eq!(default_class(&all[3..]), None);
    }

    #[test]
    fn classes_allow_nodes_by_their_labels() {
        let class: StorageClass = serde_json::from_value(json!({"allowedTopologies": [
            {"matchLabelExpressions": [{"key": "zone", "values": ["a", "b"]}, {"key": "disk", "values": ["ssd"]}]}]}))
        .expect("a class");
        let labels =
            |list: &[(&'static str, &str)]| -> Map<Str> { list.iter().map(|(k, v)| (*k, Str::from(*v))).collect() };
        assert!(class.allows(&labels(&[("zone", "b"), ("disk", "ssd")])));
        assert!(!class.allows(&labels(&[("zone", "b")])));
        assert!(StorageClass::default().allows(&labels(&[])));
    }
}
