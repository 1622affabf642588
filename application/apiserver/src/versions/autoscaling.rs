//! Conversion of HorizontalPodAutoscalers between `autoscaling/v2`, the stored version, and `v1`.
//! Version 1 has a field only for the CPU target. The rest is kept in annotations, under the names
//! that Kubernetes uses, so no information is lost.

use serde_json::{Map, Value, json};

/// Annotation, and the field of `spec` or `status` that it holds as JSON.
const ANNOTATED_FIELDS: [(&str, &str, &str); 4] = [
    ("autoscaling.alpha.kubernetes.io/metrics", "spec", "metrics"),
    ("autoscaling.alpha.kubernetes.io/behavior", "spec", "behavior"),
    ("autoscaling.alpha.kubernetes.io/current-metrics", "status", "currentMetrics"),
    ("autoscaling.alpha.kubernetes.io/conditions", "status", "conditions"),
];

/// Returns the CPU utilization of a pod metric, for which version 1 has a field.
fn cpu_percent<'a>(metric: &'a Value, value_of: &str) -> Option<&'a Value> {
    let resource = &metric["resource"];
    (metric["type"] == "Resource" && resource["name"] == "cpu")
        .then(|| &resource[value_of]["averageUtilization"])
        .filter(|v| v.is_i64())
}

/// Returns whether a value holds more than the percentage that version 1 has a field for.
fn has_extra_fields(value: &Value) -> bool {
    value.as_object().is_some_and(|value| value.keys().any(|key| key != "type" && key != "averageUtilization"))
}

/// Converts a stored autoscaler to `autoscaling/v1`.
pub(crate) fn to_v1(mut value: Value) -> Value {
    for (part, list, target, field) in [
        ("spec", "metrics", "target", "targetCPUUtilizationPercentage"),
        ("status", "currentMetrics", "current", "currentCPUUtilizationPercentage"),
    ] {
        let Some(part) = value[part].as_object_mut() else { continue };
        let Some(Value::Array(metrics)) = part.get_mut(list) else { continue };
        if let Some(at) = metrics.iter().position(|metric| cpu_percent(metric, target).is_some()) {
            let percent = cpu_percent(&metrics[at], target).cloned().unwrap_or_default();
            if metrics.len() == 1 && !has_extra_fields(&metrics[at]["resource"][target]) {
                part.remove(list);
            }
            part.insert(field.to_owned(), percent);
        }
    }
    for (annotation, part, field) in ANNOTATED_FIELDS {
        let taken = value[part].as_object_mut().and_then(|part| part.remove(field));
        if let Some(taken) = taken.filter(|taken| !taken.is_null()) {
            value["metadata"]["annotations"][annotation] = json!(taken.to_string());
        }
    }
    value["apiVersion"] = json!("autoscaling/v1");
    value
}

/// Converts an `autoscaling/v1` autoscaler to the stored version. Annotations that are not valid
/// JSON are kept.
pub(crate) fn to_v2(mut value: Value) -> Value {
    for (annotation, part, field) in ANNOTATED_FIELDS {
        let text = value["metadata"]["annotations"][annotation].as_str();
        let Some(mut content) = text.and_then(|text| serde_json::from_str::<Value>(text).ok()) else { continue };
        match field {
            "metrics" => upgrade_metrics(&mut content, "target"),
            "currentMetrics" => upgrade_metrics(&mut content, "current"),
            "behavior" => lower_initials(&mut content),
            _ => {}
        }
        value[part][field] = content;
        if let Some(annotations) = value["metadata"]["annotations"].as_object_mut() {
            annotations.remove(annotation);
            if annotations.is_empty()
                && let Some(metadata) = value["metadata"].as_object_mut()
            {
                metadata.remove("annotations");
            }
        }
    }
    for (part, list, target, field) in [
        ("spec", "metrics", "target", "targetCPUUtilizationPercentage"),
        ("status", "currentMetrics", "current", "currentCPUUtilizationPercentage"),
    ] {
        let Some(map) = value[part].as_object_mut() else { continue };
        let Some(percent) = map.remove(field).filter(|percent| !percent.is_null()) else { continue };
        set_percent(map, list, target, percent);
    }
    remove_nulls(&mut value);
    value["apiVersion"] = json!("autoscaling/v2");
    value
}

/// Converts metrics with the flat fields of version 1, which Kubernetes writes into the annotations.
/// `part` is `target` or `current`.
fn upgrade_metrics(metrics: &mut Value, part: &str) {
    let metrics = metrics.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut);
    for source in metrics.flat_map(|metric| metric.values_mut()).filter_map(Value::as_object_mut) {
        if let Some(name) = source.remove("metricName") {
            let selector = source.remove("selector").or_else(|| source.remove("metricSelector"));
            let metric = [("name".to_owned(), name)].into_iter().chain(selector.map(|s| ("selector".to_owned(), s)));
            source.insert("metric".into(), Value::Object(metric.collect()));
            if let Some(object) = source.remove("target") {
                source.insert("describedObject".into(), object);
            }
        }
        let mut amounts = Map::new();
        // The last field that is set decides the type.
        for (old, new, kind) in [
            (format!("{part}Value"), "value", "Value"),
            (format!("{part}AverageValue"), "averageValue", "AverageValue"),
            ("averageValue".to_owned(), "averageValue", "AverageValue"),
            (format!("{part}AverageUtilization"), "averageUtilization", "Utilization"),
        ] {
            let Some(amount) = source.remove(&old) else { continue };
            if part == "target" {
                amounts = Map::from_iter([("type".to_owned(), kind.into())]);
            }
            amounts.insert(new.into(), amount);
        }
        if !amounts.is_empty() {
            source.insert(part.into(), amounts.into());
        }
    }
}

