//! Several servers in virtual time, as a host program tests them.

use crate::{TIMEOUT, WEB};
use std::time::Duration;
use steersman::domain::{ConfigMap, Deployment, Key};
use steersman::simulation::{RaftSimulation, SimulatedServers, Stalled};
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

#[test]
fn a_leader_that_is_paused_or_not_heard_is_replaced() {
    let scenario = async |servers: &SimulatedServers| {
        let paused = servers.wait_for_leader().await;
        servers.pause(paused, TIMEOUT);
        servers.sleep(TIMEOUT / 2).await;
        let mute = servers.leader().expect("the others have a quorum");
        assert_ne!(mute, paused);
        servers.sleep(TIMEOUT).await;
        write(&servers.server(paused), "resumed").await.expect("acknowledged");
        servers.cut_links((0..3).map(|other| (mute, other)));
        servers.sleep(TIMEOUT).await;
        assert_ne!(servers.wait_for_leader().await, mute);
        servers.repair_network();
        servers.sleep(TIMEOUT).await;
        assert_eq!(servers.lost_writes().await, Ok(Vec::new()));
    };
    three_servers(1).run(scenario).expect("ends");
}

#[test]
fn faults_of_messages_and_clocks_have_their_effect() {
    let scenario = async |servers: &SimulatedServers| {
        let leader = servers.wait_for_leader().await;
        let clock = |number| servers.server(number).clock();
        servers.skew_clock(1, -30.0);
        assert_eq!(clock(0).now().micros() - clock(1).now().micros(), 30_000_000);
        servers.clock_rate(1, 1.5);
        servers.sleep(Duration::from_secs(2)).await;
        assert_eq!(clock(1).monotonic() - clock(0).monotonic(), Duration::from_secs(1));
        servers.clock_rate(1, 1.0);
        servers.delay_messages(Duration::from_millis(100));
        servers.duplicate_messages(1.0);
        let began = servers.now();
        for name in ["a", "b", "c", "d", "e"] {
            write(&servers.server(leader), name).await.expect("acknowledged");
        }
        assert!(servers.now() - began > Duration::from_millis(150), "without the delay, each takes up to 20 ms");
        servers.lose_messages(1.0);
        servers.sleep(TIMEOUT).await;
        assert_eq!(servers.leader(), None);
        servers.repair_network();
        servers.sleep(TIMEOUT).await;
        assert_eq!(servers.lost_writes().await, Ok(Vec::new()));
    };
    three_servers(1).run(scenario).expect("ends");
}

#[test]
fn a_wait_that_never_ends_is_an_error_and_a_long_sleep_is_not() {
    let mut simulation = three_servers(1);
    let without_majority = async |servers: &SimulatedServers| {
        servers.crash(0);
        servers.crash(1);
        servers.wait_for_leader().await
    };
    let error = simulation.run(without_majority).expect_err("no server leads");
    assert!(matches!(error, Stalled::Late { at, .. } if at < Duration::from_secs(700)), "{error}");

    simulation.set_wait_limit(Duration::from_secs(5));
    simulation.run(async |servers| servers.sleep(TIMEOUT).await).expect("a sleep has an end");
    simulation.run(async |_| std::future::pending::<()>().await).expect_err("this has none");
}

#[test]
fn the_awaited_leader_has_a_majority() {
    let scenario = async |servers: &SimulatedServers| {
        let cut_off = servers.wait_for_leader().await;
        servers.cut_off(&[cut_off]);
        let paused = servers.wait_for_leader().await;
        assert_ne!(paused, cut_off);
        servers.cut_off(&[]);
        servers.pause(paused, TIMEOUT);
        let last = servers.wait_for_leader().await;
        assert_ne!(last, paused);
        write(&servers.server(last), "at-once").await.expect("acknowledged");
    };
    three_servers(1).run(scenario).expect("ends");
}

#[test]
fn a_test_sees_the_terms_and_logs_of_both_sides_of_a_partition() {
    let scenario = async |servers: &SimulatedServers| {
        let old = servers.wait_for_leader().await;
        let old_term = servers.consensus(old).state().await.term;
        assert!(servers.orchestrator(old).append_log_entry("before").await);
        servers.cut_off(&[old]);
        assert!(!servers.orchestrator(old).append_log_entry("minority").await);
        let new = servers.wait_for_leader().await;
        assert!(servers.consensus(new).state().await.term > old_term);
        servers.consensus(new).append("majority".into()).await.expect("committed");

        let log = async |number| {
            let entries = servers.orchestrator(number).get_raft_state().await.log;
            entries.into_iter().map(|entry| entry.data).collect::<Vec<_>>()
        };
        assert_eq!(log(old).await, ["before"]);
        servers.cut_off(&[]);
        servers.sleep(TIMEOUT).await;
        assert_eq!(log(old).await, ["before", "majority"]);
    };
    three_servers(1).run(scenario).expect("ends");
}

/// Prints the figure of `docs/benchmarks.md`.
#[test]
fn ten_minutes_pass_without_a_lost_write() {
    let began = std::time::Instant::now();
    let scenario = async |servers: &SimulatedServers| {
        servers.server(0).apply(WEB).await.expect("acknowledged");
        for minute in 0..10 {
            let leader = servers.wait_for_leader().await;
            write(&servers.server(leader), &format!("minute-{minute}")).await.expect("acknowledged");
            servers.crash(leader);
            servers.sleep(Duration::from_secs(10)).await;
            servers.start(leader).await.expect("starts");
            servers.sleep(Duration::from_secs(50)).await;
        }
        assert_eq!(servers.lost_writes().await, Ok(Vec::new()));
    };
    three_servers(1).run(scenario).expect("ends");
    eprintln!("ten simulated minutes took {:.1?}", began.elapsed());
}

#[test]
fn members_join_and_leave_without_a_lost_write() {
    let scenario = async |servers: &SimulatedServers| {
        write(&servers.server(0), "before").await?;
        servers.crash(2);
        servers.remove_member(2).await?;
        assert_eq!([servers.add_member().await?, servers.add_member().await?], [3, 4]);
        let leader = servers.wait_for_leader().await;
        servers.remove_member(leader).await?;
        let members = servers.members();
        assert!(members.len() == 3 && !members.contains(&leader) && !members.contains(&2), "{members:?}");

        // Two of these three are a majority.
        servers.crash(members[0]);
        write(&servers.server(servers.wait_for_leader().await), "after").await?;
        // A removed server that runs again is not asked.
        servers.start(2).await?;
        assert_eq!(servers.lost_writes().await?, []);
        servers.crash(2);
        assert!(servers.remove_member(9).await.is_err_and(|error| error.to_string().contains("no server 9")));
        servers.crash(members[1]);
        assert!(servers.add_member().await.is_err_and(|error| error.to_string().contains("No leader has a majority")));
        Ok::<(), ApiError>(())
    };
    three_servers(3).run(scenario).expect("ends").expect("succeeds");
}
