//! One suite for the services and for a cluster, which must give the same results for the same input.

use futures_util::future::{join, join_all};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman::compat::{self, AsyncOrchestrator, AutoScalingConfig, NodeState, default_nodes};
use steersman::domain::healing::HealingKind;
use steersman::domain::ports::*;
use steersman::domain::{Node, Pod, PodPhase, Str};
use steersman::functions::{Context, Registry};
use steersman::repositories::{InMemoryNodeRepository, InMemoryPodRepository};
use steersman::services::{self, Finding, PodScheduler};
use steersman::simulation::SimulatedCluster;
use steersman::{Cluster, ClusterBuilder, Scheduling};

/// A repository of a host program: it takes time, and has no locks.
struct Slow(InMemoryPodRepository, Arc<dyn Clock>);

#[async_trait::async_trait]
impl PodRepository for Slow {
    async fn find(&self, namespace: &str, name: &str) -> Result<Option<Arc<Pod>>, RepositoryError> {
        self.0.find(namespace, name).await
    }
    async fn list(&self, namespace: Option<Str>) -> Result<Vec<Arc<Pod>>, RepositoryError> {
        self.0.list(namespace).await
    }
    async fn save(&self, pod: Pod) -> Result<Arc<Pod>, RepositoryError> {
        self.1.sleep(Duration::from_millis(10)).await;
        self.0.save(pod).await
    }
    async fn remove(&self, namespace: &str, name: &str) -> Result<(), RepositoryError> {
        self.0.remove(namespace, name).await
    }
}

enum Backend {
    Services(Box<services::AutoScaler>),
    Cluster(Box<AsyncOrchestrator>),
}

/// Three nodes with 15 cores each, behind either interface.
struct Subject {
    backend: Backend,
    pods: Arc<dyn PodRepository>,
    nodes: Arc<dyn NodeRepository>,
    scheduler: Option<Arc<dyn Scheduler>>,
    cluster: SimulatedCluster,
}

impl Subject {
    async fn services(cluster: &SimulatedCluster, scheduler: Option<Arc<dyn Scheduler>>) -> Self {
        let pods: Arc<dyn PodRepository> = Arc::new(Slow(InMemoryPodRepository::new(), cluster.handle().clock()));
        let nodes: Arc<dyn NodeRepository> = Arc::new(InMemoryNodeRepository::new());
        for number in 1..=3 {
            let node_id = format!("node-{number}");
            let node = compat::Node { node_id, state: NodeState::Ready, ..Default::default() };
            nodes.save(Node::from(node)).await.expect("saved");
        }
        let backend = Backend::Services(Box::new(services::AutoScaler::new(pods.clone(), nodes.clone())));
        Subject { backend, pods, nodes, scheduler, cluster: cluster.clone() }
    }

    fn cluster(cluster: &SimulatedCluster) -> Self {
        let k8s = AsyncOrchestrator::from(cluster);
        let pods = cluster.pod_repository();
        let nodes = cluster.node_repository();
        Subject { backend: Backend::Cluster(Box::new(k8s)), pods, nodes, scheduler: None, cluster: cluster.clone() }
    }

    async fn schedule(&self, pod: compat::Pod) -> Result<(), String> {
        if let Backend::Cluster(k8s) = &self.backend {
            return k8s.try_schedule_pod(pod).await.map(drop).map_err(|error| error.to_string());
        }
        // Each call has a service of its own, as the tasks of a program may have.
        let service = PodScheduler::new(self.pods.clone(), self.nodes.clone());
        let service = self.scheduler.iter().cloned().fold(service, PodScheduler::with_scheduler);
        service.schedule_pod(pod).await.map(drop).map_err(|error| error.to_string())
    }

    async fn configure(&self, min_replicas: u32, max_replicas: u32) -> Result<(), String> {
        let config =
            AutoScalingConfig { deployment_name: "app".into(), min_replicas, max_replicas, ..Default::default() };
        match &self.backend {
            Backend::Services(scaler) => scaler.try_configure_autoscaling(config).map_err(|error| error.to_string()),
            Backend::Cluster(k8s) => k8s.configure_autoscaling(config).await.map_err(|error| error.to_string()),
        }
    }

    async fn scale(&self) {
        match &self.backend {
            Backend::Services(scaler) => drop(scaler.check_autoscaling().await.expect("checked")),
            Backend::Cluster(_) => self.cluster.sleep(Duration::from_secs(30)).await,
        }
    }

