//! A pod that closes its ports while a diagnosis is running, as many servers do between SIGTERM and their exit.

use super::client;
use crate::fixture::{Setup, TestEnv, check};
use async_trait::async_trait;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::reader::ServerReader;
use steersman_application::client::Propagation;
use steersman_diagnosis::{Collection, Reader, Subject, examine};
use steersman_domain::compose::RUN;
use steersman_domain::inspection::{Inspection, Query, Sockets};
use steersman_domain::{Key, Kind, Object, Pod};
use steersman_http::{ApiService, ServiceConfig};
use steersman_projects::diagnosis::ApiReader;

/// A change made to the pod after the diagnosis has listed it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    Label,
    Terminating,
    Gone,
    Recreated,
    Stopped,
    Restarted,
}

impl Change {
    async fn apply(self, env: &TestEnv) {
        match self {
            Change::Label => _ = env.edit(Kind::Pod, "web", |pod| pod["metadata"]["labels"]["team"] = json!("a")).await,
            Change::Terminating => env.delete(Kind::Pod, "web", Propagation::Background).await,
            Change::Gone => remove_pod(env).await,
            Change::Recreated => {
                remove_pod(env).await;
                start_pod(env).await;
            }
            Change::Stopped => request_run(env, "stop").await,
            Change::Restarted => {
                request_run(env, "stop").await;
                env.advance(Duration::from_secs(20)).await;
                request_run(env, "start:1").await;
                env.until("it is ready again", |state| state.get::<Pod>("web").is_some_and(has_restarted)).await;
            }
        }
    }
}

fn has_restarted(pod: &Pod) -> bool {
    pod.status.container_statuses.iter().all(|status| status.ready.0 && status.restart_count.0 == 1)
}

async fn start_pod(env: &TestEnv) {
    let container = json!({"name": "main", "image": "web:1", "ports": [{"containerPort": 80}]});
    let metadata = json!({"name": "web", "labels": {"app": "web"}});
    env.create(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}}))
        .await;
    env.until("the pod is ready", |state| state.available("web") == 1).await;
}

async fn remove_pod(env: &TestEnv) {
    env.delete(Kind::Pod, "web", Propagation::Background).await;
    env.until("the pod is gone", |state| state.pods("web").is_empty()).await;
}

async fn request_run(env: &TestEnv, request: &str) {
    env.edit(Kind::Pod, "web", |pod| pod["metadata"]["annotations"][RUN] = json!(request)).await;
}

/// Changes the pod just before it is inspected, and reports that it has no open port.
struct Racing<'a> {
    env: &'a TestEnv,
    inner: &'a dyn Reader,
    change: Change,
}

#[async_trait]
impl Reader for Racing<'_> {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        self.inner.list(collection).await
    }

    async fn inspect(&self, _: &Key, _: &Query) -> Option<Inspection> {
        self.change.apply(self.env).await;
        Some(Inspection { sockets: Some(Sockets::default()), ..Inspection::default() })
    }

    async fn latest(&self, pod: &Arc<Pod>) -> Option<Arc<Pod>> {
        self.inner.latest(pod).await
    }
}

#[derive(Clone, Copy, Debug)]
enum Side {
    Client,
    Server,
}

/// Returns the finding reasons of a diagnosis during which the pod changes.
fn reasons_after(change: Change, side: Side) -> Vec<String> {
    let mut reasons = Vec::new();
    let scenario = async |env: &mut TestEnv| {
        let spec = json!({"selector": {"app": "web"}, "ports": [{"port": 80}]});
        env.create(json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec})).await;
        start_pod(env).await;
        env.advance(Duration::from_secs(180)).await;

        let api = client(env, "", &Arc::default());
        let of_client = ApiReader::new(&api, &api);
        let service = ApiService::builder(env.api.clone(), ServiceConfig::default()).build();
        let of_server = ServerReader::new(service.server().clone());
        let inner: &dyn Reader = match side {
            Side::Client => &of_client,
            Side::Server => &of_server,
        };
        let subject = Subject::Namespaces(vec!["default".into()]);
        let diagnosis = examine(&Racing { env, inner, change }, &subject, of_client.now).await;
        reasons.extend(diagnosis.findings.into_iter().map(|finding| finding.reason));
    };
    check(Setup::default(), scenario, |_| {});
    reasons
}

#[test]
fn a_closed_port_is_reported_if_the_pod_keeps_running() {
    for side in [Side::Client, Side::Server] {
        assert_eq!(reasons_after(Change::Label, side), ["TargetPort"], "{side:?}");
    }
}

#[test]
fn a_closed_port_is_not_reported_if_the_pod_stops_during_the_diagnosis() {
    for side in [Side::Client, Side::Server] {
        for change in [Change::Terminating, Change::Gone, Change::Recreated, Change::Stopped, Change::Restarted] {
            let reasons = reasons_after(change, side);
            assert!(reasons.is_empty(), "{change:?} on the {side:?}: {reasons:?}");
        }
    }
}
