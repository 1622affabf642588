//! Small requests that stand for gigabytes, against a server that has 1 GiB.

use crate::{TIMEOUT, steer};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::ports::{Store as _, Txn};
use steersman_domain::{Kind, Object, Time};
use steersman_store::SqlStore;
use steersman_tests::kubectl::{Kubectl, Output};
use steersman_tests::process::{Signal, write_script};
use steersman_tests::steer::{Options, SteerUp, binary};
use tempfile::TempDir;

/// Starts a server whose allocations fail above 1 GiB.
fn start_capped(data: &Arc<TempDir>, more: &[&str]) -> SteerUp {
    let dir = tempfile::tempdir().expect("a directory");
    let script = dir.path().join("steer");
    write_script(&script, &format!("#!/bin/sh\nulimit -d 1048576 && exec '{}' \"$@\"\n", binary().display()));
    let args = [&["--nodes=0", "--simulated-nodes=1", "--default-runtime=simulated"], more].concat();
    SteerUp::start_binary(&script, Options { data: Some(data.clone()), ..Options::with(&args) })
}

fn list(count: usize, item: impl Fn(usize) -> Value) -> Value {
    (0..count).map(item).collect()
}

fn manifest(api_version: &str, kind: &str, name: &str, spec: Value) -> Value {
    let metadata = json!({"namespace": "default", "name": name});
    json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec})
}