    /// Returns the cores of the placed pods, by node.
    async fn cores(&self) -> BTreeMap<Str, i64> {
        let mut cores = BTreeMap::<Str, i64>::new();
        for pod in self.all().await.iter().filter(|pod| !pod.spec.node_name.is_empty()) {
            *cores.entry(pod.spec.node_name.clone()).or_default() += pod.requests().cpu_milli / 1000;
        }
        cores
    }

    async fn all(&self) -> Vec<Arc<Pod>> {
        self.pods.list(None).await.expect("listed")
    }

    async fn findings(&self) -> Vec<Finding> {
        services::HealthMonitor::new(self.pods.clone(), self.nodes.clone()).check_health().await.expect("checked")
    }

    /// Lets the only pod run into a crash loop. Without a cluster, the test is what runs it.
    async fn crash(&self) {
        if let Backend::Cluster(_) = self.backend {
            return self.cluster.sleep(Duration::from_secs(20)).await;
        }
        let mut pod = Pod::clone(&self.all().await[0]);
        let status = json!({
            "name": "main",
            "restartCount": pod.status.container("main").map_or(0, |status| status.restart_count.0),
            "state": {"waiting": {"reason": "CrashLoopBackOff"}},
            "lastState": {"terminated": {"exitCode": 1}},
        });
        pod.status.container_statuses = vec![serde_json::from_value(status).expect("a status")];
        self.pods.save(pod).await.expect("saved");
    }

    /// Heals the only pod until it is given up, and returns the actions.
    async fn heal(&self) -> Vec<HealingKind> {
        let events = if let Backend::Cluster(_) = self.backend {
            self.cluster.sleep(Duration::from_secs(1800)).await;
            self.cluster.healing_events(100).await.expect("listed")
        } else {
            let healer = services::SelfHealer::new(self.pods.clone(), self.nodes.clone());
            while let Some(finding) = self.findings().await.first() {
                healer.heal(finding).await.expect("healed");
                self.crash().await;
            }
            healer.healing_events(100).await
        };
        events.iter().map(|event| event.event_type).collect()
    }
}

/// Runs a case against the services, a cluster, and a cluster on repositories, and compares the results.
fn same<T: PartialEq + std::fmt::Debug + Send>(
    scheduler: Option<Arc<dyn Scheduler>>,
    case: impl AsyncFn(Subject) -> T + Sync,
) -> T {
    let functions = Registry::new();
    functions.register("broken", async |_: Context, (): ()| Err::<(), &str>("no luck")).expect("free");
    let builder =
        default_nodes().into_iter().fold(Cluster::builder().functions(functions), ClusterBuilder::declared_node);
    let builder = builder.scheduling(scheduler.iter().cloned().fold(Scheduling::default(), Scheduling::placed_by));
    let start = |builder: ClusterBuilder| builder.simulated_time(1).start().expect("starts");
    let of_services = start(builder.clone()).run(async |clock| case(Subject::services(clock, scheduler).await).await);
    let of_services = of_services.expect("ends");
    let pods = Arc::new(InMemoryPodRepository::new());
    for builder in [builder.clone(), builder.repositories(pods, Arc::new(InMemoryNodeRepository::new()))] {
        let of_cluster = start(builder).run(async |cluster| case(Subject::cluster(cluster)).await);
        assert_eq!(of_cluster.expect("ends"), of_services, "the cluster is on the left");
    }
    of_services
}

fn pod(id: &str, cpu_request: f64) -> compat::Pod {
    compat::Pod { pod_id: id.into(), name: "app".into(), cpu_request, ..Default::default() }
}

#[test]
fn replicas_become_pods() {
    let names = same(None, async |subject| {
        subject.schedule(compat::Pod { replicas: 3, ..pod("p", 10.0) }).await.expect("fits");
        assert_eq!(subject.cores().await.into_values().collect::<Vec<_>>(), [10, 10, 10]);
        subject.all().await.iter().map(|pod| pod.metadata.name.clone()).collect::<Vec<_>>()
    });
    assert_eq!(names, ["p", "p-2", "p-3"]);
}

#[test]
fn replicas_that_do_not_all_fit_leave_nothing() {
    same(None, async |subject| {
        let error = subject.schedule(compat::Pod { replicas: 4, ..pod("p", 10.0) }).await.expect_err("too many");
        assert!(error.contains("Insufficient cpu"), "{error}");
        assert_eq!(subject.all().await, []);
    });
}

