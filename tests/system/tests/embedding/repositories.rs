//! Clusters that keep their pods and nodes in the repositories of the host program.

use crate::{TIMEOUT, WEB};
use futures_util::future::{join, join_all};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use steersman::compat::{self, KubernetesOrchestrator};
use steersman::domain::ports::*;
use steersman::domain::testing::{node, pod};
use steersman::domain::{Namespace, Node, Pod, ResourceQuota, Str, Uid};
use steersman::repositories::{InMemoryNodeRepository, InMemoryPodRepository};
use steersman::simulation::{SimulatedCluster, Simulation};
use steersman::{Cluster, ClusterBuilder, Query, Storage};

/// What happens to the saves of pods whose names begin with `bad`.
#[derive(Clone, Copy, Debug, Default)]
enum Fault {
    #[default]
    None,
    Fails,
    Panics,
    Hangs,
    /// The pod is saved, but the response is lost.
    FailsAfterSaving,
    HangsAfterSaving,
}

#[derive(Default)]
struct Pods {
    saved: InMemoryPodRepository,
    fault: Mutex<Fault>,
}

impl Pods {
    fn set(&self, fault: Fault) {
        *self.fault.lock().expect("not poisoned") = fault;
    }

    async fn names(&self) -> Vec<Str> {
        self.list(None).await.expect("listed").iter().map(|pod| pod.metadata.name.clone()).collect()
    }
}

#[async_trait::async_trait]
impl PodRepository for Pods {
    async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<Pod>>, RepositoryError> {
        self.saved.find(namespace, name).await
    }
    async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<Pod>>, RepositoryError> {
        self.saved.list(namespace).await
    }
    async fn save(&self, pod: Pod) -> Result<Arc<Pod>, RepositoryError> {
        let fault = *self.fault.lock().expect("not poisoned");
        let fault = if pod.metadata.name.starts_with("bad") { fault } else { Fault::None };
        if matches!(fault, Fault::FailsAfterSaving | Fault::HangsAfterSaving) {
            self.saved.save(pod.clone()).await?;
        }
        match fault {
            Fault::None => self.saved.save(pod).await,
            Fault::Fails | Fault::FailsAfterSaving => Err(RepositoryError::Unavailable("no route".into())),
            Fault::Panics => panic!("a bug of the host"),
            Fault::Hangs | Fault::HangsAfterSaving => std::future::pending().await,
        }
    }
    async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError> {
        self.saved.remove(namespace, name).await
    }
    async fn acquire_lock(&self, lock: RepositoryLock) -> Result<Box<dyn Send + Sync>, RepositoryError> {
        self.saved.acquire_lock(lock).await
    }
}

/// Returns empty repositories, and a cluster on them with one node of 32 cores.
fn setup() -> (Arc<Pods>, Arc<InMemoryNodeRepository>, ClusterBuilder) {
    let pods = Arc::new(Pods::default());
    let nodes = Arc::new(InMemoryNodeRepository::new());
    let builder = Cluster::builder().nodes(0).simulated_nodes(1).repositories(pods.clone(), nodes.clone());
    (pods, nodes, builder)
}

fn simulate(builder: &ClusterBuilder) -> Simulation {
    builder.clone().simulated_time(1).start().expect("starts")
}

fn bound(name: &str, cores: u32) -> Pod {
    let mut pod = pod(name, cores);
    pod.spec.node_name = "node-1".into();
    pod
}

async fn becomes_ready(cluster: &SimulatedCluster, namespace: &str, name: &str) {
    cluster.wait_for((namespace, name), TIMEOUT, |pod| pod.is_some_and(Pod::is_ready)).await.expect("ready");
}

#[test]
fn the_repositories_have_each_acknowledged_write() {
    let (pods, nodes, builder) = setup();
    let scenario = async |cluster: &SimulatedCluster| {
        assert!(nodes.find("", "node-1").await.expect("read").is_some_and(|node| node.is_ready()));
        let created = cluster.create(pod("p", 1)).await.expect("created");
        assert_eq!(pods.find("default", "p").await.expect("read").expect("there").metadata.uid, created.metadata.uid);
        becomes_ready(cluster, "default", "p").await;
        assert!(pods.find("default", "p").await.expect("read").is_some_and(|pod| pod.is_ready()));
        cluster.delete::<Pod>("default", "p").await.expect("deleted");
        cluster.wait_for(("default", "p"), TIMEOUT, |pod: Option<&Pod>| pod.is_none()).await.expect("gone");
        assert!(pods.names().await.is_empty());
    };
    simulate(&builder).run(scenario).expect("ends");
}

