//! Tables of daemon sets, stateful sets and their revisions.

use super::fields::{Integer, Metadata, View};
use super::templates::{CONTAINERS, IMAGES, SELECTOR};
use super::workloads::{WorkloadSpec, WorkloadStatus};
use super::{AGE, NAME, NONE, Printer, column, count, labels};
use serde::Deserialize;
use steersman_domain::Str;
use steersman_domain::views::decode;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct DaemonSetStatus {
    desired_number_scheduled: Integer,
    current_number_scheduled: Integer,
    number_ready: Integer,
    updated_number_scheduled: Integer,
    number_available: Integer,
}

pub(super) const DAEMON_SET: Printer = Printer {
    columns: &[
        NAME,
        count("Desired", "Number of nodes that should run a pod."),
        count("Current", "Number of nodes that run a pod."),
        count("Ready", "Number of nodes with a ready pod."),
        count("Up-to-date", "Number of nodes with a pod of the latest template."),
        count("Available", "Number of nodes with an available pod."),
        column("Node Selector", "Labels that select the nodes."),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<WorkloadSpec, DaemonSetStatus>>(object);
        let [names, images] = spec.template.containers();
        vec![
            metadata.name(),
            status.desired_number_scheduled.or_zero().into(),
            status.current_number_scheduled.or_zero().into(),
            status.number_ready.or_zero().into(),
            status.updated_number_scheduled.or_zero().into(),
            status.number_available.or_zero().into(),
            labels(&spec.template.spec.node_selector).into(),
            metadata.age(now),
            names,
            images,
            spec.selector.text().into(),
        ]
    },
};

pub(super) const STATEFUL_SET: Printer = Printer {
    columns: &[NAME, column("Ready", "Number of ready and of desired pods."), AGE, CONTAINERS, IMAGES],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<WorkloadSpec, WorkloadStatus>>(object);
        let [names, images] = spec.template.containers();
        let ready = format!("{}/{}", status.ready_replicas.or_zero(), spec.replicas.or_zero());
        vec![metadata.name(), ready.into(), metadata.age(now), names, images]
    },
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct Revision {
    metadata: RevisionMetadata,
    revision: Integer,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct RevisionMetadata {
    owner_references: Vec<Owner>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Owner {
    api_version: Str,
    kind: Str,
    name: Str,
    controller: bool,
}

pub(super) const CONTROLLER_REVISION: Printer = Printer {
    columns: &[
        NAME,
        column("Controller", "Owner of the revision."),
        count("Revision", "Revision number; higher is newer."),
        AGE,
    ],
    cells: |object, now| {
        let metadata = Metadata::of(object);
        let revision: Revision = decode(object);
        let owner = revision.metadata.owner_references.iter().find(|owner| owner.controller);
        let owner = owner.map_or(NONE.to_owned(), |owner| {
            let group = owner.api_version.split_once('/').map_or(String::new(), |(group, _)| format!(".{group}"));
            format!("{}{group}/{}", owner.kind.as_str().to_lowercase(), owner.name)
        });
        vec![metadata.name(), owner.into(), revision.revision.or_zero().into(), metadata.age(now)]
    },
};
