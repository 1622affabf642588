//! Permissions of a joined node's agent.

use crate::fixture::{TestEnv, key, object, pod};
use crate::remote::TestServer;
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, DeleteOptions, Part, Selection, Write, WriteOptions};
use steersman_domain::ports::Scope;
use steersman_domain::selector::FieldSelector;
use steersman_domain::{Key, Kind, Lease, Node, Object, Pod, Resource as _, Stored, Uid};
use steersman_http::RemoteClient;

fn secret(name: &str) -> Value {
    json!({"metadata": {"name": name}, "stringData": {"password": "hush"}})
}

fn selection(kind: Kind, fields: &str) -> Selection {
    let scope = Scope { namespace: kind.info().namespaced.then(|| "default".into()), ..Scope::kind(kind) };
    Selection { scope, fields: FieldSelector::parse(fields).expect("parses"), ..Selection::default() }
}

/// Creates a pod that uses a Secret in its environment, bound to a node.
async fn bound(env: &TestEnv, name: &str, secret: &str, node: &str) -> Key {
    let mut value = pod(name, 1);
    let from = json!({"secretKeyRef": {"name": secret, "key": "password"}});
    value["spec"]["containers"][0]["env"] = json!([{"name": "PASSWORD", "valueFrom": from}]);
    let pod = env.create(Kind::Pod, value).await.key.clone();
    let bind = Write::Bind { pod: pod.clone(), uid: Uid::default(), node: node.into() };
    env.write(vec![bind]).await.pop().expect("an answer").expect("binds");
    pod
}

#[track_caller]
fn forbidden<T>(result: Result<T, ApiError>, reason: &str) {
    match result {
        Err(ApiError::Forbidden { message, .. }) => assert!(message.contains(reason), "{message}"),
        Err(other) => panic!("refused for another reason: {other}"),
        Ok(_) => panic!("allowed"),
    }
}

/// Updates the node object through the node's client.
async fn rewrite(client: &RemoteClient, change: impl FnOnce(&mut Node)) -> Result<(), ApiError> {
    let stored = client.get(&Key::cluster(Kind::Node, "n1")).await?;
    let mut node = Node::clone(stored.typed::<Node>().expect("a node"));
    change(&mut node);
    client.update(Node::into_object(Arc::new(node)), Part::Main, &WriteOptions::default()).await.map(|_| ())
}

/// Cluster and node must use the same timeout, since the fencing of unique pods depends on it.
#[tokio::test]
async fn a_renewed_lease_carries_the_grace_period() {
    let served = TestServer::new().await;
    let client = served.node("n1").await;
    let mut lease = Lease::default();
    (lease.metadata.name, lease.metadata.namespace) = ("n1".into(), "kube-node-lease".into());
    let object = |lease: &Lease| Lease::into_object(Arc::new(lease.clone()));
    let holds = |stored: &Stored| stored.typed::<Lease>().and_then(|lease| lease.spec.lease_duration_seconds);
    let options = WriteOptions::default();
    let created = client.create(object(&lease), &options).await.expect("taken");
    assert_eq!(holds(&created), Some(50));
    for (requested, granted) in [(None, Some(50)), (Some(90), Some(90)), (None, Some(50))] {
        lease.spec.lease_duration_seconds = requested;
        let renewed = client.update(object(&lease), Part::Main, &options).await.expect("taken");
        assert_eq!(holds(&renewed), granted);
    }
}

#[tokio::test]
async fn a_node_reads_only_what_its_pods_refer_to() {
    let served = TestServer::new().await;
    let env = &served.env;
    for name in ["mine", "other", "nobodys"] {
        env.create(Kind::Secret, secret(name)).await;
    }
    let client = served.node("n1").await;
    env.node("n1", 1000).await;
    env.node("n2", 1000).await;
    let reason = "no pod on node n1 refers to it";
    forbidden(client.get(&key(Kind::Secret, "mine")).await, reason);
    let first = bound(env, "a", "mine", "n1").await;
    let second = bound(env, "b", "mine", "n1").await;
    bound(env, "c", "other", "n2").await;
    client.get(&key(Kind::Secret, "mine")).await.expect("its pod refers to it");
    forbidden(client.get(&key(Kind::Secret, "other")).await, reason);
    forbidden(client.get(&key(Kind::Secret, "nobodys")).await, reason);
    forbidden(client.get(&key(Kind::Secret, "missing")).await, reason);
    forbidden(client.list(&selection(Kind::Secret, "")).await, "one by one");
    forbidden(client.list(&selection(Kind::Secret, "metadata.name!=mine")).await, "one by one");
    let own_secret = selection(Kind::Secret, "metadata.name=mine");
    let page = client.list(&own_secret).await.expect("one object");
    client.watch(&own_secret, page.revision).await.expect("one object");
    forbidden(client.watch(&selection(Kind::Secret, "metadata.name=other"), page.revision).await, reason);
    forbidden(client.list(&Selection { scope: Scope::kind(Kind::Secret), ..own_secret.clone() }).await, "one by one");
    forbidden(client.get(&key(Kind::ServiceAccount, "robot")).await, reason);

    let now = DeleteOptions { grace_period_seconds: Some(0), ..DeleteOptions::default() };
    env.api.delete(&first, &now).await.expect("goes");
    client.get(&key(Kind::Secret, "mine")).await.expect("the other pod still refers to it");
    env.api.delete(&second, &now).await.expect("goes");
    // The changes in between are compacted, so the references are read again.
    let head = env.api.head().await.expect("a head").revision;
    steersman_domain::ports::Store::compact(&*env.store, head).await.expect("compacts");
    forbidden(client.get(&key(Kind::Secret, "mine")).await, reason);
    bound(env, "d", "nobodys", "n1").await;
    client.get(&key(Kind::Secret, "nobodys")).await.expect("at once, when the pod is bound");
    served.stop().await;
}

