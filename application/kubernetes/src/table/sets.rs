//! Tables of daemon sets, stateful sets and their revisions.

use super::services::containers;
use super::workloads::{CONTAINERS, IMAGES, SELECTOR, selector};
use super::{AGE, NAME, NONE, Printer, age, column, count, elements, labels, name, number, text};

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
    cells: |set, now| {
        let spec = &set["spec"];
        let status = &set["status"];
        let [names, images] = containers(&spec["template"]);
        vec![
            name(set),
            number(status, "desiredNumberScheduled").into(),
            number(status, "currentNumberScheduled").into(),
            number(status, "numberReady").into(),
            number(status, "updatedNumberScheduled").into(),
            number(status, "numberAvailable").into(),
            labels(&spec["template"]["spec"]["nodeSelector"]).into(),
            age(set, now),
            names,
            images,
            selector(&spec["selector"]).into(),
        ]
    },
};

pub(super) const STATEFUL_SET: Printer = Printer {
    columns: &[NAME, column("Ready", "Number of ready and of desired pods."), AGE, CONTAINERS, IMAGES],
    cells: |set, now| {
        let spec = &set["spec"];
        let status = &set["status"];
        let [names, images] = containers(&spec["template"]);
        let ready = format!("{}/{}", number(status, "readyReplicas"), number(spec, "replicas"));
        vec![name(set), ready.into(), age(set, now), names, images]
    },
};

pub(super) const CONTROLLER_REVISION: Printer = Printer {
    columns: &[
        NAME,
        column("Controller", "Owner of the revision."),
        count("Revision", "Revision number; higher is newer."),
        AGE,
    ],
    cells: |revision, now| {
        let owners = elements(&revision["metadata"], "ownerReferences");
        let owner = owners.iter().find(|owner| owner["controller"] == true).map_or(NONE.to_owned(), |owner| {
            let kind = text(owner, "kind").to_lowercase();
            let group =
                text(owner, "apiVersion").split_once('/').map_or(String::new(), |(group, _)| format!(".{group}"));
            format!("{kind}{group}/{}", text(owner, "name"))
        });
        vec![name(revision), owner.into(), number(revision, "revision").into(), age(revision, now)]
    },
};
