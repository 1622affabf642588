//! Adapters of a host program that panic, hang, or return what cannot be done. The live clusters run on a
//! runtime with one thread, which a blocked decision must not get.

use crate::{TIMEOUT, WEB};
use http_body_util::BodyExt as _;
use std::future::pending;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Duration;
use steersman::application::autoscaling::HorizontalAutoScaler;
use steersman::application::healing::DefaultHealer;
use steersman::application::scheduling::DefaultScheduler;
use steersman::domain::ports::*;
use steersman::domain::{Deployment, Event, HorizontalPodAutoscaler, Node, Object, Pod};
use steersman::simulation::{SimulatedCluster, Simulation};
use steersman::{Autoscaling, Cluster, ClusterBuilder, Handle, Healing, Metrics, Provisioner, Scheduling, Snapshot};
use steersman_domain::meta::condition;
use tower_service::Service as _;

const AUTOSCALER: &str = "
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, minReplicas: 3, maxReplicas: 5}
";

const CRASHING: &str = "
apiVersion: v1
kind: Pod
metadata:
  name: crashing
  annotations: {steersman.io/simulated-run-for: 10ms, steersman.io/simulated-exit-code: '1'}
spec: {containers: [{name: main, image: app}]}
";

fn builder() -> ClusterBuilder {
    Cluster::builder().nodes(0).simulated_nodes(1)
}

fn pod(name: &str, cores: u32) -> String {
    let container = format!("{{name: main, image: app, resources: {{requests: {{cpu: {cores}}}}}}}");
    format!("{{apiVersion: v1, kind: Pod, metadata: {{name: {name}}}, spec: {{containers: [{container}]}}}}")
}

async fn is_ready(cluster: &Handle, name: &str) {
    let ready = |pod: Option<&Pod>| pod.is_some_and(Pod::is_ready);
    cluster.wait_for(("default", name), TIMEOUT, ready).await.expect("the pod is ready");
}

async fn web_has(cluster: &Handle, replicas: i32) {
    let ready = |web: Option<&Deployment>| web.is_some_and(|web| web.status.ready_replicas == replicas);
    cluster.wait_for(("default", "web"), TIMEOUT, ready).await.expect("its pods are ready");
}

async fn has_warning(cluster: &Handle, object: &str, reason: &str, words: &str) {
    let exists = |snapshot: &Snapshot| {
        let mut events = snapshot.all::<Event>().filter(|event| event.involved_object.name == object);
        events.any(|event| event.kind == "Warning" && event.reason == reason && event.message.contains(words))
    };
    cluster.until(words, TIMEOUT, exists).await.expect("the event is recorded");
}

async fn eventually(what: &str, holds: impl AsyncFn() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, wait).await.expect(what);
}

pub(crate) async fn health(cluster: &Cluster, path: &str) -> (u16, String) {
    let request = http::Request::get(path).body(axum::body::Body::empty()).expect("a request");
    let response = cluster.http().call(request).await.expect("infallible");
    let code = response.status().as_u16();
    let body = response.into_body().collect().await.expect("whole").to_bytes();
    (code, String::from_utf8_lossy(&body).into())
}

/// The built-in decisions, with a function that runs in each and gets the name of its object.
struct Faulty<F>(F);

impl<F: Fn(&str) + Send + Sync> Scheduler for Faulty<F> {
    fn place(&self, pod: &Pod, nodes: &dyn NodeView) -> Placement {
        DefaultScheduler.place(pod, nodes)
    }

    fn place_batch(&self, pods: &[Arc<Pod>], nodes: &mut dyn BatchView) -> Vec<Decision> {
        // The fault comes after the index has changed.
        let decisions = DefaultScheduler.place_batch(pods, nodes);
        pods.iter().for_each(|pod| self.0(&pod.metadata.name));
        decisions
    }
}

impl<F: Fn(&str) + Send + Sync> AutoScaler for Faulty<F> {
    fn decide(&self, input: &ScaleInput<'_>) -> ScaleDecision {
        self.0(&input.autoscaler.metadata.name);
        ScaleDecision { replicas: Some(4), ..HorizontalAutoScaler.decide(input) }
    }
}

impl<F: Fn(&str) + Send + Sync> SelfHealer for Faulty<F> {
    fn heal(&self, input: &HealInput<'_>) -> HealDecision {
        self.0(&input.pod.metadata.name);
        HealDecision { remedy: Remedy::GiveUp, reason: "hopeless".into() }
    }

    fn pace(&self, zone: &ZoneHealth) -> EvictionRate {
        DefaultHealer.pace(zone)
    }
}

