//! Tables of the kinds for storage and device drivers.

use super::fields::{Metadata, Named, View, strings};
use super::{AGE, Column, NAME, NONE, Printer, column, count};
use crate::duration::since;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::views::{Verbatim, decode, if_object, if_valid};

const fn flag(name: &'static str, description: &'static str) -> Column {
    Column { kind: "boolean", ..column(name, description) }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct DriverSpec {
    #[serde(deserialize_with = "if_valid")]
    attach_required: Option<bool>,
    pod_info_on_mount: bool,
    storage_capacity: bool,
    token_requests: Vec<TokenRequest>,
    requires_republish: bool,
    volume_lifecycle_modes: Vec<Verbatim>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenRequest {
    audience: Str,
}

pub(super) const CSI_DRIVER: Printer = Printer {
    columns: &[
        NAME,
        flag("AttachRequired", "Whether volumes are attached before they are mounted."),
        flag("PodInfoOnMount", "Whether mounts name their pod."),
        flag("StorageCapacity", "Whether the driver reports its capacity."),
        column("TokenRequests", "Audiences of the tokens for the driver."),
        flag("RequiresRepublish", "Whether volumes are published periodically."),
        column("Modes", "Lifecycles of volumes."),
        AGE,
    ],
    cells: |object, now| {
        let View { metadata, spec, .. } = decode::<View<DriverSpec>>(object);
        let audiences: Vec<&str> = spec.token_requests.iter().map(|request| request.audience.as_str()).collect();
        let modes = strings(&spec.volume_lifecycle_modes);
        vec![
            metadata.name(),
            spec.attach_required.unwrap_or(true).into(),
            spec.pod_info_on_mount.into(),
            spec.storage_capacity.into(),
            if audiences.is_empty() { "<unset>".into() } else { audiences.join(",").into() },
            spec.requires_republish.into(),
            if modes.is_empty() { NONE.into() } else { modes.join(",").into() },
            metadata.age(now),
        ]
    },
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct CsiNodeSpec {
    drivers: Vec<IgnoredAny>,
}

pub(super) const CSI_NODE: Printer = Printer {
    columns: &[NAME, count("Drivers", "Number of drivers on the node."), AGE],
    cells: |object, now| {
        let View { metadata, spec, .. } = decode::<View<CsiNodeSpec>>(object);
        vec![metadata.name(), spec.drivers.len().into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct AttachmentSpec {
    attacher: String,
    source: AttachmentSource,
    node_name: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct AttachmentSource {
    persistent_volume_name: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AttachmentStatus {
    attached: bool,
}

pub(super) const ATTACHMENT: Printer = Printer {
    columns: &[
        NAME,
        column("Attacher", "Driver that attaches the volume."),
        column("PV", "Name of the PersistentVolume."),
        column("Node", "Node to attach it to."),
        flag("Attached", "Whether it is attached."),
        AGE,
    ],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<AttachmentSpec, AttachmentStatus>>(object);
        vec![
            metadata.name(),
            spec.attacher.into(),
            spec.source.persistent_volume_name.into(),
            spec.node_name.into(),
            status.attached.into(),
            metadata.age(now),
        ]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct AttributesClass {
    metadata: Metadata,
    driver_name: String,
}

pub(super) const ATTRIBUTES_CLASS: Printer = Printer {
    columns: &[NAME, column("DriverName", "Driver of the class."), AGE],
    cells: |object, now| {
        let AttributesClass { metadata, driver_name } = decode(object);
        vec![metadata.name(), driver_name.into(), metadata.age(now)]
    },
};

pub(super) const NAME_AND_AGE: Printer = Printer {
    columns: &[NAME, AGE],
    cells: |object, now| {
        let metadata = Metadata::of(object);
        vec![metadata.name(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ClaimStatus {
    #[serde(deserialize_with = "if_object")]
    allocation: Option<IgnoredAny>,
    reserved_for: Vec<IgnoredAny>,
}

pub(super) const RESOURCE_CLAIM: Printer = Printer {
    columns: &[NAME, column("State", "State of the allocation."), AGE],
    cells: |object, now| {
        let View { metadata, status, .. } = decode::<View<IgnoredAny, ClaimStatus>>(object);
        let is_deleted = metadata.deletion_timestamp.is_string();
        let is_allocated = status.allocation.is_some();
        let is_reserved = is_allocated && !status.reserved_for.is_empty();
        let is_pending = !is_deleted && !is_allocated;
        let states =
            [("deleted", is_deleted), ("pending", is_pending), ("allocated", is_allocated), ("reserved", is_reserved)];
        let states: Vec<&str> = states.iter().filter(|state| state.1).map(|state| state.0).collect();
        vec![metadata.name(), states.join(",").into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SliceSpec {
    node_name: String,
    driver: String,
    pool: Named,
}

pub(super) const RESOURCE_SLICE: Printer = Printer {
    columns: &[
        NAME,
        column("Node", "Node with the devices."),
        column("Driver", "Driver of the devices."),
        column("Pool", "Pool of the devices."),
        AGE,
    ],
    cells: |object, now| {
        let View { metadata, spec, .. } = decode::<View<SliceSpec>>(object);
        vec![metadata.name(), spec.node_name.into(), spec.driver.into(), spec.pool.name.into(), metadata.age(now)]
    },
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct TaintRuleSpec {
    taint: Taint,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Taint {
    key: String,
    value: String,
    effect: String,
    time_added: Value,
}

pub(super) const TAINT_RULE: Printer = Printer {
    columns: &[
        NAME,
        column("Key", "Key of the taint."),
        column("Value", "Value of the taint."),
        column("Effect", "Effect on claims that do not tolerate the taint."),
        column("TimeAdded", "Time since the taint got its effect."),
        AGE,
    ],
    cells: |object, now| {
        let View { metadata, spec: TaintRuleSpec { taint }, .. } = decode::<View<TaintRuleSpec>>(object);
        vec![
            metadata.name(),
            taint.key.into(),
            taint.value.into(),
            taint.effect.into(),
            since(&taint.time_added, now).into(),
            metadata.age(now),
        ]
    },
};
