//! Rules and messages that depend on the version of Kubernetes.

use super::*;

fn patched(kind: Kind, patches: &[&Value]) -> Object {
    let mut value = valid(kind);
    for patch in patches {
        merge_patch(&mut value, patch);
    }
    object(kind, &value)
}

/// Checks the errors in every version: `expected[0]` before 1.`since`, and `expected[1]` from then on. Each is a prefix
/// of the first error, or empty if there must be no errors.
#[track_caller]
fn assert_changes(since: u16, expected: [&str; 2], validate: impl Fn(KubernetesVersion) -> Vec<FieldError>) {
    for version in KubernetesVersion::all() {
        let expected = expected[usize::from(version.minor() >= since)];
        let found = validate(version).first().map(ToString::to_string).unwrap_or_default();
        assert!(found.starts_with(expected) && found.is_empty() == expected.is_empty(), "{version}: {found}");
    }
}

fn init_container(patch: Value) -> Value {
    let mut init = json!({"name": "init", "image": "i"});
    merge_patch(&mut init, &patch);
    json!({"spec": {"initContainers": [init]}})
}

#[test]
fn new_objects_follow_the_rules_of_their_version() {
    let rule = json!([{"action": "Restart", "exitCodes": {"operator": "In", "values": [1]}}]);
    let resize = json!([{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]);
    let digit = "metadata.name: Invalid value: \"1a\": a DNS-1035 label";
    for (kind, patch, since, expected) in [
        (Kind::Service, json!({"metadata": {"name": "1a"}}), 36, [digit, ""]),
        (
            Kind::HorizontalPodAutoscaler,
            json!({"spec": {"maxReplicas": 0}}),
            36,
            ["spec.maxReplicas: Invalid value: 0: must be greater than 0", "spec.maxReplicas: Required value"],
        ),
        (Kind::Pod, json!({"spec": {"hostnameOverride": "a b"}}), 35, ["", "spec.hostnameOverride: Invalid value"]),
        (
            Kind::Pod,
            container(json!({"restartPolicy": "Never", "restartPolicyRules": rule})),
            35,
            ["spec.containers[0].restartPolicy: Forbidden", ""],
        ),
        (
            Kind::Pod,
            container(json!({"restartPolicyRules": rule})),
            35,
            ["", "spec.containers[0].restartPolicy: Required value"],
        ),
        (
            Kind::Pod,
            init_container(json!({"restartPolicy": "Never"})),
            35,
            ["spec.initContainers[0].restartPolicy: Unsupported value", ""],
        ),
        (
            Kind::Pod,
            init_container(json!({"resizePolicy": resize})),
            36,
            ["", "spec.initContainers[0].resizePolicy[0].restartPolicy: Invalid value"],
        ),
    ] {
        assert_changes(since, expected, |version| validate_create_in(version, &patched(kind, &[&patch])));
    }
}

#[test]
fn updates_follow_the_rules_of_their_version() {
    let paused = json!({"spec": {"suspend": true}, "status": {
        "startTime": "2026-01-02T03:04:05Z", "conditions": [{"type": "Suspended", "status": "True"}]}});
    let resized = json!({"spec": {"template": container(json!({"resources": {"requests": {"cpu": "2"}}}))}});
    let mut running = paused.clone();
    running["status"]["active"] = 1.into();
    let template = "spec.template: Invalid value";
    for (kind, before, after, since, expected) in [
        (Kind::Job, paused, resized.clone(), 36, [template, ""]),
        (Kind::Job, running, resized, 36, [template, template]),
        (
            Kind::StatefulSet,
            json!({}),
            json!({"spec": {"serviceName": "x"}}),
            37,
            ["spec: Forbidden: updates to statefulset spec", "spec.serviceName: Invalid value: \"x\""],
        ),
        (
            Kind::StorageClass,
            json!({}),
            json!({"provisioner": "example.com/other"}),
            37,
            ["provisioner: Forbidden: updates to provisioner", "provisioner: Invalid value: null: field is immutable"],
        ),
    ] {
        let old = patched(kind, &[&before]);
        let new = patched(kind, &[&before, &after]);
        assert_changes(since, expected, |version| validate_update_in(version, &new, &old));
    }
}

#[test]
fn a_stored_pod_keeps_what_a_later_version_refuses() {
    let resize = json!([{"resourceName": "cpu", "restartPolicy": "RestartContainer"}]);
    for stored in [
        json!({"spec": {"hostnameOverride": "a b"}}),
        container(json!({"restartPolicyRules": [{"action": "Stop"}]})),
        init_container(json!({"resizePolicy": resize})),
    ] {
        let old = patched(Kind::Pod, &[&stored]);
        let labelled = patched(Kind::Pod, &[&stored, &json!({"metadata": {"labels": {"a": "b"}}})]);
        assert_ne!(validate_create(&old), [], "{stored}");
        assert_eq!(validate_update(&labelled, &old), [], "{stored}");
    }
}

#[test]
fn a_stored_pod_template_keeps_what_a_later_version_refuses() {
    let spec = json!({"hostnameOverride": "a b", "containers": [{"name": "c", "image": "i"}]});
    let value = json!({"apiVersion": "v1", "kind": "PodTemplate", "metadata": {"name": "a", "namespace": "d"},
        "template": {"spec": spec}});
    let stored = crate::dynamic::builtin::POD_TEMPLATE.object(value).expect("decodes");
    assert_ne!(validate_create(&stored), []);
    assert_eq!(validate_update(&stored, &stored), []);
}
