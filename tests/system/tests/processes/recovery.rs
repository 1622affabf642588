//! Nodes as processes: recovery of nodes and pods after a kill, a pause or a permanent failure.

use super::{TIMEOUT, pods, serving, version};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::manifests::Web;
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

/// Returns the agents of a cluster by node name.
fn agents(data: &Path) -> BTreeMap<String, u32> {
    let after = |words: &[String], flag: &str| {
        let at = words.iter().position(|word| word == flag)?;
        words.get(at + 1).cloned()
    };
    let ours = |words: &[String]| {
        words.get(1).is_some_and(|word| word == "agent")
            && after(words, "--data-dir").is_some_and(|dir| Path::new(&dir).starts_with(data))
    };
    // A child of an agent has the same arguments until it executes its program.
    let is_agent = |pid: &u32| {
        process::is_running(*pid) && process::parent(*pid).is_some_and(|parent| !ours(&process::args(parent)))
    };
    let name = |pid: u32| after(&process::args(pid), "--node-name").map(|name| (name, pid));
    process::find_by_args(ours).into_iter().filter(is_agent).filter_map(name).collect()
}

fn life(node: &str) -> (String, &'static str) {
    (format!("node/{node}"), "{.status.conditions[?(@.type==\"Healthy\")].reason}")
}

/// Waits until each of these nodes has a ready agent other than the one in `before`, or until all
/// nodes are ready if `before` is empty. Returns the agents.
fn recovered(k: &Kubectl, data: &Path, before: &BTreeMap<String, u32>) -> BTreeMap<String, u32> {
    let now = eventually(TIMEOUT, "every node has another agent", || {
        let now = agents(data);
        let is_new = before.iter().all(|(name, pid)| now.get(name).is_some_and(|other| other != pid));
        if is_new { Ok(now) } else { Err(format!("{before:?} then {now:?}\n{}", k.ok(&["get", "nodes"]))) }
    });
    for name in if before.is_empty() { now.keys() } else { before.keys() } {
        let (node, path) = life(name);
        k.wait_for(TIMEOUT, &node, path, "Healthy");
    }
    now
}

/// Starts a cluster with three nodes, of which the last two are separate processes, and a web
/// workload on all of them.
fn three_nodes(version: &str, more: &[&str]) -> (SteerUp, BTreeMap<String, u32>) {
    let up = SteerUp::start_with(Options::with(&[&["--default-runtime", "process", "--nodes", "3"], more].concat()));
    let k = up.kubectl();
    let data = up.data();
    until(TIMEOUT, "two agents run", || agents(data.path()).len() == 2, || up.output());
    let agents = recovered(&k, data.path(), &BTreeMap::new());
    k.ok(&["wait", "--for=condition=Ready", "node", "--all", "--timeout=60s"]);
    let web = Web { replicas: 6, version, ..Web::named("web") };
    k.ok_with(&["apply", "-f", "-"], &web.deployment());
    k.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    assert!(
        agents.keys().all(|node| !pods_on(&k, node).is_empty()),
        "not spread:\n{}",
        k.ok(&["get", "pods", "-o", "wide"])
    );
    (up, agents)
}

/// Returns the names of a node's pods.
fn pods_on(k: &Kubectl, node: &str) -> BTreeSet<String> {
    let path = format!("jsonpath={{.items[?(@.spec.nodeName==\"{node}\")].metadata.name}}");
    k.ok(&["get", "pods", "--output", &path]).split_whitespace().map(str::to_owned).collect()
}

/// Returns the output of `steer` for this cluster.
fn steer(up: &SteerUp, words: &[&str]) -> String {
    let output = Command::new(binary()).args(words).env("KUBECONFIG", up.kubeconfig()).output().expect("steer starts");
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("it is text")
}

#[test]
fn killed_agents_are_restarted_without_affecting_their_pods() {
    let version = version("agents-killed");
    let (up, before) = three_nodes(&version, &[]);
    let k = up.kubectl();
    let processes = serving(&version);
    let initial_pods = pods(&k);
    for victims in [1, 2] {
        let before = agents(up.data().path());
        let victims: BTreeMap<_, _> = before.into_iter().take(victims).collect();
        victims.values().for_each(|pid| assert!(process::signal(*pid, Signal::KILL)));
        recovered(&k, up.data().path(), &victims);
    }
    assert_eq!((serving(&version), pods(&k)), (processes, initial_pods), "the same processes, and none started again");
    for node in before.keys() {
        let output = steer(&up, &["why", &format!("node/{node}")]);
        assert!(output.contains("HealingNodeRecovery") && output.contains("killed by signal 9"), "{output}");
    }
}

