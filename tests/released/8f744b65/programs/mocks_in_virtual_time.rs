use std::sync::Arc;
use std::time::Duration;
use steersman::Cluster;
use steersman::domain::Pod;
use steersman::domain::ports::*;

const POD: &str = "{apiVersion: v1, kind: Pod, metadata: {name: p},
    spec: {containers: [{name: c, image: app, livenessProbe: {exec: {command: [alive]}}}]}}";

fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> { // in your crate: a #[test]
    let mut monitor = MockHealthMonitor::new();
    monitor.expect_check().return_const(Err(Unhealthy("connection refused".into())));

    // A mock cannot wait, so the cluster calls `changed` again until it returns another leadership.
    let leads = Leadership { term: 1, leader: None, is_self: true };
    let mut consensus = MockConsensus::new();
    consensus.expect_leadership().return_const(leads.clone());
    consensus.expect_changed().return_const(leads);

    let builder = Cluster::builder().simulated_nodes(1).health_monitor(Arc::new(monitor));
    let mut simulation = builder.consensus(Arc::new(consensus)).simulated_time(1).start()?;
    simulation.run(async |cluster| {
        cluster.apply(POD).await?;
        cluster.sleep(Duration::from_secs(120)).await;
        let pod = cluster.get::<Pod>("default", "p").await?;
        assert!(pod.status.container_statuses[0].restart_count.0 > 0);
        Ok(())
    })?
}
