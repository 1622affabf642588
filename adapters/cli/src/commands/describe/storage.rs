//! Descriptions of volumes, claims and storage classes.

use super::trees::Trees;
use crate::page::{NONE, Page, joined, optional, or_none};
use serde_json::Value;
use std::sync::Arc;
use steersman_domain::views::decode_text;
use steersman_domain::{
    LabelSelectorRequirement, NodeSelectorTerm, ObjectMeta, PersistentVolume, PersistentVolumeClaim, Pod, StorageClass,
    Str,
};
use steersman_projects::typed;

/// The annotation that marks the default storage class.
const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

/// A volume, and the place of its data.
#[derive(Debug)]
pub(super) struct Volume {
    object: Arc<PersistentVolume>,
    source: String,
}

impl Volume {
    pub(super) fn of(json: &Value) -> Self {
        Volume { object: typed::resource(json), source: optional(source(&json["spec"])) }
    }

    /// Formats the nodes that can reach the volume, or returns `None` if all can.
    fn node_affinity(&self) -> Option<String> {
        let terms = &self.object.spec.node_affinity.as_ref()?.required.as_ref()?.node_selector_terms;
        if terms.is_empty() { None } else { Some(joined(terms.iter().map(term), ", or ")) }
    }
}

/// Describes where the data is stored: the type of the source and its main fields. Most types of sources have no
/// struct, so this reads the JSON.
fn source(spec: &Value) -> Option<String> {
    const NON_SOURCE_FIELDS: [&str; 9] = [
        "accessModes",
        "capacity",
        "claimRef",
        "mountOptions",
        "nodeAffinity",
        "persistentVolumeReclaimPolicy",
        "storageClassName",
        "volumeAttributesClassName",
        "volumeMode",
    ];
    let (kind, source) = spec.as_object()?.iter().find(|(name, _)| !NON_SOURCE_FIELDS.contains(&name.as_str()))?;
    Some(match source["path"].as_str() {
        Some(path) => format!("{kind} {path}"),
        None => format!("{kind} {source}"),
    })
}

/// Formats access modes as `kubectl get` does.
fn modes(modes: &[Str]) -> String {
    let short = modes.iter().map(|mode| match mode.as_str() {
        "ReadWriteOnce" => "RWO",
        "ReadOnlyMany" => "ROX",
        "ReadWriteMany" => "RWX",
        "ReadWriteOncePod" => "RWOP",
        other => other,
    });
    joined(short, ",")
}

/// Formats a phase with its details.
fn status(metadata: &ObjectMeta, phase: &str, message: &str) -> String {
    let terminating = if metadata.is_deleting() { "Terminating, " } else { "" };
    let detail = if message.is_empty() { String::new() } else { format!(": {message}") };
    format!("{terminating}{}{detail}", or_none(phase))
}

/// Formats the requirements of a node selector term.
fn term(term: &NodeSelectorTerm) -> String {
    let requirements: Vec<_> = term.match_expressions.iter().chain(&term.match_fields).map(requirement).collect();
    requirements.join(" and ")
}

fn requirement(requirement: &LabelSelectorRequirement) -> String {
    let LabelSelectorRequirement { key, operator, values, .. } = requirement;
    let operator = if operator.is_empty() { "in".to_owned() } else { operator.to_lowercase() };
    let values = if values.is_empty() { String::new() } else { format!(" [{}]", joined(values, ", ")) };
    format!("{key} {operator}{values}")
}

fn mount_options(page: &mut Page, options: &[Str]) {
    if !options.is_empty() {
        page.field("Mount Options", joined(options, ", "));
    }
}

pub(super) fn volume(page: &mut Page, volume: &Volume) {
    let object = &volume.object;
    let spec = &object.spec;
    page.field_or_none("StorageClass", &spec.storage_class_name);
    page.field("Status", status(&object.metadata, &object.status.phase, &object.status.message));
    match &spec.claim_ref {
        Some(claim) => page.field("Claim", format!("{}/{}", or_none(&claim.namespace), or_none(&claim.name))),
        None => page.field("Claim", NONE),
    }
    page.field_or_none("Reclaim Policy", &spec.reclaim_policy);
    page.field("Access Modes", modes(&spec.access_modes));
    page.field_or_none("VolumeMode", &spec.volume_mode);
    page.field("Capacity", optional(spec.capacity.get("storage")));
    page.field("Node Affinity", optional(volume.node_affinity()));
    page.field("Source", &volume.source);
    mount_options(page, spec.mount_options.as_slice());
}

