//! Table of autoscalers, in `autoscaling/v2`.

use super::fields::{Integer, Named, View};
use super::{AGE, NAME, NONE, Printer, column, count};
use serde::Deserialize;
use serde_json::Value;
use steersman_domain::Str;
use steersman_domain::views::{Verbatim, WithJson, decode};

/// Maximum metrics to show. For the others, only their number is shown.
const MAX_SHOWN: usize = 2;
const UNKNOWN: &str = "<unknown>";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    scale_target_ref: ScaleTarget,
    min_replicas: Integer,
    max_replicas: Integer,
    metrics: Vec<Metric>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ScaleTarget {
    kind: Str,
    name: Str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    current_replicas: Integer,
    current_metrics: Vec<Metric>,
}

/// An entry of `spec.metrics` or `status.currentMetrics`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metric {
    #[serde(rename = "type")]
    kind: Str,
    resource: ResourceSource,
    container_resource: ResourceSource,
    pods: CustomSource,
    object: CustomSource,
    external: CustomSource,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ResourceSource {
    name: Verbatim,
    container: Verbatim,
    target: Amount,
    current: Amount,
}

/// A metric and its object are identified by all of their fields, including selectors, so both are compared as JSON.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct CustomSource {
    metric: WithJson<Named>,
    described_object: Value,
    target: Amount,
    current: Amount,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Amount {
    value: Verbatim,
    average_value: Verbatim,
    average_utilization: Integer,
}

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
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<Spec, Status>>(object);
        vec![
            metadata.name(),
            format!("{}/{}", spec.scale_target_ref.kind, spec.scale_target_ref.name).into(),
            targets(&spec, &status).into(),
            spec.min_replicas.0.map_or_else(|| "<unset>".into(), Value::from),
            spec.max_replicas.or_zero().into(),
            status.current_replicas.or_zero().into(),
            metadata.age(now),
        ]
    },
};

fn targets(spec: &Spec, status: &Status) -> String {
    let metrics = &spec.metrics;
    if metrics.is_empty() {
        return NONE.to_owned();
    }
    let mut list: Vec<String> = metrics.iter().take(MAX_SHOWN).map(|metric| target(metric, status)).collect();
    if metrics.len() > MAX_SHOWN {
        list.push(format!("{} more...", metrics.len() - MAX_SHOWN));
    }
    list.join(", ")
}

fn target(metric: &Metric, status: &Status) -> String {
    let current = status.current_metrics.iter();
    match metric.kind.as_str() {
        "Resource" => resource_target(&metric.resource, current.map(|it| &it.resource)),
        "ContainerResource" => resource_target(&metric.container_resource, current.map(|it| &it.container_resource)),
        "Pods" => custom_target(&metric.pods, current.map(|it| &it.pods)),
        "Object" => custom_target(&metric.object, current.map(|it| &it.object)),
        "External" => custom_target(&metric.external, current.map(|it| &it.external)),
        other => format!("{UNKNOWN} ({other})"),
    }
}

/// Returns a resource metric: `cpu: 12%/80%`, `memory: 12Mi/64Mi`, `web/cpu: <unknown>/80%`.
fn resource_target<'a>(source: &ResourceSource, mut reported: impl Iterator<Item = &'a ResourceSource>) -> String {
    let reported = reported.find(|it| it.name == source.name && it.container == source.container);
    let display = |amount: &Amount| match source.target.average_value.is_absent() {
        true => amount.average_utilization.0.map(|percent| format!("{percent}%")),
        false => amount.average_value.as_str().map(str::to_owned),
    };
    let prefix = match source.container.text() {
        "" => String::new(),
        container => format!("{container}/"),
    };
    format!(
        "{prefix}{}: {}/{}",
        source.name.text(),
        reported.and_then(|it| display(&it.current)).as_deref().unwrap_or(UNKNOWN),
        display(&source.target).as_deref().unwrap_or(UNKNOWN)
    )
}

/// Returns another metric: `requests: 12/10`, `queue: 7/5 (avg)`.
fn custom_target<'a>(source: &CustomSource, mut reported: impl Iterator<Item = &'a CustomSource>) -> String {
    let reported =
        reported.find(|it| it.metric.json == source.metric.json && it.described_object == source.described_object);
    let (target, current, suffix) = match source.target.average_value.is_absent() {
        true => (&source.target.value, reported.map(|it| &it.current.value), ""),
        false => (&source.target.average_value, reported.map(|it| &it.current.average_value), " (avg)"),
    };
    let current = current.and_then(Verbatim::as_str).unwrap_or(UNKNOWN);
    format!("{}: {current}/{}{suffix}", source.metric.fields.name, target.text())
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
        let display = |metrics: Value| targets(&decode(&json!({"metrics": metrics})), &decode(&status));
        assert_eq!(display(json!([cpu, memory])), "cpu: 12%/80%, web/memory: <unknown>/64Mi");
        assert_eq!(display(json!([cpu, cpu, cpu, cpu])), "cpu: 12%/80%, cpu: 12%/80%, 2 more...");
        assert_eq!(display(json!([])), "<none>");
        let queue =
            json!({"type": "External", "external": {"metric": {"name": "queue"}, "target": {"averageValue": "5"}}});
        assert_eq!(display(json!([queue])), "queue: <unknown>/5 (avg)");
        let current =
            json!({"type": "External", "external": {"metric": {"name": "queue"}, "current": {"averageValue": "7"}}});
        let status = json!({"currentMetrics": [current]});
        assert_eq!(targets(&decode(&json!({"metrics": [queue]})), &decode(&status)), "queue: 7/5 (avg)");
    }
}
