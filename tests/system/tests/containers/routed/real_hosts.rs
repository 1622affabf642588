//! The addresses that a node intercepts, behind real firewalls and on networks that are not ideal.

use super::pool::{ANNOUNCED, CLIENT, FIRST, INGRESS, SECOND, balancer, create_pool, options, serves, start_web};
use super::with_spec;
use crate::network::service;
use crate::{TIMEOUT, apply, has, shell};
use serde_json::json;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;
use steersman_tests::firewalls::{Ufw, drop_forwarding_like_docker, enable_firewalld, filter_reverse_paths};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::{Lan, ip};
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

const ROUTER: usize = 2;
const NODE_PORT: u16 = 30080;
const LARGE_BYTES: usize = 200_000;

/// Waits until the client has downloaded the large file, which only works once the node has learned the path's MTU.
#[track_caller]
fn downloads(lan: &Lan, address: &str) {
    let request = || {
        let mut stream = TcpStream::connect_timeout(&address.parse().unwrap(), Duration::from_secs(1))?;
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        stream.write_all(b"GET /large HTTP/1.1\r\nHost: shop.example\r\nConnection: close\r\n\r\n")?;
        stream.read_to_end(&mut Vec::new())
    };
    // The node would remember the MTU from the previous address.
    ip(&["route", "flush", "cache"]);
    eventually(TIMEOUT, address, || match lan.on(CLIENT, request) {
        Ok(length) if length > LARGE_BYTES => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

/// Checks a pool address, the gateway's address and a node port, then another controller's address and an external IP.
fn check_every_kind_of_address(lan: &Lan, k: &Kubectl) {
    shell(k, "one", &format!("head -c {LARGE_BYTES} /dev/zero > /tmp/large"));
    let backend = json!({"service": {"name": "one", "port": {"number": 80}}});
    let paths = json!([{"path": "/", "pathType": "Prefix", "backend": backend}]);
    let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "shop"},
        "spec": {"rules": [{"host": "shop.example", "http": {"paths": paths}}]}});
    let ports = json!({"ports": [{"port": 80, "nodePort": NODE_PORT}]});
    apply(k, &[with_spec(balancer("one", FIRST), ports), ingress]);
    for address in [format!("{FIRST}:80"), format!("{INGRESS}:80"), format!("{}:{NODE_PORT}", lan.address(0))] {
        downloads(lan, &address);
    }

    let disabled = r#"{"data": {"enabled": "false"}}"#;
    k.ok(&["patch", "configmap", "steersman-load-balancer", "-n", "kube-system", "--patch", disabled]);
    k.wait_for(TIMEOUT, "service/one", "{.status.conditions[?(@.type==\"LoadBalancerPending\")].status}", "True");
    let status = json!({"status": {"loadBalancer": {"ingress": [{"ip": SECOND, "ipMode": "VIP"}]}}});
    k.ok(&["patch", "service", "one", "--subresource=status", "--type=merge", "--patch", &status.to_string()]);
    let external = "10.214.8.60";
    let spec = json!({"selector": {"app": "one"}, "externalIPs": [external]});
    apply(k, &[with_spec(service("external", json!([{"port": 80}])), spec)]);
    for address in [SECOND, external] {
        // This stands for the other controller's ARP replies.
        lan.on(ROUTER, || ip(&["route", "add", address, "via", &lan.address(0).to_string()]));
        downloads(lan, &format!("{address}:80"));
    }
}

/// Returns a LAN whose node has Docker, strict reverse-path filtering and a second interface, and a client behind a VPN.
fn difficult_lan(tag: &str) -> Lan {
    let lan = Lan::new(tag, 4);
    lan.add_interface(0, "wlan0", "10.214.8.11");
    lan.move_behind_tunnel(CLIENT, ROUTER);
    lan.on(0, filter_reverse_paths);
    lan.on(0, drop_forwarding_like_docker);
    lan
}

fn start_with_pool(options: Options) -> SteerUp {
    let up = SteerUp::start_with(options);
    create_pool(&up.kubectl(), &[&format!("--from-literal=ingressAddress={INGRESS}")]);
    start_web(&up, &["one"]);
    up
}

#[test]
#[ignore = "needs root"]
fn every_kind_of_address_works_behind_ufw() {
    let lan = difficult_lan("ufw");
    lan.on(0, || {
        let ufw = Ufw::enable(&[80, NODE_PORT]);
        let up = start_with_pool(Options { environment: vec![ufw.path_variable()], ..options(&lan, 0, &[]) });
        check_every_kind_of_address(&lan, &up.kubectl());
    });
}

#[test]
#[ignore = "needs root"]
fn every_kind_of_address_works_behind_firewalld() {
    let lan = difficult_lan("firewalld");
    lan.on(0, || {
        enable_firewalld(&[80, NODE_PORT]);
        let up = start_with_pool(options(&lan, 0, &[]));
        check_every_kind_of_address(&lan, &up.kubectl());
    });
}

#[test]
#[ignore = "needs root"]
fn a_port_that_ufw_blocks_stays_closed_and_is_reported_with_the_command_that_opens_it() {
    let lan = Lan::new("blocked", 4);
    lan.on(0, || {
        let ufw = Ufw::enable(&[22]);
        let mut check = std::process::Command::new(binary());
        let dir = tempfile::tempdir().unwrap();
        check.args(["check", "--listen=0.0.0.0:6443", "--data-dir"]).arg(dir.path()).envs([ufw.path_variable()]);
        has(&String::from_utf8_lossy(&check.output().unwrap().stdout), "run `ufw allow 80,443,6443,6450/tcp`");

        let up = start_with_pool(Options { environment: vec![ufw.path_variable()], ..options(&lan, 0, &[]) });
        let k = up.kubectl();
        apply(&k, &[balancer("one", FIRST)]);
        let steer = k.with_program(binary());
        let findings = || steer.run(&["why", "service/one"]).stdout;
        until(TIMEOUT, "the diagnosis names ufw", || findings().contains("run `ufw allow 80/tcp`"), findings);
        let address = format!("{FIRST}:80").parse().unwrap();
        lan.on(CLIENT, || TcpStream::connect_timeout(&address, Duration::from_millis(500)).unwrap_err());

        ufw.allow("tcp", 80);
        serves(&lan, FIRST, "one");
        k.wait_for(TIMEOUT, "service/one", &format!("{ANNOUNCED}.reason}}"), "Announced");
        ufw.reload();
        serves(&lan, FIRST, "one");
        k.ok(&["delete", "service", "one"]);
        let rules = || ufw.iptables("-S ufw-not-local");
        until(TIMEOUT, "the exemption is removed", || !rules().contains(FIRST), rules);
    });
}
