//! Each process of a node is killed and frozen in turn, while clients use a container through the gateway.

use crate::gateway::{ingress, why};
use crate::network::{server, service};
use crate::restarts::{echo_pod, named};
use crate::routed::load;
use crate::{TIMEOUT, catalog, pod, shell, shell_until, start};
use serde_json::json;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use steersman_tests::load::{Load, LoadConfig};
use steersman_tests::netns::Hosts;
use steersman_tests::process::{Signal, is_running, signal};
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

const RESTARTS: &str = "{.status.containerStatuses[0].restartCount}";

fn start_on(data: &Arc<tempfile::TempDir>) -> SteerUp {
    SteerUp::start_with(Options { data: Some(data.clone()), ..Options::with(&["--dashboard=off", "--node-name=a"]) })
}

/// Starts a cluster whose only pod is behind an Ingress.
fn serving_cluster() -> SteerUp {
    let up = start_on(&Arc::new(tempfile::tempdir().unwrap()));
    load(binary(), &catalog::busybox().docker_archive(&["busybox:1"]), up.data().path());
    let ports = json!([{"name": "http", "port": 80}]);
    start(&up.kubectl(), &[server("web", 0), service("web", ports), ingress("web", "/", "web", &[])]);
    up
}

/// Starts a client that keeps its connection to the gateway, and one that does not.
fn start_clients() -> [Load; 2] {
    let config = |keep_alive| LoadConfig { clients: 1, keep_alive, pause: Duration::from_millis(50) };
    [true, false].map(|keep_alive| Load::start((Ipv4Addr::LOCALHOST, 80).into(), config(keep_alive)))
}

#[track_caller]
fn are_served(clients: &[Load], up: &SteerUp) {
    for client in clients {
        let before = client.succeeded();
        until(TIMEOUT, "more responses", || client.succeeded() > before + 5, || up.output());
    }
}

/// Waits until the node has one process with this name, and returns it.
#[track_caller]
fn only(up: &SteerUp, name: &str) -> u32 {
    eventually(TIMEOUT, name, || match named(up.data().path(), name)[..] {
        [pid] => Ok(pid),
        ref others => Err(format!("{others:?}\n{}", up.output())),
    })
}

#[track_caller]
fn ends(up: &SteerUp, pid: u32) {
    until(TIMEOUT, "the process has ended", || !is_running(pid), || up.output());
}

#[track_caller]
fn logs(up: &SteerUp, text: &str) {
    until(TIMEOUT, text, || up.output().contains(text), || up.output());
}

/// Waits until `steer why` does or does not name a part of the node that is down.
#[track_caller]
fn why_until(up: &SteerUp, is_down: bool) {
    eventually(TIMEOUT, "the diagnosis of the node", || match why(up.kubeconfig(), "node/a") {
        (true, text) if text.contains("the node reports PartDown: the process steer-") == is_down => Ok(()),
        (_, text) => Err(text),
    });
}

#[test]
#[ignore = "needs root"]
fn each_process_is_replaced_or_continued_under_load() {
    Hosts::new("parts-each").on(0, || {
        let up = serving_cluster();
        let k = up.kubectl();
        let shim = only(&up, "steer-shim");
        start(&k, &echo_pod(json!({})));
        shell_until(&k, "echo", "echo hello | nc proxied 7", "hello");
        let clients = start_clients();
        are_served(&clients, &up);

        // A network process that has lost its router must end, although this connection through it stays open.
        let mut relayed = TcpStream::connect(k.service_address("proxied", 7)).unwrap();
        relayed.set_read_timeout(Some(TIMEOUT)).unwrap();
        relayed.write_all(b"!").and_then(|()| relayed.read_exact(&mut [0])).unwrap();

        for (name, fault, line) in [
            ("steer-router", Signal::KILL, "the process steer-router exited"),
            ("steer-router", Signal::STOP, "the process steer-router is not responding (it was stopped by a signal)"),
            ("steer-network", Signal::KILL, "the process steer-network exited"),
            ("steer-network", Signal::STOP, "the process steer-network is not responding (it was stopped by a signal)"),
        ] {
            let network = only(&up, "steer-network");
            let pid = only(&up, name);
            assert!(signal(pid, fault));
            logs(&up, line);
            why_until(&up, true);
            ends(&up, pid);
            ends(&up, network);
            are_served(&clients, &up);
        }

        drop(relayed);

        assert!(signal(shim, Signal::STOP));
        logs(&up, "pod default/web: its shim was stopped by a signal");
        shell(&k, "web", "true");
        k.wait_for(TIMEOUT, "pod/web", RESTARTS, "0");
        assert!(signal(shim, Signal::KILL));
        logs(&up, "pod default/web: its shim was killed");
        k.wait_for(TIMEOUT, "pod/web", RESTARTS, "1");
        are_served(&clients, &up);

        for (client, fault, line) in [
            ("first", Signal::KILL, "the process steer-template exited"),
            ("second", Signal::STOP, "the process steer-template is not responding"),
        ] {
            let template = only(&up, "steer-template");
            assert!(signal(template, fault));
            start(&k, &[pod(client, json!({}), json!({}))]);
            logs(&up, line);
            assert!(!is_running(template));
            shell_until(&k, client, "timeout 3 wget -qO- web", "web");
        }

        // No request depends on `steer` itself.
        assert!(signal(up.pid(), Signal::STOP));
        are_served(&clients, &up);
        assert!(signal(up.pid(), Signal::CONT));
        why_until(&up, false);
    });
}

#[test]
#[ignore = "needs root"]
fn a_start_gets_past_the_frozen_processes_of_an_earlier_one() {
    Hosts::new("parts-start").on(0, || {
        let mut up = serving_cluster();
        let clients = start_clients();
        are_served(&clients, &up);
        let [network, router, shim] = ["steer-network", "steer-router", "steer-shim"].map(|name| only(&up, name));
        up.stop(Signal::KILL);
        for pid in [network, router, shim] {
            assert!(signal(pid, Signal::STOP));
        }

        let up = start_on(&up.data());
        ends(&up, network);
        ends(&up, router);
        are_served(&clients, &up);
        shell(&up.kubectl(), "web", "true");
        assert!(is_running(shim), "the pod was adopted");
    });
}
