//! Tables of deployments, replica sets, replication controllers, pod templates and scales.

use super::fields::{Integer, Labels, Metadata, View};
use super::templates::{CONTAINERS, IMAGES, SELECTOR, Selector, Template};
use super::{AGE, Column, NAME, Printer, column, count, labels};
use serde::Deserialize;
use steersman_domain::views::decode;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct WorkloadSpec {
    pub(super) replicas: Integer,
    pub(super) selector: Selector,
    pub(super) template: Template,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct WorkloadStatus {
    pub(super) replicas: Integer,
    pub(super) ready_replicas: Integer,
    pub(super) updated_replicas: Integer,
    pub(super) available_replicas: Integer,
}

pub(super) const DEPLOYMENT: Printer = Printer {
    columns: &[
        NAME,
        column("Ready", "Number of ready and of desired pods."),
        count("Up-to-date", "Number of pods with the latest template."),
        count("Available", "Number of available pods."),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<WorkloadSpec, WorkloadStatus>>(object);
        let [names, images] = spec.template.containers();
        vec![
            metadata.name(),
            format!("{}/{}", status.ready_replicas.or_zero(), spec.replicas.or_zero()).into(),
            status.updated_replicas.or_zero().into(),
            status.available_replicas.or_zero().into(),
            metadata.age(now),
            names,
            images,
            spec.selector.text().into(),
        ]
    },
};

pub(super) const REPLICA_SET: Printer = Printer {
    columns: &[
        NAME,
        count("Desired", "Desired number of pods."),
        count("Current", "Current number of pods."),
        count("Ready", "Number of ready pods."),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<WorkloadSpec, WorkloadStatus>>(object);
        let [names, images] = spec.template.containers();
        vec![
            metadata.name(),
            spec.replicas.or_zero().into(),
            status.replicas.or_zero().into(),
            status.ready_replicas.or_zero().into(),
            metadata.age(now),
            names,
            images,
            spec.selector.text().into(),
        ]
    },
};

/// Unlike other workloads, a ReplicationController selects its pods with plain labels.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ReplicationControllerSpec {
    selector: Labels,
}

pub(super) const REPLICATION_CONTROLLER: Printer = Printer {
    columns: REPLICA_SET.columns,
    cells: |object, now| {
        let View { spec, .. } = decode::<View<ReplicationControllerSpec>>(object);
        let mut cells = (REPLICA_SET.cells)(object, now);
        cells.pop();
        cells.push(labels(&spec.selector).into());
        cells
    },
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodTemplate {
    metadata: Metadata,
    template: Template,
}

pub(super) const POD_TEMPLATE: Printer = Printer {
    columns: &[
        NAME,
        Column { priority: 0, ..CONTAINERS },
        Column { priority: 0, ..IMAGES },
        column("Pod Labels", "Labels of the pods."),
    ],
    cells: |object, _| {
        let PodTemplate { metadata, template } = decode(object);
        let [names, images] = template.containers();
        vec![metadata.name(), names, images, labels(&template.metadata.labels).into()]
    },
};

pub(super) const SCALE: Printer = Printer {
    columns: &[
        NAME,
        count("Desired", "Desired number of replicas."),
        count("Available", "Current number of replicas."),
        AGE,
    ],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<WorkloadSpec, WorkloadStatus>>(object);
        vec![metadata.name(), spec.replicas.or_zero().into(), status.replicas.or_zero().into(), metadata.age(now)]
    },
};
