//! Tables of the kinds for storage and device drivers.

use super::{AGE, Column, NAME, NONE, Printer, age, column, count, elements, joined, name, text};
use crate::duration::since;
use serde_json::Value;

const fn flag(name: &'static str, description: &'static str) -> Column {
    Column { kind: "boolean", ..column(name, description) }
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
    cells: |driver, now| {
        let spec = &driver["spec"];
        let requests = elements(spec, "tokenRequests");
        let modes: Vec<&str> = elements(spec, "volumeLifecycleModes").iter().filter_map(Value::as_str).collect();
        vec![
            name(driver),
            (spec["attachRequired"] != false).into(),
            (spec["podInfoOnMount"] == true).into(),
            (spec["storageCapacity"] == true).into(),
            if requests.is_empty() { "<unset>".into() } else { joined(requests, "audience").into() },
            (spec["requiresRepublish"] == true).into(),
            if modes.is_empty() { NONE.into() } else { modes.join(",").into() },
            age(driver, now),
        ]
    },
};

pub(super) const CSI_NODE: Printer = Printer {
    columns: &[NAME, count("Drivers", "Number of drivers on the node."), AGE],
    cells: |node, now| vec![name(node), elements(&node["spec"], "drivers").len().into(), age(node, now)],
};

pub(super) const ATTACHMENT: Printer = Printer {
    columns: &[
        NAME,
        column("Attacher", "Driver that attaches the volume."),
        column("PV", "Name of the PersistentVolume."),
        column("Node", "Node to attach it to."),
        flag("Attached", "Whether it is attached."),
        AGE,
    ],
    cells: |attachment, now| {
        let spec = &attachment["spec"];
        vec![
            name(attachment),
            text(spec, "attacher").into(),
            text(&spec["source"], "persistentVolumeName").into(),
            text(spec, "nodeName").into(),
            (attachment["status"]["attached"] == true).into(),
            age(attachment, now),
        ]
    },
};

pub(super) const ATTRIBUTES_CLASS: Printer = Printer {
    columns: &[NAME, column("DriverName", "Driver of the class."), AGE],
    cells: |class, now| vec![name(class), text(class, "driverName").into(), age(class, now)],
};

pub(super) const NAME_AND_AGE: Printer =
    Printer { columns: &[NAME, AGE], cells: |object, now| vec![name(object), age(object, now)] };

pub(super) const RESOURCE_CLAIM: Printer = Printer {
    columns: &[NAME, column("State", "State of the allocation."), AGE],
    cells: |claim, now| {
        let is_deleted = claim["metadata"]["deletionTimestamp"].is_string();
        let is_allocated = claim["status"]["allocation"].is_object();
        let is_reserved = is_allocated && !elements(&claim["status"], "reservedFor").is_empty();
        let is_pending = !is_deleted && !is_allocated;
        let states =
            [("deleted", is_deleted), ("pending", is_pending), ("allocated", is_allocated), ("reserved", is_reserved)];
        let states: Vec<&str> = states.iter().filter(|state| state.1).map(|state| state.0).collect();
        vec![name(claim), states.join(",").into(), age(claim, now)]
    },
};

pub(super) const RESOURCE_SLICE: Printer = Printer {
    columns: &[
        NAME,
        column("Node", "Node with the devices."),
        column("Driver", "Driver of the devices."),
        column("Pool", "Pool of the devices."),
        AGE,
    ],
    cells: |slice, now| {
        let spec = &slice["spec"];
        let node = text(spec, "nodeName");
        let driver = text(spec, "driver");
        let pool = text(&spec["pool"], "name");
        vec![name(slice), node.into(), driver.into(), pool.into(), age(slice, now)]
    },
};

pub(super) const TAINT_RULE: Printer = Printer {
    columns: &[
        NAME,
        column("Key", "Key of the taint."),
        column("Value", "Value of the taint."),
        column("Effect", "Effect on claims that do not tolerate the taint."),
        column("TimeAdded", "Time since the taint got its effect."),
        AGE,
    ],
    cells: |rule, now| {
        let taint = &rule["spec"]["taint"];
        vec![
            name(rule),
            text(taint, "key").into(),
            text(taint, "value").into(),
            text(taint, "effect").into(),
            since(&taint["timeAdded"], now).into(),
            age(rule, now),
        ]
    },
};
