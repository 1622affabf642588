use steersman::Cluster;
use steersman::domain::ConfigMap;

fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> { // in your crate: a #[test]
    let mut simulation = Cluster::builder().servers(3).simulated_time(1)?;
    simulation.run(async |servers| {
        let first = servers.wait_for_leader().await;
        servers.server(first).apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: note}}").await?;
        servers.crash(first);
        let second = servers.wait_for_leader().await;
        assert!(servers.server(second).find::<ConfigMap>("default", "note").await?.is_some());
        Ok(())
    })?
}