#[test]
fn a_failed_write_leaves_no_trace_and_stops_nothing_else() {
    for (fault, cause) in [
        (Fault::Fails, "no route"),
        (Fault::FailsAfterSaving, "no route"),
        (Fault::Panics, "panicked: a bug of the host"),
        (Fault::Hangs, "did not respond within 10 s"),
        (Fault::HangsAfterSaving, "did not respond within 10 s"),
    ] {
        let (pods, _, builder) = setup();
        let scenario = async |cluster: &SimulatedCluster| {
            pods.set(fault);
            let error = cluster.create(bound("bad", 32)).await.expect_err("fails").to_string();
            assert!(error.contains("pod default/bad to the PodRepository") && error.contains(cause), "{error}");
            assert_eq!(cluster.find::<Pod>("default", "bad").await, Ok(None));
            cluster.create(pod("good", 32)).await.expect("created");
            becomes_ready(cluster, "default", "good").await;
            assert_eq!(pods.names().await, ["good"], "{fault:?}");
        };
        simulate(&builder).run(scenario).expect("ends");
    }
}

#[test]
fn a_write_can_be_repeated_after_its_response_was_lost() {
    let (pods, _, builder) = setup();
    let scenario = async |cluster: &SimulatedCluster| {
        pods.set(Fault::HangsAfterSaving);
        cluster.create(pod("bad", 1)).await.expect_err("fails");
        pods.set(Fault::None);
        let created = cluster.create(pod("bad", 1)).await.expect("created");
        let saved = pods.find("default", "bad").await.expect("read").expect("there");
        assert_eq!(saved.metadata.uid, created.metadata.uid);
    };
    simulate(&builder).run(scenario).expect("ends");
}

#[test]
fn a_hanging_repository_delays_no_other_kind_and_fails_all_writers_in_time() {
    let (pods, _, builder) = setup();
    let scenario = async |cluster: &SimulatedCluster| {
        pods.set(Fault::Hangs);
        let started = cluster.now();
        let writers = join_all((0..5).map(|number| cluster.create(pod(&format!("bad-{number}"), 1))));
        let other = async {
            cluster.sleep(Duration::from_secs(1)).await;
            cluster.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: c}}").await.expect("applied");
            cluster.now() - started
        };
        let (results, other) = join(writers, other).await;
        assert!(results.iter().all(Result::is_err));
        assert_eq!((other, cluster.now() - started), (Duration::from_secs(1), Duration::from_secs(10)));
    };
    simulate(&builder).run(scenario).expect("ends");
}

#[test]
fn replicas_are_taken_back_if_the_repository_refuses_one() {
    let mut pods = MockPodRepository::new();
    pods.expect_list().return_const(Ok(Vec::new()));
    pods.expect_save().withf(|pod| pod.metadata.name == "p").once().returning(|pod| Ok(Arc::new(pod)));
    pods.expect_save().once().return_const(Err(RepositoryError::Unavailable("the disk is full".into())));
    pods.expect_find().returning(|_, name| Ok((name == "p").then(|| Arc::new(pod("p", 1)))));
    let removed = Arc::new(Mutex::new(Vec::new()));
    let record = removed.clone();
    pods.expect_remove().returning(move |_, name| {
        record.lock().expect("not poisoned").push(name.to_owned());
        Ok(())
    });
    let mut nodes = MockNodeRepository::new();
    nodes.expect_list().return_const(Ok(Vec::new()));
    nodes.expect_save().returning(|node| Ok(Arc::new(node)));
    let builder = Cluster::builder().repositories(Arc::new(pods), Arc::new(nodes));
    let k8s = KubernetesOrchestrator::simulated("a", builder, 1).expect("starts");
    let error = k8s.try_schedule_pod(compat::Pod { pod_id: "p".into(), replicas: 2, ..Default::default() });
    assert!(error.expect_err("fails").to_string().contains("the disk is full"));
    assert_eq!(k8s.get_cluster_stats().total_pods, 0);
    assert_eq!(*removed.lock().expect("not poisoned"), ["p"]);
}