/// Describes a claim. `pods` are those of its namespace; `volume` is the bound one, if it can be
/// read.
pub(super) fn claim(page: &mut Page, claim: &PersistentVolumeClaim, pods: &[Arc<Pod>], volume: Option<&Volume>) {
    let spec = &claim.spec;
    page.field("StorageClass", optional(spec.storage_class_name.as_ref()));
    page.field("Status", status(&claim.metadata, &claim.status.phase, ""));
    page.field_or_none("Volume", &spec.volume_name);
    let capacity = optional(claim.status.capacity.get("storage"));
    let requested = optional(spec.resources.requests.get("storage"));
    page.field(
        "Capacity",
        if capacity == requested { capacity } else { format!("{capacity} ({requested} requested)") },
    );
    let granted_modes = &claim.status.access_modes;
    page.field("Access Modes", modes(if granted_modes.is_empty() { &spec.access_modes } else { granted_modes }));
    page.field_or_none("VolumeMode", &spec.volume_mode);
    if let Some(volume) = volume {
        let nodes = volume.node_affinity().map(|terms| format!(", where {terms}")).unwrap_or_default();
        page.field("Data", format!("{}{nodes}", volume.source));
    }
    let users = pods.iter().filter(|pod| pod.claims().any(|(_, name)| name == claim.metadata.name));
    page.field("Used By", joined(users.map(|pod| &pod.metadata.name), ", "));
}

/// Describes a storage class. `volumes` has all volumes.
pub(super) fn class(page: &mut Page, class: &StorageClass, trees: &Trees, volumes: &[Arc<PersistentVolume>]) {
    let is_default = class.metadata.annotations.get(DEFAULT_CLASS).is_some_and(|value| value == "true");
    page.field("IsDefaultClass", if is_default { "Yes" } else { "No" });
    page.field_or_none("Provisioner", &class.provisioner);
    page.pairs("Parameters", &class.extra.get("parameters").map(decode_text).unwrap_or_default());
    page.field_or_none("Reclaim Policy", &class.reclaim_policy);
    page.field_or_none("Binding Mode", &class.volume_binding_mode);
    page.field("Expansion", if class.allow_volume_expansion == Some(true) { "allowed" } else { "not allowed" });
    mount_options(page, class.mount_options.as_slice());
    page.tree("Allowed Topologies", &trees.allowed_topologies);
    let count = volumes.iter().filter(|volume| volume.spec.storage_class_name == class.metadata.name).count();
    page.field("Volumes", count.to_string());
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn has(page: Page, lines: &[&str]) {
        for line in lines {
            assert!(page.text.lines().any(|found| found == *line), "no {line:?} in\n{}", page.text);
        }
    }

    fn a_volume() -> Value {
        let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["n1"]}]});
        json!({"metadata": {"name": "pv"}, "status": {"phase": "Released", "message": "left over"}, "spec": {
            "accessModes": ["ReadWriteOnce", "ReadOnlyMany"], "capacity": {"storage": "1Gi"}, "local": {"path": "/data/pv"},
            "claimRef": {"namespace": "d", "name": "c"}, "storageClassName": "local", "volumeMode": "Filesystem",
            "persistentVolumeReclaimPolicy": "Retain", "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}})
    }

    #[test]
    fn volumes_show_source_and_claim() {
        let mut page = Page::default();
        volume(&mut page, &Volume::of(&a_volume()));
        has(
            page,
            &[
                "Status:           Released: left over",
                "Claim:            d/c",
                "Reclaim Policy:   Retain",
                "Access Modes:     RWO,ROX",
                "Capacity:         1Gi",
                "Node Affinity:    kubernetes.io/hostname in [n1]",
                "Source:           local /data/pv",
            ],
        );
    }

    #[test]
    fn claims_show_their_pods() {
        let object = json!({"metadata": {"name": "p-v"}, "status": {"phase": "Bound", "capacity": {"storage": "1Gi"}},
            "spec": {"volumeName": "pv", "accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "2Gi"}}}});
        let pod = |name: &str, volume: Value| json!({"metadata": {"name": name}, "spec": {"volumes": [volume]}});
        let pods = [
            pod("p", json!({"name": "v", "ephemeral": {}})),
            pod("q", json!({"name": "w", "persistentVolumeClaim": {"claimName": "p-v"}})),
            pod("r", json!({"name": "v", "emptyDir": {}})),
        ];
        let mut page = Page::default();
        let object: Arc<PersistentVolumeClaim> = typed::resource(&object);
        claim(&mut page, &object, &pods.each_ref().map(typed::resource), Some(&Volume::of(&a_volume())));
        has(
            page,
            &[
                "Volume:           pv",
                "Capacity:         1Gi (2Gi requested)",
                "Access Modes:     RWX",
                "Data:             local /data/pv, where kubernetes.io/hostname in [n1]",
                "Used By:          p, q",
            ],
        );
    }

    #[test]
    fn classes_show_provisioning_settings() {
        let object = json!({"metadata": {"name": "local", "annotations": {DEFAULT_CLASS: "true"}},
            "provisioner": "steersman.io/local", "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": true});
        let mut page = Page::default();
        let volumes = [&a_volume(), &json!({})].map(typed::resource);
        class(&mut page, &typed::resource::<StorageClass>(&object), &Trees::default(), &volumes);
        has(
            page,
            &[
                "IsDefaultClass:   Yes",
                "Provisioner:      steersman.io/local",
                "Parameters:       <none>",
                "Binding Mode:     WaitForFirstConsumer",
                "Expansion:        allowed",
                "Volumes:          1",
            ],
        );
    }
}
