//! A host that has openraft for a purpose of its own, beside the simulation of Steersman's servers.

use steersman::Cluster;

fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    openraft::Config::default().validate()?;
    let mut simulation = Cluster::builder().servers(3).simulated_time(1)?;
    let leader = simulation.run(async |servers| servers.wait_for_leader().await)?;
    println!("server {leader} leads");
    Ok(())
}
