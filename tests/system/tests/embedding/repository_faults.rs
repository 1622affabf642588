//! A cluster on a repository with each kind of fault, for all pods or for those of one Deployment, across restarts.

use crate::WEB;
use crate::adapter_faults::health;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use steersman::domain::ports::*;
use steersman::domain::testing::pod;
use steersman::domain::{Deployment, Pod, Str};
use steersman::repositories::{InMemoryNodeRepository, InMemoryPodRepository};
use steersman::simulation::SimulatedCluster;
use steersman::{ApiError, Cluster, ClusterBuilder, Query};

/// Above the longest backoff of a controller.
const RECOVERY: Duration = Duration::from_secs(1200);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Refuses,
    Fails,
    Panics,
    Hangs,
    /// The call takes effect, and then fails.
    LosesReply,
}

const FAULTS: [Fault; 5] = [Fault::Refuses, Fault::Fails, Fault::Panics, Fault::Hangs, Fault::LosesReply];

#[derive(Default)]
struct Pods {
    saved: InMemoryPodRepository,
    /// The fault, and the start of the names that have it.
    fault: Mutex<Option<(Fault, &'static str)>>,
}

impl Pods {
    fn set(&self, fault: Option<(Fault, &'static str)>) {
        *self.fault.lock().expect("not poisoned") = fault;
    }

    fn fault_of(&self, name: &str) -> Option<Fault> {
        let (fault, prefix) = (*self.fault.lock().expect("not poisoned"))?;
        name.starts_with(prefix).then_some(fault)
    }

    async fn call<T>(
        &self,
        name: &str,
        call: impl Future<Output = Result<T, RepositoryError>>,
    ) -> Result<T, RepositoryError> {
        match self.fault_of(name) {
            None | Some(Fault::Refuses) => call.await,
            Some(Fault::Fails) => Err(RepositoryError::Unavailable("no route".into())),
            Some(Fault::Panics) => std::panic::resume_unwind(Box::new("a bug of the host")),
            Some(Fault::Hangs) => std::future::pending().await,
            Some(Fault::LosesReply) => call.await.and(Err(RepositoryError::Unavailable("connection reset".into()))),
        }
    }
}

#[async_trait::async_trait]
impl PodRepository for Pods {
    async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<Pod>>, RepositoryError> {
        self.call(name, self.saved.find(namespace, name)).await
    }
    async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<Pod>>, RepositoryError> {
        self.call("", self.saved.list(namespace)).await
    }
    async fn save(&self, pod: Pod) -> Result<Arc<Pod>, RepositoryError> {
        let name = pod.metadata.name.clone();
        if self.fault_of(&name) == Some(Fault::Refuses) {
            return Err(RepositoryError::Rejected("too long".into()));
        }
        self.call(&name, self.saved.save(pod)).await
    }
    async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError> {
        self.call(name, self.saved.remove(namespace, name)).await
    }
}

fn setup() -> (Arc<Pods>, ClusterBuilder) {
    let pods = Arc::new(Pods::default());
    let builder = Cluster::builder().nodes(0).simulated_nodes(2);
    (pods.clone(), builder.repositories(pods, Arc::new(InMemoryNodeRepository::new())))
}

/// Starts a cluster, runs a scenario, and ends the cluster as a crash would.
fn run(builder: &ClusterBuilder, scenario: impl AsyncFnOnce(&SimulatedCluster) + Send) {
    builder.clone().simulated_time(1).start().expect("starts").run(scenario).expect("ends");
}

fn deployment(name: &str, image: &str) -> String {
    WEB.replace("image: web", &format!("image: {image}")).replace("web", name)
}

/// Returns whether an application has exactly its three pods, ready and with this image.
fn serves(snapshot: &steersman::Snapshot, app: &str, image: &str) -> bool {
    let pods: Vec<_> = snapshot.all::<Pod>().filter(|pod| pod.metadata.name.starts_with(app)).collect();
    pods.len() == 3 && pods.iter().all(|pod| pod.is_ready() && pod.spec.containers[0].image == image)
}

async fn assert_same_pods(cluster: &SimulatedCluster, pods: &Pods) {
    cluster.sleep(Duration::from_secs(150)).await;
    let uids = |pods: Vec<Arc<Pod>>| pods.iter().map(|pod| pod.metadata.uid.clone()).collect::<BTreeSet<_>>();
    let served = cluster.list::<Pod>(&Query::all()).await.expect("listed");
    assert_eq!(uids(pods.list(None).await.expect("listed")), uids(served));
    assert_eq!(cluster.diagnose().await.findings, []);
}

async fn assert_repository_is_named(cluster: &SimulatedCluster, fault: Fault) {
    let findings = cluster.diagnose().await.findings;
    assert!(findings.iter().any(|finding| finding.cause.contains("PodRepository")), "{fault:?}: {findings:?}");
}

#[test]
fn the_pods_of_one_deployment_hold_up_no_other() {
    // A quota puts the pods of both into one transaction.
    let quota = "{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {pods: '20'}}}";
    for (fault, first) in FAULTS.into_iter().flat_map(|fault| [(fault, ""), (fault, quota)]) {
        let (pods, builder) = setup();
        run(&builder, async |cluster| {
            pods.set(Some((fault, "bad")));
            let manifest = [first, &deployment("bad", "v1"), &deployment("good", "v1")].join("\n---\n");
            cluster.apply(&manifest).await.expect("applied");
            let limit = Duration::from_secs(10);
            cluster.until(&format!("good runs: {fault:?}"), limit, |it| serves(it, "good", "v1")).await.expect("runs");
            if fault == Fault::Hangs {
                cluster.sleep(CALL_TIMEOUT).await;
            }
            assert_repository_is_named(cluster, fault).await;

            pods.set(None);
            cluster.until("bad runs", RECOVERY, |it| serves(it, "bad", "v1")).await.expect("runs");
            assert_same_pods(cluster, &pods).await;
        });
    }
}

#[test]
fn a_pod_whose_calls_keep_hanging_does_not_delay_later_workloads() {
    let (pods, builder) = setup();
    run(&builder, async |cluster| {
        pods.set(Some((Fault::Hangs, "bad")));
        cluster.apply(&deployment("bad", "v1")).await.expect("applied");
        // From the first call until well after the workload has had the full timeout again.
        for number in 0..80 {
            let name = format!("good{number}");
            cluster.apply(&deployment(&name, "v1")).await.expect("applied");
            cluster.until(&name, Duration::from_secs(6), |it| serves(it, &name, "v1")).await.expect("runs");
            cluster.delete::<Deployment>("default", &name).await.expect("deleted");
            cluster.sleep(Duration::from_secs(3)).await;
        }
        pods.set(None);
        cluster.until("bad runs", RECOVERY, |it| serves(it, "bad", "v1")).await.expect("runs");
    });
}

#[test]
fn a_running_pod_whose_calls_begin_to_hang_does_not_delay_other_writes() {
    let (pods, builder) = setup();
    run(&builder, async |cluster| {
        cluster.apply(&deployment("bad", "v1")).await.expect("applied");
        cluster.until("bad runs", RECOVERY, |it| serves(it, "bad", "v1")).await.expect("runs");
        pods.set(Some((Fault::Hangs, "bad")));
        cluster.delete::<Deployment>("default", "bad").await.expect("deleted");
        for number in 0..20 {
            let name = format!("good{number}x");
            cluster.apply(&deployment(&name, "v1")).await.expect("applied");
            cluster.until(&name, Duration::from_secs(6), |it| serves(it, &name, "v1")).await.expect("runs");
            cluster.delete::<Deployment>("default", &name).await.expect("deleted");
            cluster.sleep(Duration::from_secs(3)).await;
        }
        pods.set(None);
        cluster.until("no pod is left", RECOVERY, |it| it.all::<Pod>().next().is_none()).await.expect("deleted");
        assert_same_pods(cluster, &pods).await;
    });
}

#[test]
fn an_outage_is_diagnosed_and_ends_with_a_restart_of_the_repository() {
    for fault in FAULTS {
        let (pods, builder) = setup();
        run(&builder, async |cluster| {
            cluster.apply(&deployment("app", "v1")).await.expect("applied");
            cluster.until("v1 runs", RECOVERY, |it| serves(it, "app", "v1")).await.expect("runs");
            pods.set(Some((fault, "")));
            cluster.apply(&deployment("app", "v2")).await.expect("applied");
            cluster.sleep(Duration::from_secs(12)).await;
            assert!(serves(&cluster.snapshot(), "app", "v1"), "{fault:?}");
            assert_repository_is_named(cluster, fault).await;

            pods.set(None);
            cluster.until("v2 runs", RECOVERY, |it| serves(it, "app", "v2")).await.expect("runs");
            assert_same_pods(cluster, &pods).await;
        });
    }
}

#[test]
fn a_cluster_that_has_crashed_during_a_fault_returns_with_the_next_image() {
    for (fault, prefix) in FAULTS.into_iter().flat_map(|fault| [(fault, ""), (fault, "app")]) {
        let (pods, builder) = setup();
        run(&builder, async |cluster| {
            cluster.apply(&deployment("app", "v1")).await.expect("applied");
            cluster.until("v1 runs", RECOVERY, |it| serves(it, "app", "v1")).await.expect("runs");
            pods.set(Some((fault, prefix)));
            cluster.apply(&deployment("app", "v2")).await.expect("applied");
            cluster.sleep(Duration::from_secs(30)).await;
        });
        pods.set(None);
        run(&builder, async |cluster| {
            cluster.sleep(Duration::from_secs(10)).await;
            cluster.apply(&deployment("app", "v3")).await.expect("applied");
            let rolls = |snapshot: &steersman::Snapshot| {
                let ready = snapshot.all::<Pod>().filter(|pod| pod.is_ready() && pod.is_active()).count();
                assert!(ready >= 3, "{fault:?}: only {ready} pods serve");
                serves(snapshot, "app", "v3")
            };
            cluster.until("v3 has replaced all others", RECOVERY, rolls).await.expect("runs");
            assert_same_pods(cluster, &pods).await;
        });
    }
}

#[test]
fn a_rejection_is_no_outage() {
    let (pods, builder) = setup();
    run(&builder, async |cluster| {
        pods.set(Some((Fault::Refuses, "bad")));
        let error = cluster.create(pod("bad", 1)).await.expect_err("refused");
        assert!(matches!(&error, ApiError::Forbidden { message, .. } if message.ends_with("too long")), "{error:?}");
        let passed_on = cluster.pod_repository().save(pod("bad", 1)).await;
        assert!(matches!(passed_on, Err(RepositoryError::Rejected(_))), "{passed_on:?}");
        assert_eq!(cluster.diagnose().await.findings, []);
    });
}

#[tokio::test(start_paused = true)]
async fn a_server_is_not_ready_during_an_outage() {
    let (pods, builder) = setup();
    let cluster = builder.start().await.expect("starts");
    pods.set(Some((Fault::Fails, "")));
    cluster.create(pod("p", 1)).await.expect_err("fails");
    tokio::time::sleep(Duration::from_secs(12)).await;
    assert_eq!([health(&cluster, "/readyz").await.0, health(&cluster, "/livez").await.0], [503, 200]);
    pods.set(None);
    tokio::time::sleep(Duration::from_secs(40)).await;
    assert_eq!(health(&cluster, "/readyz").await.0, 200);
    cluster.stop().await;
}
