//! ReplicationControllers: adoption, scaling, quotas and deletion.

use crate::Web;
use crate::fixture::{Setup, check, key};
use serde_json::{Value, json};
use steersman_application::client::{Client as _, DeleteOptions};
use steersman_domain::Kind;
use steersman_domain::dynamic::builtin::REPLICATION_CONTROLLER;

fn controller(name: &str, replicas: i32) -> Value {
    let template = Web::default().deployment()["spec"]["template"].take();
    json!({"apiVersion": "v1", "kind": "ReplicationController", "metadata": {"name": name},
        "spec": {"replicas": replicas, "template": template}})
}

#[test]
fn a_replication_controller_adopts_scales_and_takes_its_pods_with_it() {
    check(
        Setup::default(),
        async |env| {
            let web = REPLICATION_CONTROLLER.key("default", "web");
            env.create(Web::default().pod("stray")).await;
            env.create(controller("web", 3)).await;
            let state = env.until("three are ready", |s| s.json(&web)["status"]["readyReplicas"] == 3).await;
            assert!(state.pods("web").iter().any(|pod| pod.metadata.name == "stray"), "{state}");
            let owners: Vec<_> = state.pods("web").iter().filter_map(|pod| pod.metadata.controller()).collect();
            assert_eq!(owners.len(), 3, "{state}");
            assert!(owners.iter().all(|owner| owner.kind == "ReplicationController" && owner.api_version == "v1"));

            env.create(controller("web", 1)).await;
            env.until("one is left", |s| s.pods("web").len() == 1 && s.json(&web)["status"]["replicas"] == 1).await;
            assert_eq!(env.state().await.json(&web)["status"]["observedGeneration"], 2);
            env.api.delete(&web, &DeleteOptions::default()).await.expect("deleted");
            env.until("the pod is collected", |s| s.pods("web").is_empty()).await;
        },
        |_| {},
    );
}

#[test]
fn quotas_count_replication_controllers_and_limit_their_pods() {
    check(
        Setup::default(),
        async |env| {
            let web = REPLICATION_CONTROLLER.key("default", "web");
            let quota = key(Kind::ResourceQuota, "few");
            env.create(controller("web", 0)).await;
            let hard = json!({"replicationcontrollers": "1", "pods": "1"});
            env.create(json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "few"}, "spec": {"hard": hard}})).await;
            let second = env.cluster.apply(&controller("second", 0).to_string()).await;
            assert!(second.is_err_and(|error| error.to_string().contains("exceeded quota: few")));

            env.create(controller("web", 2)).await;
            let failure =
                |s: &crate::history::State| s.json(&web)["status"]["conditions"][0]["reason"] == "FailedCreate";
            env.until("the second pod is refused", failure).await;
            env.api.delete(&web, &DeleteOptions::default()).await.expect("deleted");
            let unused = json!({"replicationcontrollers": "0", "pods": "0"});
            env.until("nothing is used", |s| s.json(&quota)["status"]["used"] == unused).await;
        },
        |_| {},
    );
}
