//! Built-in kinds without a Rust type, and the types of services. `compare/exchanges/kinds.txt` has
//! their defaults and validation.

use crate::fixture::TestEnv;
use serde_json::{Value, json};

const SERVICES: &str = "/api/v1/namespaces/default/services";

#[tokio::test]
async fn a_change_of_type_allocates_and_releases_addresses() {
    let env = TestEnv::new().await;
    let service = |name: &str, spec: Value| json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec});
    let change = async |spec: Value| {
        env.patch(&format!("{SERVICES}/a"), "merge", &json!({"spec": spec})).await.expect(200)["spec"].take()
    };
    let alias = env.post(SERVICES, &service("a", json!({"type": "ExternalName", "externalName": "a.example."}))).await;
    assert_eq!((&alias.expect(201)["spec"]["clusterIP"], alias.warnings()), (&Value::Null, vec![]));

    let balanced = change(json!({"type": "LoadBalancer", "ports": [{"port": 80}]})).await;
    let address = &balanced["clusterIP"];
    let port = &balanced["ports"][0]["nodePort"];
    assert!(address.is_string() && port.is_number(), "{balanced}");
    let same =
        service("b", json!({"type": "NodePort", "clusterIP": address, "ports": [{"port": 80, "nodePort": port}]}));
    env.post(SERVICES, &same).await.failure(422, "Invalid");

    let alias = change(json!({"type": "ExternalName"})).await;
    let fields: Vec<&String> = alias.as_object().expect("a spec").keys().collect();
    assert_eq!(fields, ["externalName", "ports", "sessionAffinity", "type"]);
    env.post(SERVICES, &same).await.expect(201);

    let spec = json!({"type": "LoadBalancer", "allocateLoadBalancerNodePorts": false, "ports": [{"port": 80}]});
    assert_eq!(change(spec).await["ports"][0]["nodePort"], Value::Null);
}

#[tokio::test]
async fn a_local_load_balancer_keeps_a_health_check_port_while_it_needs_one() {
    let env = TestEnv::new().await;
    let service = |name: &str, port: Value| {
        let spec = json!({
            "type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": port, "ports": [{"port": 80}],
        });
        json!({"metadata": {"name": name}, "spec": spec})
    };
    let change =
        async |name: &str, spec: Value| env.patch(&format!("{SERVICES}/{name}"), "merge", &json!({"spec": spec})).await;
    let created = env.post(SERVICES, &service("a", Value::Null)).await;
    let spec = created.expect(201)["spec"].clone();
    let port = spec["healthCheckNodePort"].clone();
    assert!(port.is_number() && port != spec["ports"][0]["nodePort"] && created.warnings().is_empty(), "{spec}");
    for refused in [port.clone(), json!(80)] {
        let failure = env.post(SERVICES, &service("b", refused)).await.expect(422);
        assert_eq!(failure["details"]["causes"][0]["field"], "spec.healthCheckNodePort", "{failure}");
    }

    let kept = change("a", json!({"healthCheckNodePort": null})).await.expect(200);
    assert_eq!(kept["spec"]["healthCheckNodePort"], port);
    let other = if port == 30000 { 30001 } else { 30000 };
    change("a", json!({"healthCheckNodePort": other})).await.failure(422, "Invalid");

    let released = change("a", json!({"externalTrafficPolicy": "Cluster"})).await.expect(200);
    assert_eq!(released["spec"]["healthCheckNodePort"], Value::Null);
    env.post(SERVICES, &service("b", port.clone())).await.expect(201);
    change("b", json!({"type": "ClusterIP"})).await.expect(200);
    env.post(SERVICES, &service("c", port)).await.expect(201);
}