#[test]
fn invalid_pods_are_rejected_with_their_field() {
    let error = same(None, async |subject| {
        for replicas in [0, u32::MAX] {
            let error = subject.schedule(compat::Pod { replicas, ..pod("p", 1.0) }).await.expect_err("invalid");
            assert!(error.contains("replicas") && error.contains("must be from 1 to"), "{error}");
        }
        let error = subject.schedule(pod("p", -4.0)).await.expect_err("invalid");
        assert_eq!(subject.all().await, []);
        error
    });
    assert!(error.contains("spec.containers[0].resources.requests[cpu]"), "{error}");
}

#[test]
fn invalid_limits_are_rejected_and_the_former_ones_stay() {
    let error = same(None, async |subject| {
        subject.schedule(pod("p", 1.0)).await.expect("fits");
        subject.configure(3, 5).await.expect("valid");
        let error = subject.configure(0, 0).await.expect_err("invalid");
        subject.scale().await;
        assert_eq!(subject.all().await.len(), 3);
        error
    });
    assert!(error.contains("spec.maxReplicas") && error.contains("spec.minReplicas"), "{error}");
}

#[tokio::test]
async fn the_autoscaler_reports_invalid_limits_and_keeps_the_last_pod() {
    let pods = Arc::new(InMemoryPodRepository::new());
    pods.save(pod("p", 1.0).into()).await.expect("saved");
    let scaler = services::AutoScaler::new(pods.clone(), Arc::new(InMemoryNodeRepository::new()));
    let none =
        AutoScalingConfig { deployment_name: "app".into(), min_replicas: 0, max_replicas: 0, ..Default::default() };
    scaler.configure_autoscaling(none);
    let scaling = scaler.check_autoscaling().await.expect("checked").remove(0);
    assert!(scaling.reason.contains("spec.maxReplicas"), "{scaling:?}");
    assert_eq!((scaling.to, pods.list(None).await.expect("listed").len()), (1, 1));
}

#[test]
fn concurrent_calls_overbook_no_node() {
    let placed = same(None, async |subject| {
        let results = join_all((0..6).map(|number| subject.schedule(pod(&format!("p{number}"), 10.0)))).await;
        assert_eq!(subject.cores().await.into_values().collect::<Vec<_>>(), [10, 10, 10]);
        results.iter().flatten().count()
    });
    assert_eq!(placed, 3);
}

#[test]
fn the_autoscaler_and_the_scheduler_do_not_take_the_same_room() {
    let cores = same(None, async |subject| {
        let fillers = compat::Pod { name: "other".into(), replicas: 2, ..pod("filler", 15.0) };
        subject.schedule(fillers).await.expect("fits");
        subject.schedule(pod("p", 7.0)).await.expect("fits");
        subject.configure(2, 2).await.expect("valid");
        let _either =
            join(subject.scale(), subject.schedule(compat::Pod { name: "late".into(), ..pod("q", 7.0) })).await;
        let mut cores: Vec<i64> = subject.cores().await.into_values().collect();
        cores.sort_unstable();
        cores
    });
    assert_eq!(cores, [14, 15, 15]);
}

#[test]
fn a_scheduler_of_the_host_cannot_overbook_a_node() {
    let mut scheduler = MockScheduler::new();
    scheduler.expect_place().return_const(Placement::Node("node-1".into()));
    let cores = same(Some(Arc::new(scheduler)), async |subject| {
        subject.schedule(pod("p", 10.0)).await.expect("fits");
        subject.schedule(pod("q", 10.0)).await.expect_err("the node is full");
        subject.cores().await
    });
    assert_eq!(cores, BTreeMap::from([("node-1".into(), 10)]));
}

#[test]
fn a_crash_loop_is_found_and_healed_on_each_node_in_turn() {
    let actions = same(None, async |subject| {
        subject.schedule(compat::Pod { container_image: "broken".into(), ..pod("p", 1.0) }).await.expect("fits");
        subject.crash().await;
        let findings = subject.findings().await;
        assert!(matches!(&findings[..], [Finding::Pod { reason, .. }] if reason == "exit code 1"), "{findings:?}");
        let actions = subject.heal().await;
        assert_eq!(subject.all().await[0].status.phase, PodPhase::Failed);
        [HealingKind::PodRestart, HealingKind::PodMove, HealingKind::PodFailure]
            .map(|kind| actions.iter().filter(|action| **action == kind).count())
    });
    assert_eq!(actions, [15, 2, 1]);
}