#[tokio::test]
async fn a_pod_that_makes_the_scheduler_panic_holds_up_no_other() {
    let is_broken = Arc::new(AtomicBool::new(true));
    let switch = is_broken.clone();
    let scheduler = Faulty(move |name: &str| assert!(name != "bad" || !switch.load(Ordering::Relaxed), "a bad pod"));
    let builder = builder().scheduling(Scheduling::default().placed_by(Arc::new(scheduler)));
    let cluster = builder.start().await.expect("starts");
    // The node has room for one of them, so the failed placement must not count.
    cluster.apply(&format!("{}\n---\n{}", pod("bad", 20), pod("good", 20))).await.expect("applied");
    is_ready(&cluster, "good").await;
    has_warning(&cluster, "bad", "FailedScheduling", "the scheduler panicked: a bad pod").await;
    assert_eq!(health(&cluster, "/livez").await.0, 200);

    cluster.delete::<Pod>("default", "good").await.expect("deleted");
    is_broken.store(false, Ordering::Relaxed);
    is_ready(&cluster, "bad").await;
    cluster.stop().await;
}

#[tokio::test]
async fn an_autoscaler_and_a_healer_that_panic_are_asked_again() {
    let is_broken = Arc::new(AtomicBool::new(true));
    let switch = is_broken.clone();
    let faulty = Arc::new(Faulty(move |name: &str| assert!(!switch.load(Ordering::Relaxed), "not for {name}")));
    let builder = builder().autoscaling(Autoscaling::default().scaler(faulty.clone()));
    let cluster = builder.healing(Healing::default().healer(faulty)).start().await.expect("starts");
    cluster.apply(&[WEB, AUTOSCALER, CRASHING].join("---")).await.expect("applied");
    has_warning(&cluster, "web", "DecisionPanicked", "not for web").await;
    has_warning(&cluster, "crashing", "DecisionPanicked", "not for crashing").await;
    web_has(&cluster, 3).await;

    is_broken.store(false, Ordering::Relaxed);
    web_has(&cluster, 4).await;
    let has_failed = |pod: Option<&Pod>| pod.is_some_and(Pod::is_terminal);
    cluster.wait_for(("default", "crashing"), TIMEOUT, has_failed).await.expect("the healer gives up");
    cluster.stop().await;
}

#[tokio::test]
#[allow(clippy::await_holding_lock, reason = "the lock blocks the decisions")]
async fn decisions_that_block_stop_neither_the_api_nor_other_controllers_nor_the_shutdown() {
    let gate = Arc::new(RwLock::new(()));
    let _closed = gate.write().expect("no holder panics");
    let blocked = Arc::new(AtomicUsize::new(0));
    let blocking = |names: &'static [&'static str]| {
        let gate = gate.clone();
        let blocked = blocked.clone();
        Arc::new(Faulty(move |name: &str| {
            if names.contains(&name) {
                blocked.fetch_add(1, Ordering::Relaxed);
                drop(gate.read());
            }
        }))
    };
    let builder = builder().scheduling(Scheduling::default().placed_by(blocking(&["stuck"])));
    let builder = builder.autoscaling(Autoscaling::default().scaler(blocking(&["web"])));
    let cluster = builder.healing(Healing::default().healer(blocking(&["crashing"]))).start().await.expect("starts");
    cluster.apply(&[WEB, AUTOSCALER, CRASHING].join("---")).await.expect("applied");
    eventually("autoscaler and healer block", async || blocked.load(Ordering::Relaxed) == 2).await;
    cluster.edit::<Deployment>("default", "web", |web| web.spec.replicas = Some(5)).await.expect("scaled");
    web_has(&cluster, 5).await;

    let stuck = cluster.apply(&pod("stuck", 1)).await.expect("applied").remove(0);
    let api = cluster.api().clone();
    let object: Object = stuck.object.clone();
    let dry_run = tokio::spawn(async move { api.predict(&object, &Default::default()).await });
    eventually("scheduler and dry run block", async || blocked.load(Ordering::Relaxed) == 4).await;
    cluster.edit::<Deployment>("default", "web", |web| web.spec.replicas = Some(1)).await.expect("scaled");
    web_has(&cluster, 1).await;
    tokio::time::timeout(TIMEOUT, cluster.stop()).await.expect("it stops");
    dry_run.abort();
}

