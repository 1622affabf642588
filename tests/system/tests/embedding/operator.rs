//! An operator written with kube-rs, running against a cluster in the same process. For every
//! ConfigMap with the label `greeting` it maintains a Deployment with the requested number of pods,
//! and writes back how many are ready.

use crate::TIMEOUT;
use futures_util::StreamExt as _;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::api::{AttachParams, Patch, PatchParams, PostParams};
use kube::runtime::controller::Action;
use kube::runtime::{Controller, watcher};
use kube::{Api, Client, Resource as _, ResourceExt as _};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use steersman::{Cluster, Query, domain};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

async fn reconcile(map: Arc<ConfigMap>, client: Arc<Client>) -> Result<Action, kube::Error> {
    let namespace = map.namespace().unwrap_or_default();
    let name = map.name_any();
    let client = Client::clone(&client);
    let wanted: i32 = map.data.as_ref().and_then(|data| data.get("greeters")?.parse().ok()).unwrap_or(0);
    let deployments: Api<Deployment> = Api::namespaced(client.clone(), &namespace);
    let owner = map.controller_owner_ref(&()).expect("it is stored");
    let deployment = json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "ownerReferences": [owner]},
        "spec": {
            "replicas": wanted,
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{"name": "greeter", "image": "greeter"}]},
            },
        },
    });
    let applied = deployments.patch(&name, &PatchParams::apply("greeter"), &Patch::Apply(&deployment)).await?;
    let ready = applied.status.and_then(|status| status.ready_replicas).unwrap_or(0);
    let patch = json!({"metadata": {"annotations": {"greeters-ready": ready.to_string()}}});
    let maps: Api<ConfigMap> = Api::namespaced(client, &namespace);
    maps.patch(&name, &PatchParams::default(), &Patch::Merge(&patch)).await?;
    Ok(Action::await_change())
}

async fn operate(client: Client) {
    let labelled = watcher::Config::default().labels("greeting");
    Controller::new(Api::<ConfigMap>::all(client.clone()), labelled)
        .owns(Api::<Deployment>::all(client.clone()), watcher::Config::default())
        .run(reconcile, |_, error, _| panic!("the operator failed: {error}"), Arc::new(client))
        .for_each(async |_| {})
        .await;
}

#[tokio::test]
async fn an_operator_runs_against_a_cluster_in_its_own_process() {
    let cluster = Cluster::builder().simulated_nodes(2).start().await.expect("starts");
    let client = cluster.kube_client();
    let operator = tokio::spawn(operate(client.clone()));
    let maps: Api<ConfigMap> = Api::default_namespaced(client);
    let map = serde_json::from_value(
        json!({"metadata": {"name": "hello", "labels": {"greeting": ""}}, "data": {"greeters": "2"}}),
    );
    maps.create(&PostParams::default(), &map.expect("a map")).await.expect("created");

    let reports_ready = |ready: &'static str| {
        move |map: Option<&domain::ConfigMap>| {
            map.is_some_and(|map| map.metadata.annotations.get("greeters-ready").is_some_and(|n| n == ready))
        }
    };
    cluster.wait_for(("", "hello"), TIMEOUT, reports_ready("2")).await.expect("two greet");
    let patch = json!({"data": {"greeters": "5"}});
    maps.patch("hello", &PatchParams::default(), &Patch::Merge(&patch)).await.expect("patched");
    cluster.wait_for(("", "hello"), TIMEOUT, reports_ready("5")).await.expect("five greet");

    // The ConfigMap owns the Deployment, so the cluster's garbage collection removes it.
    maps.delete("hello", &Default::default()).await.expect("deleted");
    let nothing = |snapshot: &steersman::Snapshot| {
        snapshot.all::<domain::Deployment>().count() + snapshot.all::<domain::Pod>().count() == 0
    };
    cluster.until("nothing is left", TIMEOUT, nothing).await.expect("in time");
    operator.abort();
    cluster.stop().await;
}

#[tokio::test]
async fn kube_clients_see_the_errors_of_the_api() {
    let cluster = Cluster::builder().start().await.expect("starts");
    let maps: Api<ConfigMap> = Api::default_namespaced(cluster.kube_client());
    let error = maps.get("none").await.expect_err("there is none");
    assert!(matches!(&error, kube::Error::Api(status) if status.code == 404 && status.is_not_found()), "{error}");
    let bad = serde_json::from_value(json!({"metadata": {"name": "B!"}})).expect("a map");
    let error = maps.create(&PostParams::default(), &bad).await.expect_err("no name");
    assert!(matches!(&error, kube::Error::Api(status) if status.code == 422 && status.is_invalid()), "{error}");
}

const CRON: &str = "
apiVersion: batch/v1
kind: CronJob
metadata: {name: report}
spec:
  schedule: '*/10 * * * *'
  successfulJobsHistoryLimit: 10
  jobTemplate:
    spec:
      template:
        metadata: {annotations: {steersman.io/simulated-run-for: 1m}}
        spec: {restartPolicy: Never, containers: [{name: main, image: report}]}
