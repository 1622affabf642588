//! Several servers in virtual time, as a host program tests them.

use crate::{TIMEOUT, WEB};
use std::time::Duration;
use steersman::domain::{ConfigMap, Deployment, Key};
use steersman::simulation::{RaftSimulation, SimulatedServers};
use steersman::{Cluster, Handle};
use steersman_application::client::ApiError;

fn three_servers(seed: u64) -> RaftSimulation {
    Cluster::builder().simulated_nodes(1).servers(3).simulated_time(seed).expect("starts")
}

async fn write(server: &Handle, name: &str) -> Result<(), ApiError> {
    let mut map = ConfigMap::default();
    map.metadata.name = name.into();
    server.create(map).await.map(drop)
}

async fn power_cut(servers: &SimulatedServers) -> Result<(), ApiError> {
    (0..3).for_each(|number| servers.crash(number));
    for number in 0..3 {
        servers.start(number).await?;
    }
    servers.sleep(TIMEOUT).await;
    Ok(())
}

/// Returns the hash of a run with a partition, a slow disk and a power cut.
fn survive_faults(seed: u64) -> u64 {
    let scenario = async |servers: &SimulatedServers| {
        let old = servers.wait_for_leader().await;
        let other = (old + 1) % 3;
        write(&servers.server(old), "before").await.expect("acknowledged");
        servers.cut_off(&[old]);
        write(&servers.server(old), "minority").await.expect_err("there is no quorum");
        assert_ne!(servers.wait_for_leader().await, old);
        servers.slow_disk(other, Duration::from_millis(50));
        servers.server(other).apply(WEB).await.expect("acknowledged");
        servers.server(other).delete::<ConfigMap>("default", "before").await.expect("acknowledged");
        servers.cut_off(&[]);
        power_cut(servers).await.expect("all start");
        assert_eq!(servers.lost_writes().await, Ok(Vec::new()));
        let ready = |web: Option<&Deployment>| web.is_some_and(|web| web.status.ready_replicas == 3);
        servers.server(old).wait_for(("default", "web"), 20 * TIMEOUT, ready).await.expect("the pods run");
        servers.trace_hash()
    };
    three_servers(seed).run(scenario).expect("ends")
}

#[test]
fn acknowledged_writes_survive_faults_and_a_seed_gives_one_run() {
    let hashes = [1, 1, 2, 3].map(survive_faults);
    assert_eq!(hashes[0], hashes[1]);
    assert_ne!(hashes[0], hashes[2]);
}

#[test]
fn writes_that_disks_have_lost_are_reported() {
    let scenario = async |servers: &SimulatedServers| {
        servers.sleep(TIMEOUT).await;
        (0..3).for_each(|number| servers.ignore_syncs(number));
        write(&servers.server(0), "lost").await.expect("acknowledged");
        power_cut(servers).await?;
        servers.lost_writes().await
    };
    // A damaged log, or a group that no longer dares to elect a leader, shows the loss too.
    let outcomes = [1, 2, 3, 4, 5, 6].map(|seed| three_servers(seed).run(scenario).expect("ends"));
    let is_named = |lost: &Vec<Key>| lost.iter().any(|key| key.name == "lost");
    assert!(outcomes.iter().flatten().any(is_named), "{outcomes:?}");
}
