use super::*;
use serde_json::{Value, json};
use steersman_domain::Kind;
use steersman_domain::dynamic::builtin::REPLICATION_CONTROLLER;

fn object(kind: Kind, mut json: Value) -> Object {
    json["metadata"]["namespace"] = "d".into();
    Object::from_value(kind, json).unwrap()
}

fn items(count: usize) -> Value {
    vec![json!({}); count].into()
}

fn labels(count: usize) -> Value {
    (0..count).map(|number| (format!("k{number}"), json!(""))).collect()
}

fn pod(spec: Value) -> Object {
    object(Kind::Pod, json!({"spec": spec}))
}

/// Returns a template with a little less than this many bytes of JSON.
fn template(bytes: usize) -> Value {
    json!({"spec": {"containers": [{"args": ["a".repeat(bytes - 100)]}]}})
}

/// Checks that the largest admitted object has `max` of something, and that a stored one may shrink but not grow.
#[track_caller]
fn assert_limit(path: &str, max: usize, with: impl Fn(usize) -> Object) {
    assert_eq!(TooLarge::refusal(&with(max), None), None);
    assert_eq!(TooLarge::refusal(&with(max + 1), None).unwrap().path, path);
    let stored = with(max + 2);
    assert_eq!(TooLarge::refusal(&stored, Some(&stored)), None);
    assert_eq!(TooLarge::refusal(&with(max + 1), Some(&stored)), None);
    assert!(TooLarge::refusal(&with(max + 3), Some(&stored)).is_some());
}

#[test]
fn the_lists_of_a_pod_are_limited() {
    assert_limit("spec.containers", 249, |n| pod(json!({"containers": [{}], "initContainers": items(n)})));
    assert_limit("spec.volumes", 999, |n| pod(json!({"volumes": [{"projected": {"sources": items(n)}}]})));
    assert_limit("spec.volumes", 100, |n| pod(json!({"volumes": vec![json!({"ephemeral": {}}); n]})));
    assert_limit("spec.volumes", 100, |n| pod(json!({"volumes": vec![json!({"image": {"reference": "a"}}); n]})));
    assert_limit("spec.volumes", 20, |n| {
        let source = json!({"podCertificate": {"keyPath": "a"}});
        pod(json!({"volumes": [{"projected": {"sources": vec![source; n]}}]}))
    });
    assert_limit("spec.tolerations", 1000, |n| pod(json!({"tolerations": items(n)})));
    assert_limit("spec.schedulingGates", 1000, |n| pod(json!({"schedulingGates": items(n)})));
    assert_limit("spec.securityContext.supplementalGroups", 65_536, |n| {
        pod(json!({"securityContext": {"supplementalGroups": vec![1; n]}}))
    });
    assert_limit("spec", 200, |n| pod(json!({"topologySpreadConstraints": items(n)})));
    assert_limit("spec", 199, |n| {
        let terms = json!([{"podAffinityTerm": {"mismatchLabelKeys": vec!["a"; n]}}]);
        pod(json!({"affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": terms}}}))
    });
}

#[test]
fn the_copies_of_a_large_template_are_limited() {
    const LARGE: usize = 512 * 1024;
    let spec = |replicas: usize| json!({"spec": {"replicas": replicas, "selector": {}, "template": template(LARGE)}});
    for kind in [Kind::Deployment, Kind::ReplicaSet, Kind::StatefulSet] {
        assert_limit("spec.template", 64, |n| object(kind, spec(n)));
    }
    assert_limit("spec.template", 64, |n| REPLICATION_CONTROLLER.object(spec(n)).unwrap());
    assert_limit("spec.jobTemplate.spec.template", 64, |n| {
        let job = json!({"spec": {"completions": n, "template": template(LARGE)}});
        object(Kind::CronJob, json!({"spec": {"jobTemplate": job}}))
    });
    assert_limit("spec.template", 327, |n| object(Kind::DaemonSet, json!({"spec": {"template": template(n * 1024)}})));
    let usual = json!({"spec": {"replicas": i32::MAX, "template": template(256 * 1024)}});
    assert_eq!(TooLarge::of(&object(Kind::Deployment, usual)), None);
}

#[test]
fn the_lists_of_other_kinds_are_limited() {
    let with = |kind: Kind, spec: Value| object(kind, json!({"spec": spec}));
    assert_limit("metadata.labels", 1000, |n| object(Kind::ConfigMap, json!({"metadata": {"labels": labels(n)}})));
    assert_limit("metadata.finalizers", 1000, |n| {
        object(Kind::Secret, json!({"metadata": {"finalizers": vec!["a"; n]}}))
    });
    assert_limit("spec.volumeClaimTemplates", 100, |n| {
        with(Kind::StatefulSet, json!({"volumeClaimTemplates": items(n)}))
    });
    assert_limit("spec.selector", 500, |n| {
        with(Kind::PodDisruptionBudget, json!({"selector": {"matchLabels": labels(n)}}))
    });
    assert_limit("spec", 100, |n| with(Kind::HorizontalPodAutoscaler, json!({"metrics": items(n)})));
    assert_limit("spec.ports", 200, |n| {
        with(Kind::Service, json!({"ports": items(n), "externalIPs": vec!["::2"; 99]}))
    });
    assert_limit("spec.ports", 20_000, |n| {
        with(Kind::Service, json!({"ports": vec![json!({"targetPort": "web"}); n]}))
    });
    assert_limit("imagePullSecrets", 21_845, |n| object(Kind::ServiceAccount, json!({"imagePullSecrets": items(n)})));
    let node = Object::from_value(Kind::Node, json!({"metadata": {"labels": labels(2000)}})).unwrap();
    assert_eq!(TooLarge::of(&node), None);
}

#[test]
fn a_refusal_names_the_field_the_limit_and_the_remedy() {
    let error = TooLarge::refusal(&pod(json!({"containers": items(251)})), None).unwrap();
    let expected = "spec.containers: Forbidden: it has 251 containers, and Steersman's limit is 250. Split the pod";
    assert_eq!(error.to_string(), expected);
}
