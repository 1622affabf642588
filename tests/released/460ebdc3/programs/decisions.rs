use std::sync::Arc;
use std::time::Duration;
use steersman::application::{autoscaling::HorizontalAutoScaler, healing::DefaultHealer};
use steersman::domain::{Pod, ports::*};
use steersman::{Autoscaling, Cluster, Healing, Scheduling};

struct Mine;

impl Scheduler for Mine {
    fn place(&self, _: &Pod, nodes: &dyn NodeView) -> Placement {
        match nodes.nodes().min_by_key(|(_, requested)| requested.pods) {
            Some((node, _)) => Placement::Node(node.metadata.name.clone()),
            None => Placement::Unschedulable("there is no node".into()),
        }
    }
}

impl AutoScaler for Mine {
    fn decide(&self, input: &ScaleInput<'_>) -> ScaleDecision {
        ScaleDecision { replicas: None, ..HorizontalAutoScaler.decide(input) }
    }
}

impl SelfHealer for Mine {
    fn heal(&self, _: &HealInput<'_>) -> HealDecision {
        HealDecision { remedy: Remedy::Restart, reason: "pods stay here".into() }
    }
    fn pace(&self, zone: &ZoneHealth) -> EvictionRate {
        DefaultHealer.pace(zone)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let cluster = Cluster::builder()
        .nodes(0)
        .simulated_nodes(2)
        .scheduling(Scheduling::default().placed_by(Arc::new(Mine)))
        .autoscaling(Autoscaling::default().scaler(Arc::new(Mine)))
        .healing(Healing::default().healer(Arc::new(Mine)))
        .start()
        .await?;
    cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
    cluster.wait_for(("default", "p"), Duration::from_secs(30), |pod| pod.is_some_and(Pod::is_ready)).await?;
    cluster.stop().await;
    Ok(())
}
