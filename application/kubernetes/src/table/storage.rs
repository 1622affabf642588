//! Tables of volumes, claims and storage classes.

use super::{AGE, Column, NAME, NONE, Printer, age, column, elements, name, text, text_or, wide};
use crate::duration::since;
use serde_json::Value;
use steersman_domain::volume_copies::STANDBY_CONDITION;

const CAPACITY: Column = column("Capacity", "Declared capacity.");
const ACCESS_MODES: Column = column("Access Modes", "Access modes.");
const STORAGE_CLASS: Column = column("StorageClass", "Storage class of the volume.");
const VOLUME_MODE: Column = wide("VolumeMode", "File system or block device.");

pub(super) const VOLUME: Printer = Printer {
    columns: &[
        NAME,
        CAPACITY,
        ACCESS_MODES,
        column("Reclaim Policy", "What happens to the volume when its claim is deleted."),
        column("Status", "Phase of the volume."),
        column("Claim", "Claim that is bound to the volume."),
        STORAGE_CLASS,
        column("Reason", "Reason for the phase."),
        AGE,
        VOLUME_MODE,
    ],
    cells: |volume, now| {
        let spec = &volume["spec"];
        let status = &volume["status"];
        let claim = &spec["claimRef"];
        let claim = if claim.is_object() {
            format!("{}/{}", text(claim, "namespace"), text(claim, "name"))
        } else {
            String::new()
        };
        vec![
            name(volume),
            text(&spec["capacity"], "storage").into(),
            access_modes(spec).into(),
            text(spec, "persistentVolumeReclaimPolicy").into(),
            phase(volume).into(),
            claim.into(),
            text(spec, "storageClassName").into(),
            text(status, "reason").into(),
            age(volume, now),
            text_or(spec, "volumeMode", UNSET).into(),
        ]
    },
};

pub(super) const CLAIM: Printer = Printer {
    columns: &[
        NAME,
        column("Status", "Phase of the claim."),
        column("Volume", "Volume that is bound to the claim."),
        CAPACITY,
        ACCESS_MODES,
        STORAGE_CLASS,
        AGE,
        VOLUME_MODE,
        wide("Standby", "Age of the standby on another node: how much recent data would be lost with the node."),
    ],
    cells: |claim, now| {
        let spec = &claim["spec"];
        let status = &claim["status"];
        // Capacity and access modes are shown only for bound claims.
        let volume = text(spec, "volumeName");
        let bound = if volume.is_empty() { &Value::Null } else { status };
        vec![
            name(claim),
            phase(claim).into(),
            volume.into(),
            text(&bound["capacity"], "storage").into(),
            access_modes(bound).into(),
            text(spec, "storageClassName").into(),
            age(claim, now),
            text_or(spec, "volumeMode", UNSET).into(),
            standby_age(status, now).into(),
        ]
    },
};

fn standby_age(status: &Value, now: i64) -> String {
    match elements(status, "conditions").iter().find(|condition| condition["type"] == STANDBY_CONDITION) {
        None => NONE.to_owned(),
        Some(condition) if condition["lastProbeTime"].is_null() => "<pending>".to_owned(),
        Some(condition) => since(&condition["lastProbeTime"], now),
    }
}

pub(super) const CLASS: Printer = Printer {
    columns: &[
        NAME,
        column("Provisioner", "Provisioner of the volumes."),
        column("ReclaimPolicy", "What happens to volumes when their claims are deleted."),
        column("VolumeBindingMode", "When claims are bound to volumes."),
        column("AllowVolumeExpansion", "Whether claims can be expanded."),
        AGE,
    ],
    cells: |class, now| {
        let is_default = class["metadata"]["annotations"]["storageclass.kubernetes.io/is-default-class"] == "true";
        let name = text(&class["metadata"], "name");
        vec![
            if is_default { format!("{name} (default)").into() } else { name.into() },
            text(class, "provisioner").into(),
            text_or(class, "reclaimPolicy", "Delete").into(),
            text_or(class, "volumeBindingMode", "Immediate").into(),
            class["allowVolumeExpansion"].as_bool().unwrap_or(false).to_string().into(),
            age(class, now),
        ]
    },
};

const UNSET: &str = "<unset>";

fn phase(object: &Value) -> &str {
    let is_deleting = !object["metadata"]["deletionTimestamp"].is_null();
    if is_deleting { "Terminating" } else { text(&object["status"], "phase") }
}

/// Returns the access modes in kubectl's abbreviations, without duplicates.
fn access_modes(value: &Value) -> String {
    let all = elements(value, "accessModes");
    let short =
        [("ReadWriteOnce", "RWO"), ("ReadOnlyMany", "ROX"), ("ReadWriteMany", "RWX"), ("ReadWriteOncePod", "RWOP")];
    let present = short.iter().filter(|(mode, _)| all.iter().any(|m| m == mode));
    present.map(|(_, short)| *short).collect::<Vec<_>>().join(",")
}
