use steersman::{Cluster, Settings};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    for store in ["memory", "sqlite:objects.db", "raft"] {
        let dir = tempfile::tempdir()?;
        std::env::set_current_dir(&dir)?;
        let settings: Settings = toml::from_str(&format!("data-dir = 'state'\nstore = '{store}'"))?;
        let cluster = Cluster::builder().settings(settings).nodes(0).start().await?;
        cluster.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: hello}}").await?;
        cluster.stop().await;
    }
    Ok(())
}