/// Each rule would have a copy of the annotation.
fn ingress() -> Value {
    let rules = list(6000, |at| json!({"host": format!("h{at}.test")}));
    let spec = json!({"rules": rules, "defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}});
    let mut ingress = manifest("networking.k8s.io/v1", "Ingress", "hosts", spec);
    ingress["metadata"]["annotations"] = json!({
        "nginx.ingress.kubernetes.io/affinity": "cookie",
        "nginx.ingress.kubernetes.io/session-cookie-path": format!("/{}", "a".repeat(200_000)),
    });
    ingress
}

/// Each peer would have a copy of the ports.
fn policy(ports: usize) -> Value {
    let peers = list(
        6000,
        |at| json!({"podSelector": {"matchExpressions": [{"key": format!("k{at}"), "operator": "DoesNotExist"}]}}),
    );
    let rule = json!({"from": peers, "ports": list(ports, |at| json!({"port": 1 + at}))});
    manifest("networking.k8s.io/v1", "NetworkPolicy", "peers", json!({"podSelector": {}, "ingress": [rule]}))
}

fn set_spec(replicas: i32, argument: &str) -> Value {
    let labels = json!({"app": "copies"});
    let containers = json!([{"name": "main", "image": "web", "args": [argument]}]);
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": containers}});
    json!({"replicas": replicas, "selector": {"matchLabels": labels}, "template": template})
}

/// Each pod would have a copy of the argument.
fn replica_set() -> Value {
    manifest("apps/v1", "ReplicaSet", "copies", set_spec(5000, &"a".repeat(1 << 20)))
}

/// Each variable is twice as long as the one before.
fn doubling_pod() -> Value {
    let env = list(64, |at| json!({"name": format!("V{}", at + 1), "value": format!("$(V{at})$(V{at})")}));
    manifest("v1", "Pod", "doubling", json!({"containers": [{"name": "main", "image": "web", "env": env}]}))
}

/// Each term would be compared with each other one.
fn pod_with_terms() -> Value {
    let terms = list(3000, |at| json!({"topologyKey": format!("k{at}"), "labelSelector": {}}));
    let affinity = json!({"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}});
    manifest("v1", "Pod", "terms", json!({"containers": [{"name": "main", "image": "web"}], "affinity": affinity}))
}

/// Each replica would have a reason why it is not created, since the owner is gone.
fn ownerless_set() -> Value {
    let mut set = manifest("apps/v1", "StatefulSet", "ownerless", set_spec(i32::MAX, ""));
    set["spec"]["podManagementPolicy"] = "Parallel".into();
    set["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "gone", "controller": true}]);
    set
}

/// Sends a manifest as it is, since kubectl takes seconds to read a large one.
fn post(k: &Kubectl, path: &str, manifest: &Value) -> Output {
    k.run_with(&["create", "--raw", path, "-f", "-"], &manifest.to_string(), &[])
}

#[track_caller]
fn assert_refused(k: &Kubectl, path: &str, manifest: &Value, words: &str) {
    let output = post(k, path, manifest);
    assert!(output.stderr.contains(words) && output.stderr.contains("Steersman's limit is"), "{}", output.stderr);
}

fn wait_for_event(k: &Kubectl, name: &str, reason: &str) {
    let selector = format!("--field-selector=involvedObject.name={name}");
    k.wait_for_output(TIMEOUT, &["get", "events", &selector], &[reason]);
}

/// Checks that controllers, scheduler and node do their work.
fn assert_serves(k: &Kubectl, name: &str) {
    k.ok(&["create", "deployment", name, "--image=web"]);
    k.wait_for(TIMEOUT, &format!("deployment/{name}"), "{.status.readyReplicas}", "1");
}

#[test]
fn no_single_object_stops_a_server_or_its_next_start() {
    const PODS: &str = "/api/v1/namespaces/default/pods";
    const POLICIES: &str = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies";
    let data = Arc::new(tempfile::tempdir().expect("a directory"));
    let mut up = start_capped(&data, &[]);
    let k = up.kubectl();
    assert_serves(&k, "first");

    assert_refused(&k, POLICIES, &policy(40_000), "JSON objects");
    assert_refused(&k, POLICIES, &policy(1001), "its rules have 1001 ports");
    assert_refused(&k, "/apis/apps/v1/namespaces/default/replicasets", &replica_set(), "spec.template: Forbidden");
    assert_refused(&k, PODS, &pod_with_terms(), "3000 pod affinity terms");
    let empty_containers = manifest("v1", "Pod", "empty", json!({"containers": vec![json!({}); 1_000_000]}));
    assert_refused(&k, PODS, &empty_containers, "JSON objects");
    for manifest in [ingress(), doubling_pod(), ownerless_set()] {
        k.ok_with(&["create", "--validate=false", "-f", "-"], &manifest.to_string());
    }
    wait_for_event(&k, "hosts", "RouteTooLarge");
    k.wait_for_output(TIMEOUT, &["get", "pod", "doubling"], &["CreateContainerConfigError"]);
    assert_serves(&k, "second");

    up.stop(Signal::KILL);
    let up = start_capped(&data, &[]);
    let k = up.kubectl();
    assert_serves(&k, "third");
    k.ok(&["delete", "ingress/hosts", "pod/doubling"]);
}

/// Writes objects past the API, as an earlier release has stored them.
#[tokio::main(flavor = "current_thread")]
async fn store(file: &Path, objects: Vec<Object>) {
    let store = SqlStore::sqlite(file).await.expect("it opens");
    for mut object in objects {
        let meta = object.meta_mut();
        meta.uid = meta.name.as_str().into();
        meta.creation_timestamp = Some(Time::from_secs(1));
        let txn = Txn::create(object.key(), object, Time::from_micros(jiff::Timestamp::now().as_microsecond()));
        store.commit(vec![txn]).await.expect("it responds").remove(0).expect("the name is free");
    }
    store.close().await;
}

#[test]
fn stored_objects_that_are_too_large_are_set_aside_and_can_be_deleted() {
    let data = Arc::new(tempfile::tempdir().expect("a directory"));
    let file = data.path().join("objects.sqlite");
    let objects = vec![
        NETWORK_POLICY.object(policy(40_000)).expect("a policy"),
        Object::from_value(Kind::ReplicaSet, replica_set()).expect("a set"),
        Object::from_value(Kind::Pod, pod_with_terms()).expect("a pod"),
    ];
    store(&file, objects);
    let up = start_capped(&data, &[&format!("--store=sqlite:{}", file.display())]);
    let k = up.kubectl();
    assert_serves(&k, "web");

    for (object, reason) in [
        ("networkpolicy/peers", "PolicyTooLarge"),
        ("replicaset/copies", "ObjectTooLarge"),
        ("pod/terms", "ObjectTooLarge"),
    ] {
        wait_for_event(&k, object.split_once('/').expect("a kind and a name").1, reason);
        let why = steer(up.kubeconfig(), &["why", object, "-o", "json"]);
        assert!(why.stdout.contains(reason), "{why}");
    }
    assert_eq!(k.ok(&["get", "pods", "--selector=app=copies", "--output=name"]), "");
    assert_eq!(k.ok(&["get", "pod", "terms", "--output=jsonpath={.spec.nodeName}"]), "");
    k.fails(&["scale", "replicaset/copies", "--replicas=5001"], &["Steersman's limit is"]);
    k.ok(&["label", "replicaset/copies", "seen=yes"]);
    k.ok(&["delete", "--cascade=foreground", "networkpolicy/peers", "replicaset/copies", "pod/terms"]);
}