#[test]
fn an_agent_that_is_stopped_is_replaced() {
    let version = version("agent-stopped");
    let (up, agents) = three_nodes(&version, &["--node-monitor-grace-period", "5"]);
    let k = up.kubectl();
    let processes = serving(&version);
    let (node, pid) = agents.iter().next_back().expect("there are two");
    assert!(process::signal(*pid, Signal::STOP));
    recovered(&k, up.data().path(), &BTreeMap::from([(node.clone(), *pid)]));
    k.wait_for(TIMEOUT, &format!("node/{node}"), "{.status.conditions[?(@.type==\"Ready\")].status}", "True");
    assert_eq!(serving(&version), processes);
    assert!(!process::is_running(*pid));
}

#[test]
fn a_restart_adopts_leftover_processes_and_a_clean_stop_leaves_none() {
    let version = version("all-killed");
    let (mut up, agents) = three_nodes(&version, &[]);
    let processes = serving(&version);
    let data = up.data();
    up.stop(Signal::KILL);
    drop(up);
    assert!(agents.values().all(|pid| process::is_running(*pid)), "agents outlive their parent");

    // With fewer nodes configured, the last one is removed with its pods.
    let words = Options::with(&["--default-runtime", "process", "--nodes", "2"]);
    let mut up = SteerUp::start_with(Options { data: Some(data), ..words });
    let k = up.kubectl();
    let second = agents.keys().next().expect("two");
    let third = agents.keys().next_back().expect("two");
    recovered(&k, up.data().path(), &BTreeMap::from([(second.clone(), agents[second])]));
    until(TIMEOUT, "the third node is gone", || !k.ok(&["get", "nodes"]).contains(third), || k.ok(&["get", "nodes"]));
    assert!(agents.values().all(|pid| !process::is_running(*pid)), "no agent of the former life is left");
    k.wait_for(TIMEOUT * 3, "deployment/web", "{.status.readyReplicas}", "6");
    let survivors = serving(&version).intersection(&processes).count();
    assert!(survivors >= 3, "the pods of the nodes that stayed went on: {survivors}");

    assert!(up.stop(Signal::TERM).success());
    let left = process::using_dir(up.data().path());
    assert!(left.is_empty() && serving(&version).is_empty(), "{left:?}: {}", up.output());
}

#[test]
fn an_unrecoverable_node_fails_and_its_pods_move_until_it_is_recreated() {
    let version = version("agent-broken");
    let (up, agents) = three_nodes(&version, &["--node-restarts", "1"]);
    let k = up.kubectl();
    let (node, pid) = agents.iter().next().expect("there are two");
    let lost = pods_on(&k, node);
    let membership = up.data().path().join("agents").join(node).join("membership.json");
    std::fs::write(&membership, "no certificate").expect("it is ours");
    assert!(process::signal(*pid, Signal::KILL));
    let (object, path) = life(node);
    k.wait_for(TIMEOUT, &object, path, "PermanentlyFailed");
    until(
        TIMEOUT,
        "its pods are gone from it",
        || pods_on(&k, node).is_empty(),
        || k.ok(&["get", "pods", "-o", "wide"]),
    );
    k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "6");
    let now = pods(&k);
    assert!(lost.iter().all(|pod| !now.iter().any(|line| line.starts_with(pod.as_str()))), "{lost:?}: {now:?}");
    assert_eq!(serving(&version).len(), 6, "nothing runs twice");
    let table = k.ok(&["get", "node", node]);
    assert!(table.contains("PermanentlyFailed"), "{table}");
    let output = steer(&up, &["why", &object]);
    for words in ["PermanentlyFailed", "does not contain a node certificate", "HealingNodeGaveUp"] {
        assert!(output.contains(words), "{words} is missing:\n{output}");
    }

    k.ok(&["delete", "node", node]);
    k.wait_for(TIMEOUT, &object, path, "Healthy");
    k.wait_for(TIMEOUT, &object, "{.status.conditions[?(@.type==\"Ready\")].status}", "True");
}
