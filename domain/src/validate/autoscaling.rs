//! Validation of autoscalers.

use super::path::{Errors, Path};
use crate::selector::Selector;
use crate::{HorizontalPodAutoscaler, MetricIdentifier, MetricSpec, MetricTarget, ScalingRules};

const TYPES: [&str; 5] = ["ContainerResource", "External", "Object", "Pods", "Resource"];
/// Maximum stabilization window and policy period in seconds.
const MAX_PERIOD_SECONDS: i32 = 3600;

/// Validates an autoscaler.
pub(super) fn check(autoscaler: &HorizontalPodAutoscaler, errors: &mut Errors) {
    let root = Path::root();
    let path = root.field("spec");
    let spec = &autoscaler.spec;
    let target = path.field("scaleTargetRef");
    for (field, value) in [("kind", &spec.scale_target_ref.kind), ("name", &spec.scale_target_ref.name)] {
        if value.is_empty() {
            errors.required(&target.field(field), "");
        }
    }
    max_replicas(spec.max_replicas, &path.field("maxReplicas"), errors);
    if let Some(min) = spec.min_replicas {
        let from_outside = spec.metrics.iter().any(|m| matches!(m.kind.as_str(), "Object" | "External"));
        if min < 0 || min == 0 && !from_outside {
            // With zero replicas there are no pod metrics that could trigger scaling up.
            let detail = "must be greater than or equal to 1, or 0 with a metric of type Object or External";
            errors.invalid(&path.field("minReplicas"), min, detail);
        }
        if spec.max_replicas < min {
            let detail = "must be greater than or equal to `minReplicas`";
            errors.invalid(&path.field("maxReplicas"), spec.max_replicas, detail);
        }
    }
    let metrics = path.field("metrics");
    for (at, metric) in spec.metrics.iter().enumerate() {
        self::metric(metric, &metrics.index(at), errors);
    }
    if let Some(behavior) = &spec.behavior {
        let path = path.field("behavior");
        for (field, rules) in [("scaleUp", &behavior.scale_up), ("scaleDown", &behavior.scale_down)] {
            if let Some(rules) = rules {
                self::rules(rules, &path.field(field), errors);
            }
        }
    }
}

fn max_replicas(max: i32, path: &Path<'_>, errors: &mut Errors) {
    match (max, errors.is_since(36)) {
        (1.., _) => {}
        (_, false) => errors.invalid(path, max, "must be greater than 0"),
        (0, true) => errors.required(path, "must be set and greater than 0"),
        (_, true) => errors.invalid(path, max, "must be greater than or equal to 1"),
    }
}

fn metric(metric: &MetricSpec, path: &Path<'_>, errors: &mut Errors) {
    if metric.kind.is_empty() {
        return errors.required(&path.field("type"), "must specify a metric source type");
    }
    errors.one_of(&path.field("type"), &metric.kind, &TYPES);
    reported(metric, path, errors);
    match (metric.kind.as_str(), &metric.resource, &metric.container_resource) {
        ("Resource", None, _) => {
            errors.required(&path.field("resource"), "must populate information for the given metric source");
        }
        ("ContainerResource", _, None) => {
            errors.required(&path.field("containerResource"), "must populate information for the given metric source");
        }
        ("Resource", Some(source), _) => {
            let path = path.field("resource");
            if source.name.is_empty() {
                errors.required(&path.field("name"), "must specify a resource name");
            }
            target_of_resource(&source.target, &path.field("target"), errors);
        }
        ("ContainerResource", _, Some(source)) => {
            let path = path.field("containerResource");
            for (field, value) in [("name", &source.name), ("container", &source.container)] {
                if value.is_empty() {
                    errors.required(&path.field(field), "");
                }
            }
            target_of_resource(&source.target, &path.field("target"), errors);
        }
        _ => {}
    }
}