/// Converts the keys of a behavior, which Kubernetes writes with capitals, and drops its nulls.
fn lower_initials(value: &mut Value) {
    match value {
        Value::Array(list) => list.iter_mut().for_each(lower_initials),
        Value::Object(map) => {
            for (mut key, mut member) in std::mem::take(map).into_iter().filter(|(_, member)| !member.is_null()) {
                key.get_mut(..1).into_iter().for_each(str::make_ascii_lowercase);
                lower_initials(&mut member);
                map.insert(key, member);
            }
        }
        _ => {}
    }
}

/// Sets the percentage of the CPU metric, and adds the metric if it is missing.
fn set_percent(part: &mut Map<String, Value>, list: &str, target: &str, percent: Value) {
    let metrics = part.entry(list).or_insert_with(|| json!([]));
    let Some(metrics) = metrics.as_array_mut() else { return };
    if let Some(existing) = metrics.iter_mut().find(|metric| cpu_percent(metric, target).is_some()) {
        existing["resource"][target]["averageUtilization"] = percent;
        return;
    }
    let mut value = json!({"averageUtilization": percent});
    if target == "target" {
        value["type"] = json!("Utilization");
    }
    metrics.insert(0, json!({"type": "Resource", "resource": {"name": "cpu", target: value}}));
}

/// Removes the nulls that indexing missing fields leaves behind.
fn remove_nulls(value: &mut Value) {
    if let Some(map) = value.as_object_mut() {
        map.retain(|_, v| !v.is_null());
        if let Some(metadata) = map.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.retain(|key, v| key != "annotations" || !v.is_null());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cpu(percent: i32) -> Value {
        json!({"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": percent}}})
    }

    fn v2(spec: Value) -> Value {
        let mut whole = json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "a"},
            "spec": {"maxReplicas": 5, "scaleTargetRef": {"kind": "Deployment", "name": "web"}}});
        for (key, value) in spec.as_object().into_iter().flatten() {
            whole["spec"][key] = value.clone();
        }
        whole
    }

    #[test]
    fn round_trip_through_v1_is_lossless() {
        let memory = json!({"type": "Resource", "resource": {"name": "memory", "target": {"type": "AverageValue", "averageValue": "64Mi"}}});
        for spec in [
            json!({"metrics": [cpu(50)]}),
            json!({"metrics": [memory.clone(), cpu(50)]}),
            json!({"metrics": [memory], "behavior": {"scaleDown": {"selectPolicy": "Disabled"}}}),
            json!({}),
        ] {
            let whole = v2(spec);
            let old = to_v1(whole.clone());
            assert_eq!(old["apiVersion"], "autoscaling/v1");
            assert!(old["spec"].get("metrics").is_none() && old["spec"].get("behavior").is_none(), "{old}");
            assert_eq!(to_v2(old), whole);
        }
        let mut whole = v2(json!({"metrics": [cpu(50)]}));
        let current = json!({"averageUtilization": 40, "averageValue": "200m"});
        whole["status"] = json!({"desiredReplicas": 2, "conditions": [{"type": "AbleToScale", "status": "True"}],
            "currentMetrics": [{"type": "Resource", "resource": {"name": "cpu", "current": current}}]});
        let old = to_v1(whole.clone());
        assert_eq!(old["status"]["currentCPUUtilizationPercentage"], 40);
        assert!(old["metadata"]["annotations"].to_string().contains("200m"), "{old}");
        assert_eq!(to_v2(old), whole);
    }

    #[test]
    fn annotations_of_kubernetes_are_read() {
        let web = json!({"kind": "Service", "name": "web"});
        let metrics = json!([{"type": "Resource", "resource": {"name": "cpu", "targetAverageUtilization": 50}},
            {"type": "Object", "object": {"target": web, "metricName": "hits", "targetValue": "0", "averageValue": "9"}}]);
        let behavior = json!({"ScaleUp": {"Policies": [{"Type": "Pods"}], "Tolerance": null}});
        let annotations =
            json!({ANNOTATED_FIELDS[0].0: metrics.to_string(), ANNOTATED_FIELDS[1].0: behavior.to_string()});
        let object = json!({"describedObject": web, "metric": {"name": "hits"}, "target": {"type": "AverageValue", "averageValue": "9"}});
        assert_eq!(
            to_v2(json!({"metadata": {"annotations": annotations}}))["spec"],
            json!({"metrics": [cpu(50), {"type": "Object", "object": object}], "behavior": {"scaleUp": {"policies": [{"type": "Pods"}]}}})
        );
    }

    #[test]
    fn v1_fields_take_precedence() {
        let old = json!({"apiVersion": "autoscaling/v1", "metadata": {"name": "a"}, "spec": {"maxReplicas": 5,
            "targetCPUUtilizationPercentage": 70, "scaleTargetRef": {"kind": "Deployment", "name": "web"}}});
        assert_eq!(to_v2(old.clone())["spec"]["metrics"], json!([cpu(70)]));
        let mut carried = to_v1(v2(json!({"metrics": [cpu(50), {"type": "External"}]})));
        assert_eq!(carried["spec"]["targetCPUUtilizationPercentage"], 50);
        carried["spec"]["targetCPUUtilizationPercentage"] = json!(60);
        assert_eq!(to_v2(carried)["spec"]["metrics"], json!([cpu(60), {"type": "External"}]));
        let mut bad = old;
        bad["metadata"]["annotations"] = json!({"autoscaling.alpha.kubernetes.io/metrics": "no JSON"});
        assert_eq!(to_v2(bad)["metadata"]["annotations"]["autoscaling.alpha.kubernetes.io/metrics"], "no JSON");
    }
}
