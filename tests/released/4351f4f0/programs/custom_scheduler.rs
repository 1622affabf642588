use std::sync::Arc;
use std::time::Duration;
use steersman::domain::Pod;
use steersman::domain::ports::{NodeView, Placement, Scheduler};
use steersman::{Cluster, Scheduling};

struct LastNode;

impl Scheduler for LastNode {
    fn place(&self, _: &Pod, nodes: &dyn NodeView) -> Placement {
        match nodes.nodes().last() {
            Some((node, _)) => Placement::Node(node.metadata.name.clone()),
            None => Placement::Unschedulable("there is no node".into()),
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let scheduling = Scheduling::default().placed_by(Arc::new(LastNode));
    let cluster = Cluster::builder().nodes(0).simulated_nodes(3).scheduling(scheduling).start().await?;
    cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
    cluster.wait_for(("default", "p"), Duration::from_secs(30), |pod| pod.is_some_and(Pod::is_ready)).await?;
    println!("p runs on {}", cluster.get::<Pod>("default", "p").await?.spec.node_name);
    cluster.stop().await;
    Ok(())
}
