//! Tests the rules of quotas and limit ranges.

use super::{assert_invalid, check_update};
use crate::Kind;
use serde_json::{Value, json};

#[test]
fn quotas() {
    let scoped = |scopes: Value, resource: &str| json!({"hard": {resource: "1"}, "scopes": scopes});
    let selected = |expression: Value| json!({"scopeSelector": {"matchExpressions": [expression]}});
    for (spec, expected) in [
        (json!({"hard": {"storage": "1"}}), "spec.hard[storage]: Invalid value: \"storage\": must be a standard"),
        (json!({"hard": {"pods": "1.5"}}), "spec.hard[pods]: Invalid value: \"1.5\": must be an integer"),
        (json!({"hard": {"count/jobs.batch": "100m"}}), "spec.hard[count/jobs.batch]: Invalid value"),
        (json!({"hard": {"cpu": "-1"}}), "spec.hard[cpu]: Invalid value: \"-1\": must be greater than"),
        (scoped(json!(["Sometimes"]), "pods"), "spec.scopes: Invalid value: \"Sometimes\": unsupported scope: use one"),
        (
            scoped(json!(["BestEffort"]), "limits.cpu"),
            "spec.scopes: Invalid value: \"BestEffort\": unsupported scope applied",
        ),
        (
            scoped(json!(["VolumeAttributesClass"]), "pods"),
            "spec.scopes: Invalid value: \"VolumeAttributesClass\": unsupported scope applied to resource pods",
        ),
        (
            scoped(json!(["Terminating"]), "services"),
            "spec.scopes: Invalid value: \"Terminating\": unsupported scope applied",
        ),
        (
            scoped(json!(["Terminating", "NotTerminating"]), "pods"),
            "spec.scopes: Invalid value: [\"Terminating\", \"NotTerminating\"]: conflicting",
        ),
        (
            selected(json!({"scopeName": "PriorityClass", "operator": "In"})),
            "spec.scopeSelector.matchExpressions[0].values: Required value",
        ),
        (
            selected(json!({"scopeName": "PriorityClass", "operator": "Like"})),
            "spec.scopeSelector.matchExpressions[0].operator: Unsupported value",
        ),
        (
            selected(json!({"scopeName": "BestEffort", "operator": "In", "values": ["a"]})),
            "spec.scopeSelector.matchExpressions[0].operator: Invalid value: \"In\": must be Exists",
        ),
    ] {
        assert_invalid(Kind::ResourceQuota, json!({"spec": spec}), expected);
    }
    let good = json!({"spec": {"hard": {
        "cpu": "100m", "pods": "3", "requests.nvidia.com/gpu": "2", "count/deployments.apps": "4", "hugepages-2Mi": "4Mi",
        "gold.storageclass.storage.k8s.io/requests.storage": "500m", "services.nodeports": "0"}}});
    check_update(Kind::ResourceQuota, good.clone(), json!({"spec": {"hard": {"pods": "9"}}}), None);
    check_update(
        Kind::ResourceQuota,
        good,
        json!({"spec": {"scopes": ["Terminating"]}}),
        Some("spec.scopes: Invalid value"),
    );
}

#[test]
fn limit_ranges() {
    for (item, expected) in [
        (json!({"type": "Node"}), "spec.limits[0].type: Unsupported value: \"Node\""),
        (
            json!({"type": "Pod", "default": {"cpu": "1"}}),
            "spec.limits[0].default: Forbidden: may not be specified when `type` is 'Pod'",
        ),
        (json!({"type": "Container", "max": {"disk": "1"}}), "spec.limits[0].max[disk]: Invalid value: \"disk\""),
        (
            json!({"type": "Container", "min": {"cpu": "2"}, "max": {"cpu": "1"}}),
            "spec.limits[0].min[cpu]: Invalid value: \"2\": min value 2 is greater than max value 1",
        ),
        (
            json!({"type": "Container", "min": {"cpu": "2"}, "defaultRequest": {"cpu": "1"}}),
            "spec.limits[0].defaultRequest[cpu]: Invalid value: \"1\": min value 2 is greater than default request value 1",
        ),
        (
            json!({"type": "Container", "default": {"cpu": "1"}, "defaultRequest": {"cpu": "2"}}),
            "spec.limits[0].defaultRequest[cpu]: Invalid value: \"2\": default request value 2 is greater than default limit value 1",
        ),
        (
            json!({"type": "Container", "maxLimitRequestRatio": {"cpu": "500m"}}),
            "spec.limits[0].maxLimitRequestRatio[cpu]: Invalid value: \"500m\": ratio 500m is less than 1",
        ),
        (json!({"type": "PersistentVolumeClaim"}), "spec.limits[0].limits: Required value"),
    ] {
        assert_invalid(Kind::LimitRange, json!({"spec": {"limits": [item]}}), expected);
    }
}
