//! Servers and agents of the current release beside those of this tree, in one cluster, as during an update: `cargo xtask suite released`.

// The output of a tool for people.
#![allow(clippy::print_stdout)]

mod cluster;
mod images;
mod jobs;
mod volumes;
mod workloads;
mod writer;

use cluster::{Cluster, Release};
use workloads::Workloads;
use writer::Writer;

/// All scenarios by name. Each panics when something does not work.
const SCENARIOS: [(&str, fn()); 7] = [
    ("new servers join an old one", new_servers_join_an_old_one),
    ("old servers join a new one", old_servers_join_a_new_one),
    ("a rolling update and its rollback lose nothing", a_rolling_update_and_its_rollback_lose_nothing),
    ("volumes of an old agent are saved and move", volumes::volumes_of_an_old_agent_are_saved_and_move),
    ("images are copied in both directions", images::loaded_images_are_copied_in_both_directions),
    ("jobs on PostgreSQL survive a rolling upgrade", jobs::jobs_on_postgres_survive_a_rolling_upgrade),
    ("jobs on Raft survive a rolling upgrade", jobs::jobs_on_raft_survive_a_rolling_upgrade),
];

/// Runs the scenarios whose names contain the first argument, or all.
fn main() {
    let filter = std::env::args().nth(1).unwrap_or_default();
    let selected: Vec<_> = SCENARIOS.iter().filter(|(name, _)| name.contains(&filter)).collect();
    assert!(!selected.is_empty(), "no scenario is named like {filter:?}");
    for (name, scenario) in selected {
        println!("-- {name}");
        scenario();
        println!("   ok");
    }
}

/// Runs a group whose servers are of these releases. Each leads once, and everything has to work under each.
fn every_server_leads(releases: [Release; 3]) {
    let mut cluster = Cluster::start(releases);
    cluster.add_node("node-old", Release::Old);
    cluster.add_node("node-new", Release::New);
    for leader in [1, 2, 0] {
        cluster.transfer_leadership(leader);
        cluster.check(&format!("leader-{leader}"));
    }
}

fn new_servers_join_an_old_one() {
    every_server_leads([Release::Old, Release::New, Release::New]);
}

fn old_servers_join_a_new_one() {
    every_server_leads([Release::New, Release::Old, Release::Old]);
}

fn a_rolling_update_and_its_rollback_lose_nothing() {
    let mut cluster = Cluster::start([Release::Old; 3]);
    cluster.add_node("node-1", Release::Old);
    cluster.add_node("node-2", Release::Old);
    cluster.check("before");
    let writers = [0, 1, 2].map(|server| Writer::start(&cluster, server));

    let started_by_old = Workloads::start(&cluster, "old");
    roll_out(&mut cluster, Release::New, &writers);
    started_by_old.assert_never_restarted(&cluster);

    let started_by_new = Workloads::start(&cluster, "new");
    roll_out(&mut cluster, Release::Old, &writers);
    started_by_old.assert_never_restarted(&cluster);
    started_by_new.assert_never_restarted(&cluster);
}

/// Replaces the servers one at a time and then the agents, and checks the cluster and the writes after each step.
fn roll_out(cluster: &mut Cluster, release: Release, writers: &[Writer]) {
    let check = |cluster: &Cluster, step: &str| {
        cluster.check(&format!("{step}-{release:?}").to_lowercase());
        for writer in writers {
            writer.assert_no_write_lost(cluster);
        }
    };
    for server in 0..3 {
        cluster.replace_server(server, release);
        check(cluster, &format!("server-{server}"));
    }
    for node in ["node-1", "node-2"] {
        cluster.replace_agent(node, release);
    }
    check(cluster, "all");
}
