//! Tests LimitRange rules with valid and invalid pods. The cases follow Kubernetes' own admission
//! tests.

use super::*;
use serde_json::{Value, json};

fn range(limits: Value) -> LimitRange {
    serde_json::from_value(json!({"spec": {"limits": limits}})).expect("a limit range")
}

fn pod(containers: Value) -> Pod {
    serde_json::from_value(json!({"spec": {"containers": containers}})).expect("a pod")
}

fn one(resources: Value) -> Pod {
    pod(json!([{"name": "c", "resources": resources}]))
}

fn resources(pod: &Pod) -> Value {
    serde_json::to_value(&pod.spec.containers[0].resources).expect("JSON")
}

#[test]
fn missing_values_get_defaults() {
    let range = range(json!([{"type": "Container",
        "default": {"cpu": "75m", "memory": "10Mi"}, "defaultRequest": {"cpu": "50m", "memory": "5Mi"}}]));
    for (given, expected) in [
        (json!({}), json!({"limits": {"cpu": "75m", "memory": "10Mi"}, "requests": {"cpu": "50m", "memory": "5Mi"}})),
        (
            json!({"requests": {"cpu": "60m"}}),
            json!({"limits": {"cpu": "75m", "memory": "10Mi"}, "requests": {"cpu": "60m", "memory": "5Mi"}}),
        ),
        // A limit without a request becomes the request.
        (
            json!({"limits": {"cpu": "1"}}),
            json!({"limits": {"cpu": "1", "memory": "10Mi"}, "requests": {"cpu": "1", "memory": "5Mi"}}),
        ),
    ] {
        let mut pod = one(given);
        range.complete(&mut pod);
        assert_eq!(resources(&pod), expected);
        let again = pod.clone();
        range.complete(&mut pod);
        assert_eq!(pod, again, "once is enough");
    }
    let mut pod = one(json!({"limits": {"cpu": "1"}}));
    range.complete(&mut pod);
    let message = "LimitRanger plugin set: memory request for container c; memory limit for container c";
    assert_eq!(pod.metadata.annotations.get(ANNOTATION).map(|message| message.as_str()), Some(message));
}

#[test]
fn fully_specified_pod_is_unchanged() {
    let range = range(json!([{"type": "Container", "default": {"cpu": "1"}}, {"type": "Pod", "max": {"cpu": "1"}}]));
    let given = one(json!({"limits": {"cpu": "2"}}));
    let mut pod = given.clone();
    range.complete(&mut pod);
    assert_eq!(pod, given);
}

#[test]
fn violations_use_kubernetes_messages() {
    let container = |limits: Value| {
        range(json!([{"type": "Container", "min": limits["min"], "max": limits["max"],
        "maxLimitRequestRatio": limits["ratio"]}]))
    };
    for (limits, given, expected) in [
        (json!({"min": {"cpu": "100m"}}), json!({"requests": {"cpu": "100m"}}), ""),
        (
            json!({"min": {"cpu": "100m"}}),
            json!({}),
            "minimum cpu usage per Container is 100m.  No request is specified",
        ),
        (
            json!({"min": {"memory": "1Gi"}}),
            json!({"requests": {"memory": "512Mi"}}),
            "minimum memory usage per Container is 1Gi, but request is 512Mi",
        ),
        (json!({"max": {"cpu": "1"}}), json!({"limits": {"cpu": "1"}}), ""),
        (
            json!({"max": {"cpu": "1"}}),
            json!({"requests": {"cpu": "500m"}}),
            "maximum cpu usage per Container is 1.  No limit is specified",
        ),
        (
            json!({"max": {"cpu": "1"}}),
            json!({"requests": {"cpu": "1"}, "limits": {"cpu": "1500m"}}),
            "maximum cpu usage per Container is 1, but limit is 1500m",
        ),
        (json!({"ratio": {"cpu": "2"}}), json!({"requests": {"cpu": "500m"}, "limits": {"cpu": "1"}}), ""),
        (
            json!({"ratio": {"cpu": "1.5"}}),
            json!({"requests": {"cpu": "500m"}, "limits": {"cpu": "1"}}),
            "cpu max limit to request ratio per Container is 1.5, but provided ratio is 2.000000",
        ),
        (
            json!({"ratio": {"memory": "2"}}),
            json!({"requests": {"memory": "3"}, "limits": {"memory": "8"}}),
            "memory max limit to request ratio per Container is 2, but provided ratio is 2.666667",
        ),
        (
            json!({"ratio": {"cpu": "2"}}),
            json!({"requests": {"cpu": "1"}}),
            "cpu max limit to request ratio per Container is 2, but no limit is specified or limit is 0",
        ),
        (
            json!({"ratio": {"cpu": "2"}}),
            json!({}),
            "cpu max limit to request ratio per Container is 2, but no request is specified or request is 0",
        ),
    ] {
        assert_eq!(container(limits.clone()).breaches(&one(given.clone())).join("; "), expected, "{limits} {given}");
    }
}

#[test]
fn pod_limits_apply_to_the_total() {
    let range = range(
        json!([{"type": "Pod", "max": {"cpu": "2"}}, {"type": "PersistentVolumeClaim", "max": {"storage": "1Gi"}}]),
    );
    let limited = |name: &str, cpu: &str| json!({"name": name, "resources": {"limits": {"cpu": cpu}}});
    assert_eq!(range.breaches(&pod(json!([limited("a", "1"), limited("b", "1")]))), Vec::<String>::new());
    let over = range.breaches(&pod(json!([limited("a", "1"), limited("b", "1500m")])));
    assert_eq!(over, ["maximum cpu usage per Pod is 2, but limit is 2500m"]);
}

#[test]
fn claims_are_checked_when_their_request_changes() {
    let range = range(json!([{"type": "PersistentVolumeClaim", "min": {"storage": "1Gi"}, "max": {"storage": "5Gi"}}]));
    let claim = |size: &str| -> PersistentVolumeClaim {
        serde_json::from_value(json!({"spec": {"resources": {"requests": {"storage": size}}}})).expect("a claim")
    };
    let message = |new: &str, old: Option<&str>| range.claim_breaches(&claim(new), old.map(claim).as_ref()).join("; ");
    assert_eq!(message("2Gi", None), "");
    assert_eq!(message("1Mi", None), "minimum storage usage per PersistentVolumeClaim is 1Gi, but request is 1Mi");
    assert_eq!(
        message("6Gi", Some("2Gi")),
        "maximum storage usage per PersistentVolumeClaim is 5Gi, but request is 6Gi"
    );
    assert_eq!(message("6Gi", Some("6Gi")), "", "the request is unchanged");
}
