use std::time::Duration;
use steersman::Cluster;

const NOTE: &str = "{apiVersion: v1, kind: ConfigMap, metadata: {name: note}}";

fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> { // in your crate: a #[test]
    let mut simulation = Cluster::builder().servers(3).simulated_time(1)?;
    simulation.run(async |servers| {
        let old = servers.wait_for_leader().await;
        let term = servers.consensus(old).state().await.term;
        servers.cut_off(&[old]);
        let new = servers.wait_for_leader().await;
        assert!(servers.consensus(new).state().await.term > term);
        assert!(servers.server(old).apply(NOTE).await.is_err(), "a minority cannot write");
        assert!(!servers.orchestrator(old).append_log_entry("lost").await);

        servers.slow_disk(new, Duration::from_millis(50));
        servers.server(new).apply(NOTE).await?;
        servers.crash(new);
        servers.cut_off(&[]);
        servers.start(new).await?;

        servers.sleep(Duration::from_secs(60)).await;
        assert_eq!(servers.lost_writes().await?, []);
        Ok(())
    })?
}