/// Kubernetes' messages for these errors show its regular expressions or its Go types.
#[tokio::test]
async fn invalid_changes_are_refused_at_their_fields() {
    let env = TestEnv::new().await;
    let devices = json!({"devices": {"requests": [{"name": "a", "exactly": {"deviceClassName": "a"}}]}});
    let attachment = json!({"attacher": "a", "nodeName": "a", "source": {"persistentVolumeName": "a"}});
    let driver = |id: &str| json!({"drivers": [{"name": "a", "nodeID": id}]});
    let host = |name: &str| json!({"rules": [{"host": name}]});
    let selector = json!({"podSelector": {"matchLabels": {"a": "?"}}});
    for (group, resource, spec, change, field) in [
        ("networking", "namespaces/default/ingresses", host("*.a"), host("a.*"), "spec.rules[0].host"),
        ("networking", "namespaces/default/networkpolicies", json!({}), selector, "spec.podSelector.matchLabels"),
        ("resource", "namespaces/default/resourceclaims", devices, json!({"devices": null}), "spec"),
        ("storage", "csinodes", driver("a"), driver("b"), "spec.drivers"),
        ("storage", "volumeattachments", attachment, json!({"nodeName": "b"}), "spec"),
    ] {
        let path = format!("/apis/{group}.k8s.io/v1/{resource}");
        let created = env.post(&path, &json!({"metadata": {"name": "a"}, "spec": spec})).await;
        created.expect(201);
        let is_only_stored: Vec<bool> =
            created.warnings().iter().map(|text| text.contains("is stored but has no effect")).collect();
        let expected: &[bool] = if group == "resource" { &[true] } else { &[] };
        assert_eq!(is_only_stored, expected, "{:?}", created.warnings());
        let refused = env.patch(&format!("{path}/a"), "merge", &json!({"spec": change})).await.expect(422);
        assert_eq!(refused["details"]["causes"][0]["field"], field, "{refused}");
    }
}

#[tokio::test]
async fn an_ingress_without_a_class_gets_the_default_one() {
    let env = TestEnv::new().await;
    let group = "/apis/networking.k8s.io/v1";
    let metadata = json!({"name": "main", "annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}});
    let class = json!({"metadata": metadata, "spec": {"controller": "example.com/main"}});
    env.post(&format!("{group}/ingressclasses"), &class).await.expect(201);
    for (given, expected) in [(None, "main"), (Some("other"), "other")] {
        let ingress = json!({"metadata": {"name": expected}, "spec": {"ingressClassName": given, "rules": [{}]}});
        let created = env.post(&format!("{group}/namespaces/default/ingresses"), &ingress).await.expect(201);
        assert_eq!(created["spec"]["ingressClassName"], expected);
    }
}

#[tokio::test]
async fn the_time_of_a_device_taint_follows_its_effect() {
    const RULES: &str = "/apis/resource.k8s.io/v1/devicetaintrules";
    const EARLIER: &str = "1960-01-01T00:00:00Z";
    let env = TestEnv::new().await;
    let rule = json!({"metadata": {"name": "a"}, "spec": {"taint": {"key": "k", "effect": "None"}}});
    let created = env.post(RULES, &rule).await.expect(201);
    let now = created["metadata"]["creationTimestamp"].as_str().expect("a time");
    assert_eq!(created["spec"]["taint"]["timeAdded"], now);
    for (taint, expected) in [
        (json!({"effect": "NoSchedule", "timeAdded": EARLIER}), EARLIER),
        (json!({"value": "v"}), EARLIER),
        (json!({"effect": "NoExecute"}), now),
    ] {
        let patched = env.patch(&format!("{RULES}/a"), "merge", &json!({"spec": {"taint": taint}})).await.expect(200);
        assert_eq!(patched["spec"]["taint"]["timeAdded"], expected, "{taint}");
    }
}

#[tokio::test]
async fn a_new_migration_has_a_status_to_patch() {
    const MIGRATIONS: &str = "/apis/storagemigration.k8s.io/v1/storageversionmigrations";
    let env = TestEnv::new().await;
    let migration = json!({"metadata": {"name": "a"}, "spec": {"resource": {"group": "", "resource": "foo"}}});
    let created = env.post(MIGRATIONS, &migration).await;
    assert!(created.warnings().is_empty(), "{:?}", created.warnings());
    let mut labelled = created.expect(201);
    labelled["metadata"]["labels"] = json!({"a": "b"});
    env.put(&format!("{MIGRATIONS}/a"), &labelled).await.expect(200);
    let condition = json!({"type": "A", "status": "True", "reason": "A", "lastTransitionTime": "2026-01-01T00:00:00Z"});
    let patch = json!([{"op": "add", "path": "/status/conditions", "value": [condition]}]);
    let patched = env.patch(&format!("{MIGRATIONS}/a/status"), "json", &patch).await.expect(200);
    assert_eq!(patched["status"]["conditions"][0]["type"], "A");
}