#[tokio::test]
async fn a_node_writes_only_permitted_fields_of_its_objects() {
    let served = TestServer::new().await;
    let env = &served.env;
    let client = served.node("n1").await;
    let options = WriteOptions::default();
    let capacity = json!({"cpu": "1", "memory": "1Gi", "pods": "10"});
    let make = |name: &str, label: &str| {
        let labels = json!({label: "x"});
        object(Kind::Node, json!({"metadata": {"name": name, "labels": labels}, "status": {"allocatable": capacity}}))
    };
    let restricted = "node-restriction.kubernetes.io/vault";
    forbidden(client.create(make("n1", restricted), &options).await, restricted);
    forbidden(client.create(make("n2", "zone"), &options).await, "only its own objects");
    client.create(make("n1", "zone"), &options).await.expect("its own");
    let taint = |node: &mut Node| {
        let taint = json!([{"key": "gpu", "value": "yes", "effect": "NoSchedule"}]);
        node.spec.taints = serde_json::from_value(taint).expect("a taint");
    };
    env.update::<Node>(&Key::cluster(Kind::Node, "n1"), Part::Main, taint).await.expect("an operator may");
    rewrite(&client, |n| _ = n.metadata.labels.insert("zone", "b".into())).await.expect("a free label");
    forbidden(rewrite(&client, |n| _ = n.metadata.labels.insert(restricted, "b".into())).await, restricted);
    forbidden(rewrite(&client, |n| n.spec.taints.clear()).await, "may not change its taints");
    let node = env.typed::<Node>(&Key::cluster(Kind::Node, "n1")).await.expect("there");
    assert_eq!((node.spec.taints.len(), node.metadata.labels.contains_key(restricted)), (1, false));

    env.node("n2", 1000).await;
    let lift = |node: &mut Node| node.spec.taints.clear();
    env.update::<Node>(&Key::cluster(Kind::Node, "n1"), Part::Main, lift).await.expect("an operator may");
    let mine = bound(env, "a", "s", "n1").await;
    let other = bound(env, "b", "s", "n2").await;
    forbidden(client.get(&other).await, "not bound to node n1");
    forbidden(client.delete(&other, &DeleteOptions::default()).await, "not bound to node n1");
    forbidden(client.list(&selection(Kind::Pod, "")).await, "fieldSelector=spec.nodeName=n1");
    let page = client.list(&selection(Kind::Pod, "spec.nodeName=n1")).await.expect("its own");
    assert_eq!(page.items.len(), 1);
    let mut pod = Pod::clone(page.items[0].typed::<Pod>().expect("a pod"));
    pod.status.message = "at work".into();
    let status = |pod: &Pod| Object::Pod(Arc::new(pod.clone()));
    let written = client.update(status(&pod), Part::Status, &options).await.expect("its status");
    let mut pod = Pod::clone(written.typed::<Pod>().expect("a pod"));
    pod.metadata.labels.insert("app", "bank".into());
    forbidden(client.update(status(&pod), Part::Status, &options).await, "labels of a pod");
    forbidden(client.update(status(&pod), Part::Main, &options).await, "may only read and delete its pods");
    forbidden(client.list(&selection(Kind::Deployment, "")).await, "node agents may not do this");
    client.delete(&mine, &DeleteOptions::default()).await.expect("its own");
    served.stop().await;
}

#[tokio::test]
async fn a_node_renews_its_certificate_and_uses_it_for_new_connections() {
    let mut served = TestServer::new().await;
    let client = served.node("n1").await;
    let first = client.renew().await.expect("renewed");
    let second = client.renew().await.expect("again");
    assert!(first.certificate != second.certificate && first.key != second.key);
    let admin = served.client("admin", "system:masters");
    forbidden(admin.renew().await, "only nodes renew");
    let other = served.node("n2").await.renew().await.expect("renewed");
    // The server identifies the node by its client certificate.
    for name in ["n1", "n2"] {
        served.env.node(name, 1000).await;
    }
    let one = bound(&served.env, "a", "s", "n1").await;
    let two = bound(&served.env, "b", "s", "n2").await;
    client.show(served.authority.certificate(), &other).expect("a certificate");
    client.get(&one).await.expect("the connection that stands stays");
    served.restart().await;
    // The first request after a lost connection fails; the next one reconnects.
    if client.get(&two).await.is_err() {
        client.get(&two).await.expect("the new certificate is shown");
    }
    forbidden(client.get(&one).await, "not bound to node n2");
    served.stop().await;
}

#[tokio::test]
async fn a_node_reports_port_conflicts_but_cannot_redirect_traffic() {
    let served = TestServer::new().await;
    let env = &served.env;
    let client = served.node("n1").await;
    let ports = json!([{"port": 80}]);
    env.create(Kind::Service, json!({"metadata": {"name": "web"}, "spec": {"ports": ports}})).await;
    let write = async |status: Value| {
        let stored = client.get(&key(Kind::Service, "web")).await?;
        let mut value: Value = serde_json::from_slice(&stored.json()).expect("JSON");
        value["status"] = status;
        let service = Object::from_value(Kind::Service, value).expect("a service");
        client.update(service, Part::Status, &WriteOptions::default()).await.map(drop)
    };
    write(json!({"conditions": [{"type": "PortsBound", "status": "False"}]})).await.expect("it may say so");
    forbidden(write(json!({"loadBalancer": {"ingress": [{"ip": "10.0.0.1"}]}})).await, "PortsBound");
}
