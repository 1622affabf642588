//! Tests the rules for updates: immutable fields, and rules that are newer than a stored object.

use super::*;

/// Returns objects that violate rules added after they were stored.
fn ratcheting_cases() -> Vec<(Kind, Value, &'static str)> {
    let variable = |source: &str, name: &str| {
        container(json!({"env": [{"name": "A", "valueFrom": {source: {"name": name, "key": "k"}}}]}))
    };
    let term = json!({"topologyKey": "zone", "labelSelector": {"matchLabels": {"a": "b c"}}});
    let mount = json!({"name": "v", "mountPath": "/v", "mountPropagation": "Bidirectional"});
    let mut mounting = container(json!({"volumeMounts": [mount]}));
    mounting["spec"]["volumes"] = json!([{"name": "v", "emptyDir": {}}]);
    vec![
        (Kind::Pod, mounting, "spec.containers[0].volumeMounts.mountPropagation: Forbidden: Bidirectional"),
        (
            Kind::Pod,
            container(json!({"resources": {"requests": {"example.com/gpu": "1"}}})),
            "spec.containers[0].resources.limits[example.com/gpu]: Required value: Limit must be set",
        ),
        (
            Kind::Pod,
            variable("configMapKeyRef", "A_B"),
            "spec.containers[0].env[0].valueFrom.configMapKeyRef.name: Invalid value: \"A_B\"",
        ),
        (
            Kind::Pod,
            container(json!({"envFrom": [{"secretRef": {"name": "a b"}}]})),
            "spec.containers[0].envFrom[0].secretRef.name: Invalid value: \"a b\"",
        ),
        (
            Kind::Pod,
            json!({"spec": {"affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}}}),
            "spec.affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution[0].labelSelector.matchLabels",
        ),
        (
            Kind::Pod,
            json!({"spec": {"securityContext": {"sysctls": [{"name": "net.core.somaxconn"}, {"name": "foo-"}]}}}),
            "spec.securityContext.sysctls[1].name: Invalid value: \"foo-\"",
        ),
        (Kind::Service, json!({"spec": {"healthCheckNodePort": 30000}}), "spec.healthCheckNodePort: Invalid value"),
        (Kind::Service, json!({"spec": {"internalTrafficPolicy": "Near"}}), "spec.internalTrafficPolicy: Unsupported"),
        (
            Kind::Service,
            json!({"spec": {"externalIPs": ["10.0.0.1", "x"]}}),
            "spec.externalIPs[1]: Invalid value: \"x\"",
        ),
        (
            Kind::Service,
            json!({"spec": {"ports": [{"port": 80, "appProtocol": "a b"}]}}),
            "spec.ports[0].appProtocol: Invalid value: \"a b\"",
        ),
        (Kind::Secret, json!({"type": "kubernetes.io/dockerconfigjson", "data": {".dockerconfigjson": "e30g"}}), ""),
        (
            Kind::Secret,
            json!({"type": "kubernetes.io/dockerconfigjson", "data": {".dockerconfigjson": "e30gfQ=="}}),
            "data[.dockerconfigjson]: Invalid value: \"<secret contents redacted>\": must be JSON",
        ),
        (
            Kind::ConfigMap,
            json!({"metadata": {"namespace": "kube-system", "name": "steersman-gateway"}, "data": {"block-cidrs": "::/0"}}),
            "data[block-cidrs]: Forbidden: the gateway cannot enforce this",
        ),
        (Kind::ConfigMap, json!({"data": {"block-cidrs": "::/0"}}), ""),
        (
            Kind::StorageClass,
            json!({"provisioner": "steersman.io/local", "parameters": {"standBy": "5m"}}),
            "parameters[standBy]: Forbidden: supported parameters are standby, maxPause",
        ),
        (Kind::StorageClass, json!({"provisioner": "example.com/disk", "parameters": {"standBy": "5m"}}), ""),
        (
            Kind::ConfigMap,
            json!({"metadata": {"finalizers": ["hold"]}}),
            "metadata.finalizers[0]: Invalid value: \"hold\"",
        ),
    ]
}

#[test]
fn ratcheting_rules_apply_to_new_objects_and_changed_fields() {
    for (kind, patch, expected) in ratcheting_cases() {
        let mut value = valid(kind);
        merge_patch(&mut value, &patch);
        let old = object(kind, &value);
        if expected.is_empty() {
            assert_eq!(validate_create(&old), []);
            continue;
        }
        assert_invalid(kind, patch, expected);
        let mut labelled = old.clone();
        labelled.meta_mut().labels.insert("a", "b".into());
        assert_eq!(validate_update(&labelled, &old), [], "{kind}: what was stored may stay");
        assert!(!tolerated(&labelled).is_empty());
        assert!(
            !validate_update(&old, &object(kind, &valid(kind))).is_empty(),
            "{kind}: what changes may not break them"
        );
        let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "r", "uid": "u", "controller": true});
        merge_patch(&mut value, &json!({"metadata": {"ownerReferences": [owner]}}));
        assert_eq!(validate_create(&object(kind, &value)), [], "{kind}: controllers go on with their templates");
    }
}

#[test]
fn running_job_keeps_its_start_time_and_errors_show_values_as_written() {
    let began = |time: &str| json!({"status": {"startTime": time}});
    let first = "2026-01-02T03:04:05Z";
    let later = "2026-01-02T03:04:06Z";
    check_update(Kind::Job, began(first), began(later), Some("status.startTime: Invalid value"));
    let paused = json!({"spec": {"suspend": true}, "status": {"startTime": first}});
    check_update(Kind::Job, paused, began(later), None);
    let many = |completions: i32| json!({"spec": {"completions": completions}});
    check_update(Kind::Job, many(3), many(4), Some("spec.completions: Invalid value: 4: field is immutable"));
}

#[test]
fn updates() {
    let none = json!({});
    check_update(Kind::Pod, none.clone(), container(json!({"image": "other"})), None);
    check_update(Kind::Pod, none.clone(), json!({"spec": {"tolerations": [{"key": "a", "operator": "Exists"}]}}), None);
    check_update(
        Kind::Pod,
        none.clone(),
        container(json!({"command": ["x"]})),
        Some("spec: Forbidden: pod updates may not change"),
    );
    check_update(
        Kind::Pod,
        json!({"status": {"phase": "Failed"}}),
        json!({"status": {"phase": "Running"}}),
        Some("status.phase: Invalid value"),
    );
    check_update(
        Kind::Pod,
        json!({"spec": {"tolerations": [{"key": "a", "operator": "Exists"}]}}),
        json!({"spec": {"tolerations": []}}),
        Some("spec.tolerations: Forbidden"),
    );
    let selector =
        json!({"spec": {"selector": {"matchLabels": {"b": "c"}}, "template": {"metadata": {"labels": {"b": "c"}}}}});
    check_update(Kind::Deployment, none.clone(), selector, Some("spec.selector: Invalid value"));
    let frozen = json!({"immutable": true, "data": {"a": "YQ=="}});
    check_update(
        Kind::ConfigMap,
        frozen.clone(),
        json!({"data": {"a": "b"}}),
        Some("data: Forbidden: field is immutable when `immutable` is set"),
    );
    check_update(Kind::Secret, frozen.clone(), json!({"immutable": false}), Some("immutable: Forbidden"));
    check_update(Kind::Secret, frozen, json!({"metadata": {"labels": {"x": "y"}}}), None);
    check_update(
        Kind::Secret,
        json!({"type": "Opaque"}),
        json!({"type": "x"}),
        Some("type: Invalid value: \"x\": field is immutable"),
    );
    check_update(
        Kind::PriorityClass,
        none.clone(),
        json!({"value": 7}),
        Some("value: Invalid value: 7: field is immutable"),
    );
    let gated = json!({"spec": {"schedulingGates": [{"name": "a"}, {"name": "b"}]}});
    check_update(Kind::Pod, gated.clone(), json!({"spec": {"schedulingGates": [{"name": "b"}]}}), None);
    let narrowed = json!({"spec": {"schedulingGates": [{"name": "b"}], "nodeSelector": {"zone": "a"}}});
    check_update(Kind::Pod, gated, narrowed, None);
    check_update(
        Kind::Pod,
        none.clone(),
        json!({"spec": {"schedulingGates": [{"name": "a"}]}}),
        Some("spec: Forbidden: pod updates may not change"),
    );
    check_update(Kind::RuntimeClass, none, json!({"handler": "task"}), Some("handler: Invalid value"));
}
