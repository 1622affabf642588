//! Tables of volumes, claims and storage classes.

use super::fields::{Metadata, Named, View};
use super::{AGE, Column, NAME, NONE, Printer, column, or, wide};
use crate::duration::since;
use serde::Deserialize;
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::views::{decode, if_object};
use steersman_domain::volume_copies::STANDBY_CONDITION;

const CAPACITY: Column = column("Capacity", "Declared capacity.");
const ACCESS_MODES: Column = column("Access Modes", "Access modes.");
const STORAGE_CLASS: Column = column("StorageClass", "Storage class of the volume.");
const VOLUME_MODE: Column = wide("VolumeMode", "File system or block device.");
const UNSET: &str = "<unset>";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct VolumeSpec {
    capacity: Capacity,
    access_modes: Vec<Str>,
    persistent_volume_reclaim_policy: String,
    #[serde(deserialize_with = "if_object")]
    claim_ref: Option<Named>,
    storage_class_name: String,
    volume_mode: Str,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Capacity {
    storage: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct VolumeStatus {
    phase: Str,
    reason: String,
}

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
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<VolumeSpec, VolumeStatus>>(object);
        let claim = spec.claim_ref.map(|Named { namespace, name }| format!("{namespace}/{name}"));
        vec![
            metadata.name(),
            spec.capacity.storage.into(),
            access_modes(&spec.access_modes).into(),
            spec.persistent_volume_reclaim_policy.into(),
            phase(&metadata, &status.phase).into(),
            claim.unwrap_or_default().into(),
            spec.storage_class_name.into(),
            status.reason.into(),
            metadata.age(now),
            or(&spec.volume_mode, UNSET).into(),
        ]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ClaimSpec {
    volume_name: String,
    storage_class_name: String,
    volume_mode: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ClaimStatus {
    phase: Str,
    capacity: Capacity,
    access_modes: Vec<Str>,
    conditions: Vec<ClaimCondition>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ClaimCondition {
    #[serde(rename = "type")]
    kind: Str,
    last_probe_time: Option<Value>,
}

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
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<ClaimSpec, ClaimStatus>>(object);
        // Capacity and access modes are shown only for bound claims.
        let bound = if spec.volume_name.is_empty() { &ClaimStatus::default() } else { &status };
        vec![
            metadata.name(),
            phase(&metadata, &status.phase).into(),
            spec.volume_name.into(),
            bound.capacity.storage.as_str().into(),
            access_modes(&bound.access_modes).into(),
            spec.storage_class_name.into(),
            metadata.age(now),
            or(&spec.volume_mode, UNSET).into(),
            standby_age(&status, now).into(),
        ]
    },
};

fn standby_age(status: &ClaimStatus, now: i64) -> String {
    let Some(standby) = status.conditions.iter().find(|it| it.kind == STANDBY_CONDITION) else {
        return NONE.to_owned();
    };
    standby.last_probe_time.as_ref().map_or_else(|| "<pending>".to_owned(), |time| since(time, now))
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Class {
    metadata: ClassMetadata,
    provisioner: String,
    reclaim_policy: Str,
    volume_binding_mode: Str,
    allow_volume_expansion: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ClassMetadata {
    annotations: ClassAnnotations,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ClassAnnotations {
    #[serde(rename = "storageclass.kubernetes.io/is-default-class")]
    is_default: Str,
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
    cells: |object, now| {
        let metadata = Metadata::of(object);
        let class: Class = decode(object);
        let is_default = class.metadata.annotations.is_default == "true";
        vec![
            if is_default { format!("{} (default)", metadata.name).into() } else { metadata.name() },
            class.provisioner.into(),
            or(&class.reclaim_policy, "Delete").into(),
            or(&class.volume_binding_mode, "Immediate").into(),
            class.allow_volume_expansion.to_string().into(),
            metadata.age(now),
        ]
    },
};

fn phase<'a>(metadata: &Metadata, phase: &'a str) -> &'a str {
    if metadata.is_deleting() { "Terminating" } else { phase }
}

/// Returns the access modes in kubectl's abbreviations, without duplicates.
fn access_modes(all: &[Str]) -> String {
    let short =
        [("ReadWriteOnce", "RWO"), ("ReadOnlyMany", "ROX"), ("ReadWriteMany", "RWX"), ("ReadWriteOncePod", "RWOP")];
    let present = short.iter().filter(|(mode, _)| all.iter().any(|it| it.as_str() == *mode));
    present.map(|(_, short)| *short).collect::<Vec<_>>().join(",")
}