";

#[tokio::test(start_paused = true)]
async fn the_paused_clock_of_tokio_is_that_of_the_cluster() {
    let scheduling =
        steersman::Scheduling::default().placed_by(Arc::new(steersman::application::scheduling::DefaultScheduler));
    let cluster = Cluster::builder().nodes(0).simulated_nodes(1).scheduling(scheduling).start().await.expect("starts");
    let operator = tokio::spawn(operate(cluster.kube_client()));
    // The hour begins between two runs, when virtual time has overtaken real time.
    tokio::time::sleep(Duration::from_secs(600)).await;
    let until_between = 900 - cluster.clock().now().secs().unsigned_abs() % 600;
    tokio::time::sleep(Duration::from_secs(until_between)).await;
    cluster.apply(CRON).await.expect("applied");
    let map = "{apiVersion: v1, kind: ConfigMap, metadata: {name: hi, labels: {greeting: a}}, data: {greeters: '2'}}";
    cluster.apply(map).await.expect("applied");
    tokio::time::sleep(Duration::from_secs(3600)).await;

    let jobs = cluster.list::<domain::Job>(&Query::all()).await.expect("listed");
    assert_eq!(jobs.iter().filter(|job| job.finished().is_some()).count(), 6);
    let map = cluster.get::<domain::ConfigMap>("default", "hi").await.expect("read");
    assert_eq!(map.metadata.annotations.get("greeters-ready").map(|it| it.as_str()), Some("2"));
    let lease = cluster.get::<domain::Lease>("kube-node-lease", "simulated-0001").await.expect("read");
    assert!(cluster.clock().now().since(lease.spec.renew_time.expect("renewed").0) <= Duration::from_secs(40));
    assert_eq!(cluster.diagnose().await.findings, []);
    operator.abort();
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn only_the_chosen_controllers_run() {
    let error = Cluster::builder().controllers(&["-deploy"]).start().await.expect_err("unknown").to_string();
    assert!(error.contains("\"-deploy\"") && error.contains("deployment-controller"), "{error}");
    let all_but_one = Cluster::builder().controllers(&["*", "-deployment-controller"]);
    let only_one = Cluster::builder().api_server_only().controllers(&["garbage-collector-controller"]);
    for builder in [all_but_one, only_one] {
        let cluster = builder.start().await.expect("starts");
        cluster.apply(crate::WEB).await.expect("applied");
        let set_status = |web: &mut domain::Deployment| web.status.replicas = 7;
        let uid = cluster.edit_status("default", "web", set_status).await.expect("written").metadata.uid.clone();
        let owner = format!("{{apiVersion: apps/v1, kind: Deployment, name: web, uid: {uid}}}");
        let owned =
            format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: owned, ownerReferences: [{owner}]}}}}");
        cluster.apply(&owned).await.expect("applied");
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(cluster.get::<domain::Deployment>("default", "web").await.expect("read").status.replicas, 7);

        cluster.delete::<domain::Deployment>("default", "web").await.expect("deleted");
        let is_gone = |map: Option<&domain::ConfigMap>| map.is_none();
        cluster.wait_for(("default", "owned"), TIMEOUT, is_gone).await.expect("collected");
        cluster.stop().await;
    }
}

#[tokio::test]
async fn the_client_in_process_opens_streams() {
    let dir = tempfile::tempdir().expect("a folder");
    let builder = Cluster::builder().data_dir(dir.path()).shim(crate::shim()).default_runtime("process");
    let cluster = builder.start().await.expect("starts");
    let container = "{name: c, image: any, command: [cat], stdin: true}";
    let spec = format!("{{terminationGracePeriodSeconds: 0, containers: [{container}]}}");
    cluster
        .apply(&format!("{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {spec}}}"))
        .await
        .expect("applied");
    let pod = cluster.wait_for(("default", "p"), TIMEOUT, |pod| pod.is_some_and(domain::Pod::is_ready)).await;
    let address = pod.expect("ready").expect("there").status.pod_ip.clone();
    let pods: Api<Pod> = Api::default_namespaced(cluster.kube_client());
    let mut bytes = [0; 5];

    let mut executed = pods.exec("p", ["echo", "hello"], &AttachParams::default()).await.expect("exec");
    executed.stdout().expect("an output").read_exact(&mut bytes).await.expect("read");
    assert_eq!(&bytes, b"hello");
    assert!(pods.exec("missing", ["true"], &AttachParams::default()).await.is_err());

    let listener = tokio::net::TcpListener::bind((address.as_str(), 0)).await.expect("bound");
    let port = listener.local_addr().expect("an address").port();
    let mut forwarder = pods.portforward("p", &[port]).await.expect("port-forward");
    let mut stream = forwarder.take_stream(port).expect("a stream");
    stream.write_all(b"ports").await.expect("written");
    listener.accept().await.expect("accepted").0.read_exact(&mut bytes).await.expect("read");
    assert_eq!(&bytes, b"ports");
    cluster.stop().await;
}
