use std::sync::Arc;
use std::time::Duration;
use steersman::domain::Pod;
use steersman::domain::ports::{MockScheduler, Placement};
use steersman::{Cluster, Scheduling};

fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> { // in your crate: a #[test]
    let mut scheduler = MockScheduler::new();
    scheduler.expect_place().times(1..).return_const(Placement::Unschedulable("closed for the night".into()));

    let scheduling = Scheduling::default().placed_by(Arc::new(scheduler));
    let mut simulation = Cluster::builder().simulated_nodes(1).scheduling(scheduling).simulated_time(1).start()?;
    simulation.run(async |cluster| {
        cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
        cluster.sleep(Duration::from_secs(600)).await;
        let pod = cluster.get::<Pod>("default", "p").await?;
        assert!(pod.status.conditions.iter().any(|condition| condition.message.contains("closed for the night")));
        Ok(())
    })?
}
