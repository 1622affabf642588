use std::time::Duration;
use steersman::{Cluster, domain::Pod, functions::Context};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let cluster = Cluster::builder().start().await?;
    cluster.functions().register("hello", async |_: Context, (): ()| println!("hello from a pod"))?;
    cluster.apply("{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {restartPolicy: Never, containers: [{name: c, image: hello}]}}").await?;
    cluster.wait_for(("default", "p"), Duration::from_secs(30), |pod| pod.is_some_and(Pod::is_terminal)).await?;
    Ok(())
}
