use std::sync::Arc;
use steersman::domain::ports::*;
use steersman::domain::testing::{node, pod};
use steersman::domain::{HorizontalPodAutoscaler, PodPhase, Probe};
use steersman::services::{self, DEPLOYMENT, PodScheduler};

#[tokio::main(flavor = "current_thread")] // in your crate: #[tokio::test]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut web = pod("web", 1);
    web.metadata.labels.insert(DEPLOYMENT, "web".into());
    web.status.phase = PodPhase::Running;
    web.status.pod_ip = "10.0.0.1".into();
    let mut container = (*web.spec.containers[0]).clone();
    container.liveness_probe = Some(Probe { exec: Some(Default::default()), failure_threshold: 1, ..Probe::default() }.into());
    web.spec.containers = vec![container.into()];
    let web = Arc::new(web);

    let mut pods = MockPodRepository::new();
    pods.expect_list().return_const(Ok(vec![web.clone()]));
    pods.expect_find().return_const(Ok(Some(web)));
    pods.expect_save().withf(|pod| pod.spec.node_name == "b").once().returning(|pod| Ok(Arc::new(pod)));
    pods.expect_save().withf(|pod| pod.status.phase == PodPhase::Failed).once().returning(|pod| Ok(Arc::new(pod)));
    let mut nodes = MockNodeRepository::new();
    nodes.expect_list().return_const(Ok(vec![Arc::new(node("a", 4)), Arc::new(node("b", 4))]));
    let pods = Arc::new(pods);
    let nodes = Arc::new(nodes);

    // The autoscaler adds a pod, on the node that the scheduler names.
    let mut scheduler = MockScheduler::new();
    scheduler.expect_place().return_const(Placement::Node("b".into()));
    let mut scaler = MockAutoScaler::new();
    scaler.expect_decide().returning(|_| ScaleDecision {
        replicas: Some(2),
        recommendation: None,
        reason: "busy".into(),
        conditions: vec![],
        current: vec![],
        failures: vec![],
    });
    let scheduler = PodScheduler::new(pods.clone(), nodes.clone()).with_scheduler(Arc::new(scheduler));
    let scaling = services::AutoScaler::from(scheduler).with_scaler(Arc::new(scaler));
    let mut config = HorizontalPodAutoscaler::default();
    config.metadata.namespace = "default".into();
    config.spec.scale_target_ref.name = "web".into();
    config.spec.max_replicas = 5;
    scaling.configure_autoscaling(config);
    assert_eq!(scaling.check_autoscaling().await?[0].to, 2);

    // A probe fails, and the healer gives up.
    let mut probes = MockHealthMonitor::new();
    probes.expect_check().return_const(Err(Unhealthy("connection refused".into())));
    let mut healer = MockSelfHealer::new();
    healer.expect_heal().return_const(HealDecision { remedy: Remedy::GiveUp, reason: "hopeless".into() });
    let findings = services::HealthMonitor::new(pods.clone(), nodes.clone()).with_probes(Arc::new(probes)).check_health().await?;
    let events = services::SelfHealer::new(pods, nodes).with_healer(Arc::new(healer)).heal(&findings[0]).await?;
    assert_eq!(events[0].action_taken, "hopeless");

    // Your own code on a consensus that has lost its quorum.
    let mut consensus = MockConsensus::new();
    consensus.expect_append().return_const(Err(ConsensusError::Unavailable("1 of 3 members".into())));
    assert!(consensus.append("decision".into()).await.is_err());
    Ok(())
}
