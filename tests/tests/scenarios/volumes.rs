//! Persistent volumes that bind pods to their nodes.

use crate::fixture::{Setup, check};
use crate::history::{History, State};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_application::client::Propagation;
use steersman_domain::meta::condition;
use steersman_domain::{Kind, PersistentVolume, PersistentVolumeClaim, Pod};

/// A StatefulSet `own` with a claim `data` per pod.
fn set(replicas: i32, when_scaled: &str) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "own"},
        "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": "own"}},
            "persistentVolumeClaimRetentionPolicy": {"whenScaled": when_scaled},
            "template": {"metadata": {"labels": {"app": "own"}}, "spec": {"containers": [{"name": "main", "image": "v1",
                "volumeMounts": [{"name": "data", "mountPath": "/data"}]}]}},
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"],
                "resources": {"requests": {"storage": "1Gi"}}}}]},
    })
}

/// Returns the volume of each claim and its node.
fn claim_locations(state: &State) -> BTreeMap<String, (String, String)> {
    let claims = state.all::<PersistentVolumeClaim>();
    let location = |claim: &PersistentVolumeClaim| {
        let volume = state.get::<PersistentVolume>(&claim.spec.volume_name)?;
        let name = volume.metadata.name.to_string();
        let node = volume.made_by()?.to_string();
        Some((claim.metadata.name.to_string(), (name, node)))
    };
    claims.filter_map(location).collect()
}

/// Every pod runs on the node that has its volume.
fn check_volume_affinity(history: &History) {
    let mut seen = 0;
    history.each(|step| {
        if !step.ends_transaction || !matches!(step.change.key().kind, Kind::Pod | Kind::PersistentVolume) {
            return;
        }
        let claim_locations = claim_locations(step.state);
        for pod in step.state.pods("own").iter().filter(|pod| !pod.spec.node_name.is_empty()) {
            for (_, claim) in pod.claims() {
                let node = claim_locations.get(claim.as_str()).map(|(_, node)| node.as_str());
                assert_eq!(node, Some(pod.spec.node_name.as_str()), "{}\n{}", pod.metadata.name, step.state);
                seen += 1;
            }
        }
    });
    assert!(seen > 0, "no pod had a claim");
}

fn ready(count: usize) -> impl Fn(&State) -> bool {
    move |state| state.pods("own").len() == count && state.available("own") == count
}

#[test]
fn a_pod_waits_for_the_node_that_has_its_volume() {
    let history = check(
        Setup::default(),
        async |env| {
            env.create(set(3, "Retain")).await;
            let state = env.until("all are ready", ready(3)).await;
            let first = claim_locations(&state);
            let node = first["data-own-1"].1.clone();
            env.cluster.lose_node(&node).expect("a node");
            env.advance(Duration::from_secs(900)).await;
            let uid = |state: &State| state.get::<Pod>("own-1").map(|pod| pod.metadata.uid.clone());
            assert_eq!(uid(&env.state().await), uid(&state), "a replacement could not start anywhere");
            let taint = json!({"key": "node.kubernetes.io/out-of-service", "value": "off", "effect": "NoExecute"});
            env.edit(Kind::Node, &node, |node| node["spec"]["taints"] = json!([taint])).await;
            let waits = |state: &State| {
                let pod = state.get::<Pod>("own-1").filter(|pod| pod.spec.node_name.is_empty());
                let reason = pod.and_then(|pod| condition(&pod.status.conditions, "PodScheduled"));
                reason.is_some_and(|reason| reason.message.contains("volume node affinity conflict"))
            };
            env.within(Duration::from_secs(900), "it waits for its volume", waits).await;
            env.edit(Kind::Node, &node, |node| node["spec"]["taints"] = json!([])).await;
            env.cluster.return_node(&node).expect("a node");
            let state = env.within(Duration::from_secs(120), "it is back", ready(3)).await;
            assert_eq!(claim_locations(&state), first);
        },
        |_| {},
    );
    check_volume_affinity(&history);
}

#[test]
fn claims_follow_the_retention_policy_despite_controller_crashes() {
    for (when_scaled, left) in [("Retain", 3), ("Delete", 1)] {
        let history = check(
            Setup::default(),
            async |env| {
                env.create(set(3, when_scaled)).await;
                env.with_crashing_controllers(1, "all are ready", ready(3)).await;
                let first = claim_locations(&env.state().await);
                env.edit(Kind::StatefulSet, "own", |set| set["spec"]["replicas"] = 1.into()).await;
                let volumes = |state: &State| state.all::<PersistentVolume>().count();
                let state =
                    env.with_crashing_controllers(1, "one is left", |s| ready(1)(s) && volumes(s) == left).await;
                assert!(state > 0, "no controller crashed");
                env.edit(Kind::StatefulSet, "own", |set| set["spec"]["replicas"] = 3.into()).await;
                let state = env.until("all are ready again", ready(3)).await;
                let again = claim_locations(&state);
                assert_eq!(again["data-own-0"], first["data-own-0"]);
                assert_eq!(again["data-own-2"] == first["data-own-2"], when_scaled == "Retain");
                env.delete(Kind::StatefulSet, "own", Propagation::Background).await;
                let state = env.until("the pods are gone", |s| s.pods("own").is_empty()).await;
                assert_eq!(claim_locations(&state), again, "the set says nothing of claims that go with it");
            },
            |_| {},
        );
        check_volume_affinity(&history);
    }
}

#[test]
fn a_foreground_deletion_removes_a_pod_with_an_ephemeral_volume() {
    check(
        Setup::default(),
        async |env| {
            let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
            let volume = json!({"name": "scratch", "ephemeral": {"volumeClaimTemplate": {"spec": claim}}});
            let spec = json!({"volumes": [volume], "containers": [{"name": "main", "image": "v1"}]});
            env.create(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "job"}, "spec": spec})).await;
            env.until("it is ready", |state| state.get::<Pod>("job").is_some_and(|pod| pod.is_ready())).await;
            env.delete(Kind::Pod, "job", Propagation::Foreground).await;
            env.until("the pod is gone", |state| state.get::<Pod>("job").is_none()).await;
            assert_eq!(env.state().await.all::<PersistentVolumeClaim>().count(), 0);
        },
        |_| {},
    );
}

#[test]
fn a_claim_gets_the_class_of_its_beta_annotation_if_that_exists() {
    check(
        Setup::default(),
        async |env| {
            let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "fast"},
                "provisioner": "steersman.io/local"});
            env.create(class).await;
            for (name, expected) in [("fast", "fast"), ("unknown", "local")] {
                let metadata = json!({"name": name, "annotations": {"volume.beta.kubernetes.io/storage-class": name}});
                let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
                let claim =
                    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec});
                let created = env.create(claim).await;
                assert_eq!(created.typed::<PersistentVolumeClaim>().expect("a claim").class(), expected);
            }
        },
        |_| {},
    );
}
