//! The traffic and the CPU time of agents that run no pods. Each agent has a network namespace, so this
//! needs root.

use crate::client::{Connection, Target};
use crate::cluster::ticks;
use crate::median;
use crate::peer::publish;
use crate::workloads::{apply, create_namespaces, roll_out};
use rustix::process::{Pid, setpriority_pgrp};
use serde_json::json;
use std::time::Duration;
use steersman_tests::agent::Agent;
use steersman_tests::netns::Lan;
use steersman_tests::process::using_dir;
use steersman_tests::shape::{Shape, Workload};
use steersman_tests::steer::Options;
use tokio::time::{Instant, sleep, sleep_until};

const AGENTS: usize = 200;
/// The agents whose median is reported. Finding the processes of each takes a search over all.
const MEASURED: usize = 20;
/// The nodes that run the pods.
const SIMULATED_NODES: usize = 300;
const OTHER_SERVICES: usize = 200;
/// All agents share the cores, on which each change takes a good part of a second.
const CHANGES: u32 = 20;
/// As many as 5,000 nodes write within a step.
const RENEWALS: u32 = 500;
/// The length of each step, so that all have the same number of heartbeats.
const WINDOW: Duration = Duration::from_secs(30);

/// Publishes the bytes and the CPU time of an agent in each step.
pub(crate) fn traffic() {
    let lan = Lan::new("agents", AGENTS + 1);
    lan.on(0, || {
        let nodes = format!("--simulated-nodes={SIMULATED_NODES}");
        let mut options = Options::with(&["--nodes=0", &nodes, "--default-runtime=simulated"]);
        options.listen = Some(format!("{}:6443", lan.address(0)));
        let steer = crate::start(options);
        // On a machine of its own, the server would not wait for hundreds of busy processes.
        let group = i32::try_from(steer.pid()).ok().and_then(Pid::from_raw).expect("it leads a process group");
        setpriority_pgrp(Some(group), -20).expect("root may raise a priority");
        // Routers would link all pairs of hosts, which is more than one kernel's table of neighbours takes.
        let join = |host| lan.on(host, || Agent::join_with(&steer, &format!("host-{host}"), &["--pod-network=shim"]));
        let agents: Vec<Agent> = (1..=AGENTS).map(join).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        publish("agents", &runtime.block_on(play(&Target::new(steer.kubeconfig()), &agents)));
    });
}

async fn play(target: &Target, agents: &[Agent]) -> String {
    let shape = Shape::for_nodes(SIMULATED_NODES, "load");
    let without: Vec<Workload> = shape.workloads.iter().filter(|workload| !workload.has_service).cloned().collect();
    create_namespaces(target, &shape).await;
    sleep(WINDOW / 2).await;
    let mut connection = target.connect().await;
    for (agent, host) in agents.iter().zip(1..) {
        let status = connection.request("GET", &format!("/api/v1/nodes/host-{host}"), "").await;
        assert_eq!(status, 200, "host {host} has not joined: {}", agent.log());
    }
    let hosts: Vec<Vec<u32>> = agents.iter().step_by(AGENTS / MEASURED).map(|agent| using_dir(agent.data())).collect();

    let mut table = "| Within 30 s | Received by an agent, kB | Its CPU, ms |\n|---|---|---|\n".to_owned();
    table += &step(&hosts, "only heartbeats", async {}).await;
    let pods: usize = without.iter().map(|workload| workload.replicas).sum();
    table += &step(&hosts, &format!("{pods} pods without Services start"), roll_out(target, &without, 1)).await;
    let changes = format!("{CHANGES} changes of an endpoint");
    table += &step(&hosts, &changes, change_endpoint(target)).await;
    let mut connection = target.connect().await;
    for number in 0..OTHER_SERVICES {
        let name = format!("other-{number}");
        apply_service(&mut connection, &name).await;
        apply_slice(&mut connection, &name, true).await;
    }
    sleep(WINDOW).await;
    let beside = format!("{changes}, beside {OTHER_SERVICES} Services");
    table += &step(&hosts, &beside, change_endpoint(target)).await;
    table + &step(&hosts, &format!("a new Node renews its status {RENEWALS} times"), renew_node(target)).await
}

/// Returns a row with the medians of the hosts, each given by its processes.
async fn step(hosts: &[Vec<u32>], name: &str, work: impl Future<Output = ()>) -> String {
    let read = |pids: &Vec<u32>| [received(pids[0]), pids.iter().map(|pid| ticks(*pid)).sum()];
    let before: Vec<[u64; 2]> = hosts.iter().map(read).collect();
    let end = Instant::now() + WINDOW;
    work.await;
    assert!(Instant::now() < end, "this machine is too slow for the step: {name}");
    sleep_until(end).await;
    let after: Vec<[u64; 2]> = hosts.iter().map(read).collect();
    let growth = |at: usize| median(before.iter().zip(&after).map(|(old, new)| (new[at] - old[at]) as f64).collect());
    format!("| {name} | {:.0} | {:.0} |\n", growth(0) / 1000.0, growth(1) * 10.0)
}

/// Returns the bytes that the host of a process has received.
fn received(pid: u32) -> u64 {
    let devices = std::fs::read_to_string(format!("/proc/{pid}/net/dev")).expect("the process runs");
    let counters = devices.lines().find_map(|line| line.trim().strip_prefix("lan:")).expect("the host has its device");
    counters.split_whitespace().next().and_then(|bytes| bytes.parse().ok()).expect("a number")
}

/// Makes one of the five endpoints of a Service ready and not ready in turn.
async fn change_endpoint(target: &Target) {
    let mut connection = target.connect().await;
    apply_service(&mut connection, "probe").await;
    let start = Instant::now();
    for change in 0..CHANGES {
        apply_slice(&mut connection, "probe", change % 2 == 0).await;
        sleep_until(start + WINDOW * 3 / 4 / CHANGES * change).await;
    }
}

async fn renew_node(target: &Target) {
    let mut connection = target.connect().await;
    let mut node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "probe"}});
    apply(&mut connection, "/api/v1/nodes/probe", &node).await;
    for second in 0..RENEWALS {
        let time = format!("2026-01-01T00:{:02}:{:02}Z", second / 60, second % 60);
        node["status"] = json!({"conditions": [{"type": "Ready", "status": "True", "lastHeartbeatTime": time}]});
        apply(&mut connection, "/api/v1/nodes/probe/status", &node).await;
    }
}

async fn apply_service(connection: &mut Connection, name: &str) {
    let spec = json!({"ports": [{"port": 8080}]});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec});
    apply(connection, &format!("/api/v1/namespaces/default/services/{name}"), &service).await;
}

async fn apply_slice(connection: &mut Connection, name: &str, is_first_ready: bool) {
    let endpoint = |last: u8| {
        json!({"addresses": [format!("192.0.2.{last}")], "conditions": {"ready": last > 1 || is_first_ready},
            "targetRef": {"kind": "Pod", "uid": format!("{name}-{last}")}})
    };
    let metadata = json!({"name": name, "labels": {"kubernetes.io/service-name": name}});
    let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata,
        "addressType": "IPv4", "ports": [{"port": 8080}], "endpoints": Vec::from_iter((1..=5).map(endpoint))});
    apply(connection, &format!("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/{name}"), &slice).await;
}
