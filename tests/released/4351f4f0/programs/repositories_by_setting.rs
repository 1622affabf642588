use std::io::ErrorKind;
use steersman::domain::Pod;
use steersman::{Cluster, Query, Settings};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let settings: Settings = match std::fs::read_to_string("steersman.toml") {
        Err(error) if error.kind() == ErrorKind::NotFound => Settings::default(),
        text => toml::from_str(&text?)?,
    };
    let cluster = Cluster::builder().nodes(0).simulated_nodes(1).settings(settings).start().await?;
    println!("found {} pods", cluster.list::<Pod>(&Query::all()).await?.len());
    cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: app}]}}").await?;
    cluster.stop().await;
    Ok(())
}
