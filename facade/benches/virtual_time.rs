//! Benchmark of ten minutes of three servers in virtual time, as a host program tests them.

#![allow(clippy::print_stdout, clippy::unwrap_used)]

use std::time::{Duration, Instant};
use steersman::Cluster;
use steersman::simulation::SimulatedServers;

const MINUTE: Duration = Duration::from_secs(60);

/// Writes an object and cuts the power of the leader, once a minute.
async fn scenario(servers: &SimulatedServers) {
    for minute in 1..=10 {
        let leader = servers.wait_for_leader().await;
        let note = format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: note-{minute}}}}}");
        servers.server(leader).apply(&note).await.unwrap();
        servers.crash(leader);
        servers.sleep(MINUTE / 6).await;
        servers.start(leader).await.unwrap();
        servers.sleep(minute * MINUTE - servers.now()).await;
    }
    assert_eq!(servers.lost_writes().await.unwrap(), []);
}

fn main() {
    let mut times = [1, 2, 3, 4, 5].map(|seed| {
        let start = Instant::now();
        Cluster::builder().servers(3).simulated_time(seed).unwrap().run(scenario).unwrap();
        start.elapsed()
    });
    times.sort();
    println!("ten minutes of three servers: {:.2?} (median of five seeds)", times[2]);
}