#[tokio::test]
async fn a_server_whose_consensus_panics_is_not_live_until_its_loops_run_again() {
    struct Panicking(Arc<AtomicBool>);
    #[async_trait::async_trait]
    impl Consensus for Panicking {
        async fn state(&self) -> ConsensusState {
            pending().await
        }
        fn leadership(&self) -> Leadership {
            Leadership { term: 1, leader: Some(Member::default()), is_self: true }
        }
        async fn changed(&self, _: &Leadership) -> Leadership {
            assert!(!self.0.load(Ordering::Relaxed), "a secret");
            pending().await
        }
        async fn members(&self) -> Vec<Member> {
            Vec::new()
        }
        async fn append(&self, _: serde_json::Value) -> Result<u64, ConsensusError> {
            pending().await
        }
        async fn entries(&self, _: u64, _: usize) -> Result<Vec<LogEntry>, ConsensusError> {
            pending().await
        }
    }
    let is_broken = Arc::new(AtomicBool::new(true));
    let cluster = builder().consensus(Arc::new(Panicking(is_broken.clone()))).start().await.expect("starts");
    for path in ["/livez", "/readyz", "/healthz"] {
        let names_the_loop = async || {
            let (code, text) = health(&cluster, path).await;
            code == 503 && text.contains("the loop leader panicked") && !text.contains("secret")
        };
        eventually(path, names_the_loop).await;
    }
    is_broken.store(false, Ordering::Relaxed);
    cluster.apply(WEB).await.expect("applied");
    web_has(&cluster, 3).await;
    eventually("it is ready again", async || health(&cluster, "/readyz").await == (200, "ok".into())).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_probe_that_panics_neither_restarts_its_container_nor_disturbs_other_pods() {
    struct Monitor;
    #[async_trait::async_trait]
    impl HealthMonitor for Monitor {
        async fn check(&self, check: &HealthCheck) -> Result<(), Unhealthy> {
            assert!(check.container != "bad", "a bad container");
            Ok(())
        }
    }
    let cluster = builder().health_monitor(Arc::new(Monitor)).start().await.expect("starts");
    let probe = "{exec: {command: [check]}, failureThreshold: 1}";
    cluster
        .apply(&pod("bad", 1).replace("name: main", &format!("name: bad, livenessProbe: {probe}")))
        .await
        .expect("applied");
    has_warning(&cluster, "bad", "Unhealthy", "the health monitor panicked: a bad container").await;
    cluster
        .apply(&pod("good", 1).replace("image:", &format!("readinessProbe: {probe}, image:")))
        .await
        .expect("applied");
    is_ready(&cluster, "good").await;
    is_ready(&cluster, "bad").await;
    let bad = cluster.get::<Pod>("default", "bad").await.expect("there");
    assert_eq!(bad.status.container_statuses[0].restart_count.0, 0);
    cluster.stop().await;
}

#[tokio::test]
async fn a_provisioner_that_panics_is_asked_again_and_one_that_hangs_is_left() {
    struct Cloud(AtomicUsize);
    #[async_trait::async_trait]
    impl NodeProvisioner for Cloud {
        async fn nodes(&self) -> Result<Fleet, ProvisionError> {
            Ok(Fleet { turn: 0, nodes: Vec::new() })
        }
        async fn changed(&self, _: u64) {
            pending().await
        }
        async fn provision(&self, _: &NodeRequest) -> Result<(), ProvisionError> {
            assert!(self.0.fetch_add(1, Ordering::Relaxed) > 0, "the first call");
            pending().await
        }
        async fn restart(&self, _: &NodeRequest) -> Result<(), ProvisionError> {
            pending().await
        }
        async fn remove(&self, _: &str) -> Result<(), ProvisionError> {
            pending().await
        }
    }
    let cloud = Arc::new(Cloud(AtomicUsize::new(0)));
    let builder = builder().listen(([127, 0, 0, 1], 0).into()).provisioned_nodes(1, Provisioner::Own(cloud.clone()));
    let cluster = builder.start().await.expect("starts");
    eventually("it is asked again", async || cloud.0.load(Ordering::Relaxed) == 2).await;
    tokio::time::timeout(TIMEOUT, cluster.stop()).await.expect("it stops");
}

fn simulate(builder: ClusterBuilder, test: impl AsyncFnOnce(&SimulatedCluster) + Send) {
    let mut simulation: Simulation = builder.simulated_time(1).start().expect("starts");
    simulation.run(test).expect("ends");
}

#[test]
fn a_node_whose_metrics_hang_stays_ready() {
    struct Hanging;
    #[async_trait::async_trait]
    impl MetricsSource for Hanging {
        async fn usage(&self) -> Vec<PodReading> {
            pending().await
        }
    }
    simulate(builder().metrics(Metrics::Source(Arc::new(Hanging))), async |cluster| {
        let is_lost = |snapshot: &Snapshot| snapshot.all::<Node>().any(|node| !node.is_ready());
        cluster.until("a node is lost", 10 * TIMEOUT, is_lost).await.expect_err("never");
    });
}

#[test]
fn a_placement_that_cannot_be_done_is_reported() {
    let mut scheduler = MockScheduler::new();
    scheduler.expect_place().returning(|pod, _| match pod.metadata.name.as_str() {
        "lost" => Placement::Node("nowhere".into()),
        _ => Placement::Node("node-1".into()),
    });
    simulate(builder().scheduling(Scheduling::default().placed_by(Arc::new(scheduler))), async |cluster| {
        for (name, cores, words) in [("lost", 1, "\"nowhere\", which does not exist"), ("large", 99, "does not fit")] {
            cluster.apply(&pod(name, cores)).await.expect("applied");
            cluster.sleep(2 * TIMEOUT).await;
            has_warning(cluster, name, "FailedScheduling", words).await;
            let pod = cluster.get::<Pod>("default", name).await.expect("there");
            let scheduled = condition(&pod.status.conditions, "PodScheduled").expect("it is set");
            assert_eq!((scheduled.status.as_str(), scheduled.reason.as_str()), ("False", "SchedulerError"));
            let findings = cluster.why::<Pod>("default", name).await.expect("examined").findings;
            assert!(findings[0].reason == "SchedulerError" && findings[0].cause.contains(words), "{findings:?}");
        }
        assert_eq!(cluster.snapshot().all::<Event>().filter(|event| event.reason == "FailedScheduling").count(), 2);
        cluster.apply(&pod("good", 1)).await.expect("applied");
        is_ready(cluster, "good").await;
    });
}

#[test]
fn a_pod_that_the_scheduler_leaves_out_is_reported_and_tried_again() {
    struct Forgetful(AtomicBool);
    impl Scheduler for Forgetful {
        fn place(&self, pod: &Pod, nodes: &dyn NodeView) -> Placement {
            DefaultScheduler.place(pod, nodes)
        }

        fn place_batch(&self, pods: &[Arc<Pod>], nodes: &mut dyn BatchView) -> Vec<Decision> {
            let forgets = !pods.is_empty() && self.0.swap(false, Ordering::Relaxed);
            if forgets { Vec::new() } else { DefaultScheduler.place_batch(pods, nodes) }
        }
    }
    let scheduling = Scheduling::default().placed_by(Arc::new(Forgetful(AtomicBool::new(true))));
    simulate(builder().scheduling(scheduling), async |cluster| {
        cluster.apply(&pod("p", 1)).await.expect("applied");
        has_warning(cluster, "p", "FailedScheduling", "no decision").await;
        is_ready(cluster, "p").await;
    });
}

#[test]
fn a_custom_scheduler_gets_its_pods_volumes_bound_or_the_reason_reported() {
    /// Picks the first node, without assuming its pods.
    struct FirstNode;
    impl Scheduler for FirstNode {
        fn place(&self, _: &Pod, nodes: &dyn NodeView) -> Placement {
            let first = nodes.nodes().next().map(|(node, _)| Placement::Node(node.metadata.name.clone()));
            first.unwrap_or_else(|| Placement::Unschedulable("there is no node".into()))
        }

        fn place_batch(&self, pods: &[Arc<Pod>], nodes: &mut dyn BatchView) -> Vec<Decision> {
            let decide = |pod: &Arc<Pod>| {
                let placement = self.place(pod, nodes);
                Decision { pod: pod.clone(), placement, verdicts: NodeVerdicts::default(), nodes: nodes.node_count() }
            };
            pods.iter().map(decide).collect()
        }
    }
    const CLASS: &str = "{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: late}, \
        provisioner: steersman.io/local, volumeBindingMode: WaitForFirstConsumer}";
    let claim = |name: &str, class: &str| {
        let spec = format!(
            "storageClassName: {class}, accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Mi}}}}"
        );
        format!("{{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {{name: {name}}}, spec: {{{spec}}}}}")
    };
    let with_claim = |name: &str| {
        let volumes = format!("spec: {{volumes: [{{name: v, persistentVolumeClaim: {{claimName: {name}}}}}], ");
        pod(name, 0).replace("spec: {", &volumes)
    };
    simulate(builder().scheduling(Scheduling::default().placed_by(Arc::new(FirstNode))), async |cluster| {
        let claims = [CLASS.to_owned(), claim("present", "late"), claim("classless", "absent")];
        cluster.apply(&claims.join("\n---\n")).await.expect("applied");
        cluster.apply(&["present", "missing", "classless"].map(with_claim).join("\n---\n")).await.expect("applied");
        is_ready(cluster, "present").await;
        has_warning(cluster, "missing", "FailedScheduling", "\"missing\" not found").await;
        has_warning(cluster, "classless", "FailedScheduling", "volumes cannot be bound").await;

        cluster.apply(&claim("missing", "late")).await.expect("applied");
        is_ready(cluster, "missing").await;
    });
}

#[test]
fn a_struct_field_in_extra_is_rejected_instead_of_dropped() {
    simulate(builder(), async |cluster| {
        cluster.apply(&pod("stored", 0)).await.expect("applied");
        let stored = cluster.get::<Pod>("default", "stored").await.expect("exists");
        for (field, json) in [("hostUsers", "false"), ("hostNetwork", "true"), ("resources", "{}")] {
            let value = || serde_json::value::RawValue::from_string(json.to_owned()).expect("JSON");
            let mut new = Pod { spec: stored.spec.clone(), ..Pod::default() };
            new.metadata.name = "new".into();
            new.spec.extra.insert(field, value());
            let created = cluster.create(new).await;
            let edited = cluster.edit("default", "stored", |pod: &mut Pod| pod.spec.extra.insert(field, value())).await;
            for error in [created, edited].map(|result| result.expect_err(field).to_string()) {
                assert!(error.contains(&format!("spec.{field}")) && error.contains("set the struct field"), "{error}");
            }
        }
    });
}

#[test]
fn an_invalid_number_of_replicas_is_reported_and_blamed_on_the_autoscaler() {
    let mut scaler = MockAutoScaler::new();
    scaler
        .expect_decide()
        .returning(|input| ScaleDecision { replicas: Some(-1), ..HorizontalAutoScaler.decide(input) });
    simulate(builder().autoscaling(Autoscaling::default().scaler(Arc::new(scaler))), async |cluster| {
        let web = WEB.replace("image: web", "image: web, resources: {requests: {cpu: 1}}");
        cluster.apply(&[&web, AUTOSCALER].join("---")).await.expect("applied");
        has_warning(cluster, "web", "InvalidDecision", "-1 replicas").await;
        cluster.sleep(10 * TIMEOUT).await;
        web_has(cluster, 3).await;
        let findings = cluster.why::<HorizontalPodAutoscaler>("default", "web").await.expect("examined").findings;
        assert!(findings[0].remedy.contains("Fix the AutoScaler"), "{findings:?}");
    });
}

#[test]
fn a_move_to_a_node_that_cannot_take_the_pod_changes_nothing() {
    let mut healer = MockSelfHealer::new();
    healer.expect_heal().returning(|input| {
        let remedy = match input.pod.status.container_statuses[0].restart_count.0 {
            0 => Remedy::Move("nowhere".into()),
            1 => Remedy::Move("small".into()),
            _ => Remedy::Restart,
        };
        HealDecision { remedy, reason: "a whim".into() }
    });
    simulate(builder().healing(Healing::default().healer(Arc::new(healer))), async |cluster| {
        cluster.add_node("small", steersman::simulation::size(1, 1));
        cluster.apply(&pod("p", 2)).await.expect("applied");
        is_ready(cluster, "p").await;
        let uid = cluster.get::<Pod>("default", "p").await.expect("there").metadata.uid.clone();
        for words in [Some("\"nowhere\", which does not exist"), Some("insufficient cpu"), None] {
            cluster.crash_pod("default", "p", 1).await.expect("it runs");
            cluster.sleep(2 * TIMEOUT).await;
            let pod = cluster.get::<Pod>("default", "p").await.expect("there");
            assert_eq!(pod.metadata.uid, uid);
            let failed = condition(&pod.status.conditions, "steersman.io/HealingFailed");
            assert_eq!(failed.is_some(), words.is_some());
            if let Some(words) = words {
                has_warning(cluster, "p", "InvalidDecision", words).await;
            }
        }
    });
}

#[test]
fn a_cluster_whose_runtime_has_ended_says_so() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let cluster = runtime().block_on(builder().start()).expect("starts");
    runtime().block_on(async {
        let (code, text) = health(&cluster, "/livez").await;
        assert!(code == 503 && text.contains("tokio runtime"), "{text}");
        let waited = cluster.until("anything happens", Duration::from_millis(10), |_| false).await;
        let error = waited.expect_err("nothing runs").to_string();
        assert!(error.contains("tokio runtime"), "{error}");
    });
}