#[test]
fn a_restart_keeps_pods_with_their_room_and_a_new_owner_adopts_them() {
    let (pods, _, builder) = setup();
    let uids = async |cluster: &SimulatedCluster| -> BTreeSet<Uid> {
        cluster.sleep(Duration::from_secs(120)).await;
        let pods = cluster.list::<Pod>(&Query::all()).await.expect("listed");
        assert!(pods.iter().all(|pod| pod.is_ready()), "{pods:?}");
        pods.iter().map(|pod| pod.metadata.uid.clone()).collect()
    };
    let first = async |cluster: &SimulatedCluster| {
        cluster.apply(WEB).await.expect("applied");
        cluster.apply("{apiVersion: v1, kind: Namespace, metadata: {name: shop}}").await.expect("applied");
        let mut large = pod("large", 20);
        large.metadata.namespace = "shop".into();
        cluster.create(large).await.expect("created");
        uids(cluster).await
    };
    let before = simulate(&builder).run(first).expect("ends");
    assert_eq!(before.len(), 4);
    let second = async |cluster: &SimulatedCluster| {
        assert_eq!(uids(cluster).await, before, "without their Deployment");
        cluster.get::<Namespace>("", "shop").await.expect("restored");
        cluster.apply(WEB).await.expect("applied");
        assert_eq!(uids(cluster).await, before, "with a new one");
        // Only the ledger decides about a pod that names its node.
        assert_eq!(cluster.create(bound("late", 20)).await.expect("created").status.reason, "OutOfcpu");
        cluster.create(pod("small", 12)).await.expect("created");
        becomes_ready(cluster, "default", "small").await;
        assert_eq!(pods.names().await.len(), 6);
    };
    simulate(&builder).run(second).expect("ends");
}

#[tokio::test]
async fn the_repositories_win_over_a_store_that_persists() {
    let (pods, nodes, builder) = setup();
    let dir = tempfile::tempdir().expect("a folder");
    let builder = builder.simulated_nodes(0).storage(Storage::Sqlite(dir.path().join("objects.db")));
    nodes.save(node("node-1", 4)).await.expect("saved");
    let cluster = builder.clone().start().await.expect("starts");
    let quota = "{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {requests.cpu: '5'}}}";
    cluster.apply(quota).await.expect("applied");
    cluster.create(bound("old", 4)).await.expect("created");
    let handle = cluster.handle().clone();
    cluster.stop().await;
    let error = handle.create(pod("late", 1)).await.expect_err("stopped").to_string();
    assert!(error.contains("released its repositories"), "{error}");

    pods.remove("default", "old").await.expect("removed");
    pods.save(bound("new", 1)).await.expect("saved");
    let cluster = builder.start().await.expect("starts");
    assert_eq!(cluster.find::<Pod>("default", "old").await, Ok(None));
    let quota = cluster.get::<ResourceQuota>("default", "q").await.expect("kept");
    assert_eq!(quota.status.used.get("requests.cpu").map(|used| used.milli()), Some(1000));
    assert_eq!(cluster.create(bound("fits", 3)).await.expect("within the quota").status.reason, "");
    assert_eq!(cluster.create(bound("excess", 1)).await.expect("within the quota").status.reason, "OutOfcpu");
    let label = |pod: &mut Pod| drop(pod.metadata.labels.insert("tier", "web".into()));
    cluster.edit("default", "new", label).await.expect("a pod of the host is like any other");
    cluster.get::<Node>("", "node-1").await.expect("restored");
    cluster.stop().await;
}

#[test]
fn a_second_cluster_is_refused_until_the_first_has_ended() {
    let (_, _, builder) = setup();
    let first = simulate(&builder);
    let error = builder.clone().simulated_time(2).start().expect_err("in use").to_string();
    assert!(error.contains("if another cluster uses these `repositories`"), "{error}");
    drop(first);
    simulate(&builder);
}

#[tokio::test]
async fn the_start_names_what_is_at_fault() {
    let refusal = async |builder: ClusterBuilder| format!("{:?}", builder.start().await.expect_err("refused"));
    let (pods, nodes, builder) = setup();
    let postgres = Storage::Postgres("postgres://127.0.0.1:1/none".into());
    for storage in [Storage::Raft, postgres.clone()] {
        let error = refusal(builder.clone().storage(storage)).await;
        assert!(error.starts_with("`repositories` require a single server"), "{error}");
    }
    let error = builder.clone().servers(3).simulated_time(1).expect_err("refused");
    assert!(format!("{error:?}").starts_with("`repositories` require a single server"), "{error}");

    pods.save(pod("Not A Name", 1)).await.expect("saved");
    let error = refusal(builder).await;
    assert!(error.contains("`repositories` contain an invalid object") && error.contains("metadata.name"), "{error}");
    let error = refusal(Cluster::builder().repositories(Arc::new(MockPodRepository::new()), nodes)).await;
    assert!(error.contains("PodRepository, which panicked") && error.contains("list"), "{error}");

    let error = refusal(Cluster::builder().storage(postgres)).await;
    assert!(error.contains("`encryption-keys`"), "{error}");
}
