use steersman::Cluster;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let first = Cluster::builder().server_name("first").start().await?;
    let second = Cluster::builder().consensus(first.consensus().clone()).start().await?;
    assert_eq!(second.consensus().state().await.leader.as_deref(), Some("first"));
    second.stop().await;
    first.stop().await;
    Ok(())
}
