//! A service with pods of several agents, on one host and on two connected ones.

use super::{TIMEOUT, serve, version, wait_for_responses};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::load::{Load, LoadConfig, fetch};
use steersman_tests::manifests::Web;
use steersman_tests::netns::Hosts;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::{eventually, until};

const READY: &str = "{.status.conditions[?(@.type==\"Ready\")].status}";

/// Returns the names of a node's pods.
fn pods_on(kubectl: &Kubectl, node: &str) -> BTreeSet<String> {
    let path = format!("jsonpath={{.items[?(@.spec.nodeName==\"{node}\")].metadata.name}}");
    kubectl.ok(&["get", "pods", "--output", &path]).split_whitespace().map(str::to_owned).collect()
}

/// Sends requests until all of these pods have responded.
fn wait_for_all_pods(address: SocketAddr, pods: &BTreeSet<String>) {
    let mut missing = pods.clone();
    eventually(TIMEOUT, "every pod answers by the service", || {
        let response = fetch(address).map_err(|reason| format!("{reason:?}"))?;
        missing.retain(|pod| !response.starts_with(pod.as_str()));
        if missing.is_empty() { Ok(()) } else { Err(format!("not yet: {missing:?}")) }
    });
}

#[test]
fn agents_of_one_host_share_a_service_and_its_proxy() {
    let up = SteerUp::start_with(Options::with(&["--default-runtime", "process", "--nodes", "0"]));
    let k = up.kubectl();
    let first = Agent::join(&up, "first");
    k.wait_for(TIMEOUT, "node/first", READY, "True");
    let _second = Agent::join(&up, "second");
    k.wait_for(TIMEOUT, "node/second", READY, "True");
    let old = version("agents-old");
    let new = version("agents-new");
    let web = Web { replicas: 4, version: &old, ..Web::named("web") };
    let address = serve(&k, &web);
    let pods: BTreeSet<String> = ["first", "second"].iter().flat_map(|node| pods_on(&k, node)).collect();
    assert!(["first", "second"].iter().all(|node| !pods_on(&k, node).is_empty()), "not spread: {pods:?}");
    assert_eq!(pods.len(), 4);
    wait_for_all_pods(address, &pods);

    // The agent that served the address is gone; the other one takes over with the pods that it can
    // reach.
    let again = first.crash();
    wait_for_all_pods(address, &pods_on(&k, "second"));
    let _first = again(&up);
    wait_for_all_pods(address, &pods);

    let load = Load::start(address, LoadConfig::default());
    wait_for_responses(&load, 200);
    k.ok_with(&["apply", "-f", "-"], &Web { version: &new, ..web }.deployment());
    k.ok(&["rollout", "status", "deployment/web", "--timeout=120s"]);
    wait_for_responses(&load, 200);
    let report = load.stop();
    assert!(report.lost.is_empty(), "{report}");
}

#[test]
#[ignore = "needs root"]
fn pods_of_two_hosts_serve_clients_of_both() {
    let hosts = Hosts::new("serve");
    hosts.on(0, || {
        let listen = SocketAddr::new(hosts.address(0), 0).to_string();
        let options = Options { listen: Some(listen), ..Options::with(&["--default-runtime", "process"]) };
        let up = SteerUp::start_with(options);
        let k = up.kubectl();
        let _second = hosts.on(1, || Agent::join(&up, "second"));
        k.wait_for(TIMEOUT, "node/second", READY, "True");
        let internal = "{.status.addresses[?(@.type==\"InternalIP\")].address}";
        k.wait_for(TIMEOUT, "node/second", internal, &hosts.address(1).to_string());
        let old = version("hosts-old");
        let new = version("hosts-new");
        let web = Web { replicas: 4, version: &old, ..Web::named("web") };
        let address = serve(&k, &web);
        let there = pods_on(&k, "second");
        let all: BTreeSet<String> = k
            .ok(&["get", "pods", "--output", "jsonpath={.items[*].metadata.name}"])
            .split_whitespace()
            .map(str::to_owned)
            .collect();
        assert!(!there.is_empty() && there.len() < all.len(), "not spread: {there:?} of {all:?}");
        for side in [0, 1] {
            hosts.on(side, || wait_for_all_pods(address, &all));
        }

        // A rolling update under load from clients on the other host.
        let load = hosts.on(1, || Load::start(address, LoadConfig::default()));
        wait_for_responses(&load, 200);
        k.ok_with(&["apply", "-f", "-"], &Web { version: &new, ..web }.deployment());
        k.ok(&["rollout", "status", "deployment/web", "--timeout=120s"]);
        wait_for_responses(&load, 200);
        let report = load.stop();
        assert!(report.lost.is_empty(), "{report}");

        // Without the connection each host serves its own pods; after reconnecting, all serve
        // again.
        let all: BTreeSet<String> = ["second"].iter().flat_map(|node| pods_on(&k, node)).collect();
        hosts.cable(false);
        until(
            TIMEOUT,
            "the host of the clients answers by itself",
            || hosts.on(1, || (0..8).all(|_| fetch(address).is_ok())),
            || format!("{:?}", hosts.on(1, || fetch(address))),
        );
        hosts.cable(true);
        hosts.on(0, || wait_for_all_pods(address, &all));
    });
}
