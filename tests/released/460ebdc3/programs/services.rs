use std::sync::Arc;
use steersman::compat::{AutoScalingConfig, Node, NodeState, Pod};
use steersman::domain::ports::{NodeRepository as _, PodRepository as _};
use steersman::repositories::{InMemoryNodeRepository, InMemoryPodRepository};
use steersman::services::{AutoScaler, HealthMonitor, PodScheduler, SelfHealer};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let pods = Arc::new(InMemoryPodRepository::new());
    let nodes = Arc::new(InMemoryNodeRepository::new());
    for id in ["a", "b"] {
        nodes.save(Node { node_id: id.into(), state: NodeState::Ready, ..Node::default() }.into()).await?;
    }

    let scheduler = PodScheduler::new(pods.clone(), nodes.clone());
    scheduler.schedule_pod(Pod { pod_id: "pod-123".into(), name: "my-app".into(), ..Pod::default() }).await?;

    let auto_scaler = AutoScaler::new(pods.clone(), nodes.clone());
    auto_scaler.configure_autoscaling(AutoScalingConfig { deployment_name: "my-app".into(), ..Default::default() });
    auto_scaler.check_autoscaling().await?; // the default minimum is 2

    let mut lost = nodes.find("", "a").await?.ok_or("no node")?.as_ref().clone();
    lost.status.conditions[0].status = "Unknown".into();
    nodes.save(lost).await?;
    let healer = SelfHealer::new(pods.clone(), nodes.clone());
    for finding in HealthMonitor::new(pods.clone(), nodes).check_health().await? {
        healer.heal(&finding).await?;
    }
    assert_eq!(pods.list(None).await?.iter().filter(|pod| pod.spec.node_name == "b").count(), 2);
    Ok(())
}
