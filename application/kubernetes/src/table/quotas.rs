//! Tables of quotas and limit ranges.

use super::{AGE, NAME, Printer, age, column, name};
use serde_json::Value;

pub(super) const RESOURCE_QUOTA: Printer = Printer {
    columns: &[
        NAME,
        column("Request", "Used and maximum amount of each resource, except limits."),
        column("Limit", "Used and maximum sum of container limits."),
        AGE,
    ],
    cells: |quota, now| {
        let (limits, others) = used(quota);
        vec![name(quota), others.into(), limits.into(), age(quota, now)]
    },
};

pub(super) const LIMIT_RANGE: Printer = Printer {
    columns: &[NAME, column("Created At", "Creation time of the object.")],
    cells: |range, _| vec![name(range), range["metadata"]["creationTimestamp"].clone()],
};

/// Returns `limits.cpu: 1/2, limits.memory: 64Mi/1Gi`, and the same for all other resources.
fn used(quota: &Value) -> (String, String) {
    let status = &quota["status"];
    let text = |value: &Value| value.as_str().unwrap_or("0").to_owned();
    let hard = status["hard"].as_object().into_iter().flatten();
    let (limits, others): (Vec<_>, Vec<_>) = hard.partition(|(name, _)| name.starts_with("limits."));
    let join = |list: Vec<(&String, &Value)>| {
        let each =
            list.into_iter().map(|(name, hard)| format!("{name}: {}/{}", text(&status["used"][name]), text(hard)));
        each.collect::<Vec<_>>().join(", ")
    };
    (join(limits), join(others))
}
