//! Autoscaling with a custom decision and custom intervals.

use std::sync::{Arc, Mutex};
use std::time::Duration;
use steersman::simulation::{SimulatedCluster, Simulation, size};
use steersman::{Autoscaling, Metrics};
use steersman_domain::ports::{AutoScaler, ContainerReading, MetricsSource, PodReading, ScaleDecision, ScaleInput};
use steersman_domain::{Deployment, HorizontalPodAutoscaler, MetricReport, Pod, Uid};

/// Sets the replicas to the number in the autoscaler's name.
struct ByName;

impl AutoScaler for ByName {
    fn decide(&self, input: &ScaleInput<'_>) -> ScaleDecision {
        let name = &input.autoscaler.metadata.name;
        let replicas = name.rsplit('-').next().and_then(|number| number.parse().ok());
        ScaleDecision {
            replicas,
            recommendation: None,
            reason: "its name says so".to_owned(),
            conditions: vec![("ScalingActive", true, "Named", format!("read off {name}"))],
            current: Vec::new(),
            failures: Vec::new(),
        }
    }
}

const BOTH: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: web}]}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: to-4}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  maxReplicas: 9
";

#[test]
fn the_host_can_set_a_custom_autoscaler_and_interval() {
    let autoscaling = Autoscaling::default().scaler(Arc::new(ByName)).sync(Duration::from_secs(1));
    let builder = Simulation::builder().seed(3).nodes(2, size(4, 8)).autoscaling(autoscaling);
    let mut simulation = builder.start().expect("it starts");
    simulation
        .run(async |cluster| {
            cluster.apply(BOTH).await.expect("applied");
            let began = cluster.now();
            let four = |web: Option<&Deployment>| web.is_some_and(|web| web.status.ready_replicas == 4);
            cluster.wait_for(("default", "web"), Duration::from_secs(60), four).await.expect("it is scaled");
            assert!(cluster.now() - began < Duration::from_secs(5));
            // With an interval of one second, manual changes are reverted as fast.
            cluster.edit::<Deployment>("default", "web", |web| web.spec.replicas = Some(1)).await.expect("edited");
            let one = |web: Option<&Deployment>| web.is_some_and(|web| web.spec.replicas == Some(1));
            cluster.wait_for(("default", "web"), Duration::from_secs(2), one).await.expect("seen");
            cluster.wait_for(("default", "web"), Duration::from_secs(5), four).await.expect("again");
            let hpa = cluster.get::<HorizontalPodAutoscaler>("default", "to-4").await.expect("there");
            assert_eq!(
                hpa.status.conditions.iter().find(|c| c.kind == "ScalingActive").map(|c| c.reason.as_str()),
                Some("Named")
            );
        })
        .expect("it ends");
}

const BY_QUEUE: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 0
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: web}]}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  minReplicas: 0
  maxReplicas: 9
  metrics:
  - type: External
    external:
      metric: {name: queue, selector: {matchLabels: {of: orders}}}
      target: {type: AverageValue, averageValue: '10'}
";

#[test]
fn a_reported_queue_metric_scales_from_and_to_zero() {
    let mut simulation = Simulation::builder().seed(4).nodes(2, size(4, 8)).start().expect("it starts");
    simulation
        .run(async |cluster| {
            cluster.apply(BY_QUEUE).await.expect("applied");
            let replicas = |wanted: i32| {
                move |web: Option<&Deployment>| web.is_some_and(|web| web.status.ready_replicas == wanted)
            };
            let report = async |length: i64| {
                let orders = MetricReport::external("default", "queue", length * 1000).label("of", "orders");
                cluster.report(orders).await.expect("taken");
                cluster.report(MetricReport::external("default", "queue", 9_000_000)).await.expect("another queue");
            };
            report(35).await;
            cluster.wait_for(("default", "web"), Duration::from_secs(60), replicas(4)).await.expect("a tenth each");
            // Scales down only after five minutes without a higher recommendation.
            let began = cluster.now();
            while cluster.now() - began < Duration::from_secs(400) {
                report(0).await;
                cluster.sleep(Duration::from_secs(20)).await;
            }
            cluster.wait_for(("default", "web"), Duration::from_secs(60), replicas(0)).await.expect("it sleeps");
            report(1).await;
            cluster.wait_for(("default", "web"), Duration::from_secs(60), replicas(1)).await.expect("it wakes");
        })
        .expect("it ends");
}

