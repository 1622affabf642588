use steersman::{Cluster, Query, domain::Namespace};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::builder().start().await?;
    cluster.apply("{apiVersion: v1, kind: Namespace, metadata: {name: shop}}").await?;
    println!("{} namespaces", cluster.list::<Namespace>(&Query::all()).await?.len());
    cluster.stop().await;
    Ok(())
}
