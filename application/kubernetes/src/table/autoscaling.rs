//! Table of autoscalers, in `autoscaling/v2`.

use super::{AGE, NAME, Printer, age, column, count, elements, name, number, text};
use serde_json::Value;

/// Maximum metrics to show. For the others, only their number is shown.
const MAX_SHOWN: usize = 2;

pub(super) const AUTOSCALER: Printer = Printer {
    columns: &[
        NAME,
        column("Reference", "Workload that is scaled."),
        column("Targets", "Current and target value of each metric."),
        count("MinPods", "Minimum number of replicas."),
        count("MaxPods", "Maximum number of replicas."),
        count("Replicas", "Current number of replicas."),
        AGE,
    ],
    cells: |autoscaler, now| {
        let spec = &autoscaler["spec"];
        let status = &autoscaler["status"];
        let target = &spec["scaleTargetRef"];
        let min = spec["minReplicas"].as_i64().map_or_else(|| "<unset>".into(), Value::from);
        vec![
            name(autoscaler),
            format!("{}/{}", text(target, "kind"), text(target, "name")).into(),
            targets(spec, status).into(),
            min,
            number(spec, "maxReplicas").into(),
            number(status, "currentReplicas").into(),
            age(autoscaler, now),
        ]
    },
};

fn targets(spec: &Value, status: &Value) -> String {
    let metrics = elements(spec, "metrics");
    if metrics.is_empty() {
        return "<none>".to_owned();
    }
    let mut list: Vec<String> = metrics.iter().take(MAX_SHOWN).map(|metric| target(metric, status)).collect();
    if metrics.len() > MAX_SHOWN {
        list.push(format!("{} more...", metrics.len() - MAX_SHOWN));
    }
    list.join(", ")
}

/// Returns a resource metric: `cpu: 12%/80%`, `memory: 12Mi/64Mi`, `web/cpu: <unknown>/80%`.
fn target(metric: &Value, status: &Value) -> String {
    let kind = text(metric, "type");
    let field = match kind {
        "Resource" => "resource",
        "ContainerResource" => "containerResource",
        "Pods" => return custom_target(metric, status, "pods"),
        "Object" => return custom_target(metric, status, "object"),
        "External" => return custom_target(metric, status, "external"),
        other => return format!("<unknown> ({other})"),
    };
    let source = &metric[field];
    let same = |current: &&Value| {
        let current = &current[field];
        current["name"] == source["name"] && current["container"] == source["container"]
    };
    let current = elements(status, "currentMetrics").iter().find(same).map(|current| &current[field]["current"]);
    let by_value = !source["target"]["averageValue"].is_null();
    let display = |value: &Value| match by_value {
        true => value["averageValue"].as_str().map(str::to_owned),
        false => value["averageUtilization"].as_i64().map(|percent| format!("{percent}%")),
    };
    let unknown = || "<unknown>".to_owned();
    let prefix = match text(source, "container") {
        "" => String::new(),
        container => format!("{container}/"),
    };
    format!(
        "{prefix}{}: {}/{}",
        text(source, "name"),
        current.and_then(display).unwrap_or_else(unknown),
        display(&source["target"]).unwrap_or_else(unknown)
    )
}

/// Returns another metric: `requests: 12/10`, `queue: 7/5 (avg)`.
fn custom_target(metric: &Value, status: &Value, field: &str) -> String {
    let source = &metric[field];
    let same = |current: &&Value| {
        let current = &current[field];
        current["metric"] == source["metric"] && current["describedObject"] == source["describedObject"]
    };
    let current = elements(status, "currentMetrics").iter().find(same).map(|current| &current[field]["current"]);
    let (value, average) = match source["target"]["averageValue"].is_null() {
        true => ("value", ""),
        false => ("averageValue", " (avg)"),
    };
    let current = current.and_then(|current| current[value].as_str()).unwrap_or("<unknown>");
    format!("{}: {current}/{}{average}", text(&source["metric"], "name"), text(&source["target"], value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn metrics_are_shown_beside_their_targets() {
        let cpu = json!({"type": "Resource", "resource": {"name": "cpu", "target": {"averageUtilization": 80}}});
        let memory = json!({"type": "ContainerResource",
            "containerResource": {"name": "memory", "container": "web", "target": {"averageValue": "64Mi"}}});
        let status = json!({"currentMetrics": [{"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": 12}}}]});
        let display = |metrics: Value| targets(&json!({"metrics": metrics}), &status);
        assert_eq!(display(json!([cpu, memory])), "cpu: 12%/80%, web/memory: <unknown>/64Mi");
        assert_eq!(display(json!([cpu, cpu, cpu, cpu])), "cpu: 12%/80%, cpu: 12%/80%, 2 more...");
        assert_eq!(display(json!([])), "<none>");
        let queue =
            json!({"type": "External", "external": {"metric": {"name": "queue"}, "target": {"averageValue": "5"}}});
        assert_eq!(display(json!([queue])), "queue: <unknown>/5 (avg)");
        let current =
            json!({"type": "External", "external": {"metric": {"name": "queue"}, "current": {"averageValue": "7"}}});
        let status = json!({"currentMetrics": [current]});
        assert_eq!(targets(&json!({"metrics": [queue]}), &status), "queue: 7/5 (avg)");
    }
}