/// A test-controlled meter: the CPU usage of each pod so far, in core seconds; `None` simulates a
/// failure.
#[derive(Default)]
struct Meter(Mutex<(Vec<Uid>, Option<u64>)>);

#[async_trait::async_trait]
impl MetricsSource for Meter {
    async fn usage(&self) -> Vec<PodReading> {
        let state = self.0.lock().expect("no holder panics");
        let Some(seconds) = state.1 else { return Vec::new() };
        let reading = |pod: &Uid| {
            let name = "main".into();
            let container =
                ContainerReading { name, attempt: 0, cpu_nanos: seconds * 1_000_000_000, memory_bytes: Some(1 << 20) };
            PodReading { pod: pod.clone(), containers: vec![container] }
        };
        state.0.iter().map(reading).collect()
    }
}

const BY_CPU: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: web, resources: {requests: {cpu: 1}}}]}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  minReplicas: 2
  maxReplicas: 9
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 100}}}]
";

/// Returns the desired replicas, with reason and message of a condition.
async fn autoscaler_status(cluster: &SimulatedCluster, condition: &str) -> (Option<i32>, String, String) {
    let scaler = cluster.get::<HorizontalPodAutoscaler>("default", "web").await.expect("there");
    let condition = scaler.status.conditions.iter().find(|c| c.kind == condition).cloned().unwrap_or_default();
    let web = cluster.get::<Deployment>("default", "web").await.expect("there");
    (web.spec.replicas, condition.reason.to_string(), condition.message.to_string())
}

#[test]
fn metrics_that_vanish_or_go_backwards_scale_nothing() {
    let meter = Arc::new(Meter::default());
    let builder = Simulation::builder().seed(5).nodes(2, size(16, 8)).metrics(Metrics::Source(meter.clone()));
    let mut simulation = builder.start().expect("it starts");
    let done = simulation.run(async |cluster| {
        cluster.apply(BY_CPU).await.expect("applied");
        // Nodes read the meter every ten seconds; it changes between two readings.
        cluster.sleep(Duration::from_secs(15)).await;
        let pods = cluster.snapshot().all::<Pod>().map(|pod| pod.metadata.uid.clone()).collect::<Vec<_>>();
        // Each pod uses one core, which is the target.
        let mut used = 1000;
        let mut measure = async |steps: u64, each: i64| {
            for _ in 0..steps {
                used = u64::try_from(i64::try_from(used).expect("small") + each).expect("positive");
                *meter.0.lock().expect("no holder panics") = (pods.clone(), Some(used));
                cluster.sleep(Duration::from_secs(10)).await;
            }
        };
        measure(12, 10).await;
        let (replicas, reason, _) = autoscaler_status(cluster, "ScalingActive").await;
        assert_eq!((replicas, reason.as_str()), (Some(2), "ValidMetricFound"));

        // A counter that goes back, as after a replacement, counts as no usage and not as a huge
        // one.
        measure(12, -50).await;
        let (replicas, reason, message) = autoscaler_status(cluster, "ScalingActive").await;
        assert_eq!((replicas, reason.as_str()), (Some(2), "ValidMetricFound"), "{message}");

        meter.0.lock().expect("no holder panics").1 = None;
        cluster.sleep(Duration::from_secs(60)).await;
        let (replicas, reason, message) = autoscaler_status(cluster, "ScalingActive").await;
        assert_eq!((replicas, reason.as_str()), (Some(2), "FailedGetResourceMetric"));
        assert!(message.contains("unable to compute the replica count: failed to get cpu utilization"), "{message}");
    });
    done.expect("it ends");
}
