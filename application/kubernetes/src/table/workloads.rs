//! Tables of deployments, replica sets, replication controllers, pod templates and scales.

use super::services::containers;
use super::{AGE, Column, NAME, NONE, Printer, age, column, count, elements, labels, name, number, text, wide};
use serde_json::Value;

pub(super) const CONTAINERS: Column = wide("Containers", "Names of the containers.");
pub(super) const IMAGES: Column = wide("Images", "Images of the containers.");
pub(super) const SELECTOR: Column = wide("Selector", "Labels that select the pods.");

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
    cells: |deployment, now| {
        let spec = &deployment["spec"];
        let status = &deployment["status"];
        let [names, images] = containers(&spec["template"]);
        vec![
            name(deployment),
            format!("{}/{}", number(status, "readyReplicas"), number(spec, "replicas")).into(),
            number(status, "updatedReplicas").into(),
            number(status, "availableReplicas").into(),
            age(deployment, now),
            names,
            images,
            selector(&spec["selector"]).into(),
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
    cells: |set, now| {
        let spec = &set["spec"];
        let status = &set["status"];
        let [names, images] = containers(&spec["template"]);
        vec![
            name(set),
            number(spec, "replicas").into(),
            number(status, "replicas").into(),
            number(status, "readyReplicas").into(),
            age(set, now),
            names,
            images,
            selector(&spec["selector"]).into(),
        ]
    },
};

pub(super) const REPLICATION_CONTROLLER: Printer = Printer {
    columns: REPLICA_SET.columns,
    cells: |controller, now| {
        let mut cells = (REPLICA_SET.cells)(controller, now);
        cells.pop();
        cells.push(labels(&controller["spec"]["selector"]).into());
        cells
    },
};

pub(super) const POD_TEMPLATE: Printer = Printer {
    columns: &[
        NAME,
        Column { priority: 0, ..CONTAINERS },
        Column { priority: 0, ..IMAGES },
        column("Pod Labels", "Labels of the pods."),
    ],
    cells: |object, _| {
        let [names, images] = containers(&object["template"]);
        vec![name(object), names, images, labels(&object["template"]["metadata"]["labels"]).into()]
    },
};

pub(super) const SCALE: Printer = Printer {
    columns: &[
        NAME,
        count("Desired", "Desired number of replicas."),
        count("Available", "Current number of replicas."),
        AGE,
    ],
    cells: |scale, now| {
        let desired = number(&scale["spec"], "replicas");
        let current = number(&scale["status"], "replicas");
        vec![name(scale), desired.into(), current.into(), age(scale, now)]
    },
};

/// Returns a label selector in kubectl's format: `a=1,b in (x,y),!c`, ordered by key.
pub(super) fn selector(selector: &Value) -> String {
    let equal = selector["matchLabels"].as_object().into_iter().flatten();
    let mut parts: Vec<(&str, String)> =
        equal.map(|(k, v)| (k.as_str(), format!("{k}={}", v.as_str().unwrap_or_default()))).collect();
    for expression in elements(selector, "matchExpressions") {
        let key = text(expression, "key");
        let mut values: Vec<&str> = elements(expression, "values").iter().filter_map(Value::as_str).collect();
        values.sort_unstable();
        let values = values.join(",");
        let part = match text(expression, "operator") {
            "In" => format!("{key} in ({values})"),
            "NotIn" => format!("{key} notin ({values})"),
            "DoesNotExist" => format!("!{key}"),
            _ => key.to_owned(),
        };
        parts.push((key, part));
    }
    parts.sort_by_key(|(key, _)| *key);
    let parts: Vec<String> = parts.into_iter().map(|(_, part)| part).collect();
    if parts.is_empty() { NONE.to_owned() } else { parts.join(",") }
}