/// Validates the `Pods`, `Object` and `External` metric types.
fn reported(metric: &MetricSpec, path: &Path<'_>, errors: &mut Errors) {
    let none = "must populate information for the given metric source";
    match metric.kind.as_str() {
        "Pods" => {
            let path = path.field("pods");
            let Some(source) = &metric.pods else { return errors.required(&path, none) };
            identifier(&source.metric, &path.field("metric"), errors);
            let target = path.field("target");
            errors.one_of(&target.field("type"), &source.target.kind, &["AverageValue"]);
            if source.target.average_value.as_ref().is_none_or(|value| value.milli() <= 0) {
                errors.required(&target.field("averageValue"), "must specify a positive target averageValue");
            }
        }
        "Object" => {
            let path = path.field("object");
            let Some(source) = &metric.object else { return errors.required(&path, none) };
            let object = path.field("describedObject");
            for (field, value) in [("kind", &source.described_object.kind), ("name", &source.described_object.name)] {
                if value.is_empty() {
                    errors.required(&object.field(field), "");
                }
            }
            identifier(&source.metric, &path.field("metric"), errors);
            target_of_value(&source.target, &path.field("target"), errors);
        }
        "External" => {
            let path = path.field("external");
            let Some(source) = &metric.external else { return errors.required(&path, none) };
            identifier(&source.metric, &path.field("metric"), errors);
            target_of_value(&source.target, &path.field("target"), errors);
        }
        _ => {}
    }
}

fn identifier(metric: &MetricIdentifier, path: &Path<'_>, errors: &mut Errors) {
    if metric.name.is_empty() {
        errors.required(&path.field("name"), "must specify a metric name");
    } else if metric.name.contains(['/', '%']) || matches!(metric.name.as_str(), "." | "..") {
        errors.invalid(
            &path.field("name"),
            metric.name.as_str(),
            "must not contain '/' or '%', because it is used in a URL path",
        );
    }
    if let Some(Err(reason)) = metric.selector.as_ref().map(Selector::from_labels) {
        errors.invalid(&path.field("selector"), metric.name.as_str(), reason);
    }
}

fn target_of_value(target: &MetricTarget, path: &Path<'_>, errors: &mut Errors) {
    errors.one_of(&path.field("type"), &target.kind, &["AverageValue", "Value"]);
    match (&target.value, &target.average_value) {
        (Some(_), Some(_)) => {
            errors.forbidden(&path.field("value"), "may not set both a target value and averageValue")
        }
        (None, None) => errors.required(&path.field("averageValue"), "must set either a target value or averageValue"),
        (Some(value), None) | (None, Some(value)) if value.milli() <= 0 => {
            errors.invalid(path, value.as_str(), "must be positive");
        }
        _ => {}
    }
}

fn target_of_resource(target: &MetricTarget, path: &Path<'_>, errors: &mut Errors) {
    errors.one_of(&path.field("type"), &target.kind, &["AverageValue", "Utilization"]);
    match (target.average_utilization, &target.average_value) {
        (Some(_), Some(_)) => {
            errors.forbidden(path, "may not set both a target raw value and a target utilization");
        }
        (None, None) => {
            errors.required(path, "must set either a target raw value or a target utilization");
        }
        (Some(percent), None) if percent < 1 => {
            errors.invalid(&path.field("averageUtilization"), percent, "must be greater than 0");
        }
        (None, Some(value)) if value.milli() <= 0 => {
            errors.invalid(&path.field("averageValue"), value.as_str(), "must be positive");
        }
        _ => {}
    }
}

fn rules(rules: &ScalingRules, path: &Path<'_>, errors: &mut Errors) {
    if let Some(window) = rules.stabilization_window_seconds.filter(|w| !(0..=MAX_PERIOD_SECONDS).contains(w)) {
        let detail = format!("must be between 0 and {MAX_PERIOD_SECONDS}, inclusive");
        errors.invalid(&path.field("stabilizationWindowSeconds"), window, detail);
    }
    if !rules.select_policy.is_empty() {
        errors.one_of(&path.field("selectPolicy"), &rules.select_policy, &["Disabled", "Max", "Min"]);
    }
    if let Some(tolerance) = rules.tolerance.as_ref().filter(|t| t.milli() < 0) {
        errors.invalid(&path.field("tolerance"), tolerance.as_str(), "must be greater than or equal to 0");
    }
    let policies = path.field("policies");
    for (at, policy) in rules.policies.iter().enumerate() {
        let path = policies.index(at);
        errors.one_of(&path.field("type"), &policy.kind, &["Percent", "Pods"]);
        if policy.value < 1 {
            errors.invalid(&path.field("value"), policy.value, "must be greater than 0");
        }
        if !(1..=MAX_PERIOD_SECONDS / 2).contains(&policy.period_seconds) {
            let detail = format!("must be between 1 and {}, inclusive", MAX_PERIOD_SECONDS / 2);
            errors.invalid(&path.field("periodSeconds"), policy.period_seconds, detail);
        }
    }
}
