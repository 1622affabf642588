use steersman::Cluster;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let mut servers = Cluster::builder().nodes(0).servers(3).start().await?;
    let leader = servers.wait_for_leader().await;
    servers.cut_off(&[leader]); // the others elect a new leader
    servers.cut_off(&[]);
    servers.crash(leader).await;
    servers.start(leader).await?; // it restarts with the data on its disk
    servers.stop_all().await;
    Ok(())
}
