//! Addresses from the built-in pool, as a client on the LAN sees them.

use super::{load, with_spec};
use crate::network::{server, service};
use crate::{TIMEOUT, apply, catalog, has, rootless, shell, start};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;
use steersman_tests::agent::{Agent, token};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::{Lan, ip, nft};
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::eventually;

const NODES: [&str; 3] = ["a", "b", "c"];
pub(super) const CLIENT: usize = 3;
pub(super) const FIRST: &str = "10.214.8.50";
pub(super) const SECOND: &str = "10.214.8.51";
pub(super) const INGRESS: &str = "10.214.8.52";
pub(super) const ANNOUNCED: &str = "{.status.conditions[?(@.type==\"AddressAnnounced\")]";

pub(super) fn options(lan: &Lan, host: usize, more: &[&str]) -> Options {
    let listen = Some(SocketAddr::new(lan.address(host), 6443).to_string());
    Options { listen, ..Options::with(&[&["--dashboard=off", "--node-name", NODES[host]], more].concat()) }
}

pub(super) fn create_pool(k: &Kubectl, more: &[&str]) {
    let pool = "--from-literal=addresses=10.214.8.4,10.214.8.50-10.214.8.52,10.99.0.1";
    k.ok(&[&["create", "configmap", "steersman-load-balancer", "-n", "kube-system", pool], more].concat());
}

pub(super) fn balancer(name: &str, address: &str) -> Value {
    with_spec(service(name, json!([{"port": 80}])), json!({"type": "LoadBalancer", "loadBalancerIP": address}))
}

pub(super) fn start_web(up: &SteerUp, names: &[&str]) {
    load(binary(), &catalog::busybox().docker_archive(&["busybox:1"]), up.data().path());
    let pods = names.iter().map(|name| with_spec(server(name, 0), json!({"nodeName": "a"})));
    start(&up.kubectl(), &Vec::from_iter(pods));
}

#[track_caller]
pub(super) fn serves(lan: &Lan, address: &str, name: &str) {
    let request = || {
        let mut stream = TcpStream::connect_timeout(&format!("{address}:80").parse().unwrap(), Duration::from_secs(1))?;
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        stream.write_all(b"GET / HTTP/1.1\r\nHost: shop.example\r\nConnection: close\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response).map(|_| response)
    };
    eventually(TIMEOUT, address, || match lan.on(CLIENT, request) {
        Ok(response) if response.contains(&format!("\r\n{name}")) => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

/// Returns the host that the client's ARP cache has for an address.
fn owner(lan: &Lan, address: &str) -> Option<usize> {
    let entry = lan.on(CLIENT, || ip(&["neighbour", "show", address]));
    let mac = entry.split_whitespace().skip_while(|word| *word != "lladdr").nth(1)?;
    (0..NODES.len()).find(|host| lan.on(*host, || ip(&["link", "show", "lan"])).contains(mac))
}

/// Waits until the client's ARP cache has a host that satisfies `is_wanted`.
#[track_caller]
pub(super) fn wait_for_owner(lan: &Lan, address: &str, is_wanted: impl Fn(usize) -> bool) -> usize {
    eventually(TIMEOUT, "the address moves", || {
        let owner = owner(lan, address);
        owner.filter(|host| is_wanted(*host)).ok_or(format!("the owner is {owner:?}"))
    })
}

fn plug(lan: &Lan, host: usize, is_plugged: bool) {
    lan.on(host, || ip(&["link", "set", "lan", if is_plugged { "up" } else { "down" }]));
}

#[test]
#[ignore = "needs root"]
fn services_on_one_port_and_the_gateway_get_their_own_addresses() {
    let lan = Lan::new("pool", 4);
    lan.on(0, || {
        let up = SteerUp::start_with(options(&lan, 0, &[]));
        let k = up.kubectl();
        create_pool(&k, &[&format!("--from-literal=ingressAddress={INGRESS}")]);
        start_web(&up, &["one", "two"]);
        let backend = json!({"service": {"name": "two", "port": {"number": 80}}});
        let paths = json!([{"path": "/", "pathType": "Prefix", "backend": backend}]);
        let ingress = json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "shop"},
            "spec": {"rules": [{"host": "shop.example", "http": {"paths": paths}}]}});
        let client = lan.address(CLIENT).to_string();
        let misplaced = [balancer("taken", &client), balancer("far", "10.99.0.1")];
        apply(&k, &misplaced);
        apply(&k, &[balancer("one", FIRST), balancer("two", ""), ingress]);
        for (address, name) in [(FIRST, "one"), (SECOND, "two"), (INGRESS, "two")] {
            serves(&lan, address, name);
        }
        k.wait_for(TIMEOUT, "ingress/shop", "{.status.loadBalancer.ingress[*].ip}", INGRESS);
        k.wait_for(TIMEOUT, "service/one", &format!("{ANNOUNCED}.message}}"), &format!("node a announces {FIRST}"));
        for (name, reason) in [("service/taken", "AddressInUse"), ("service/far", "NoSubnet")] {
            k.wait_for(TIMEOUT, name, &format!("{ANNOUNCED}.reason}}"), reason);
        }
        let steer = k.with_program(binary());
        eventually(TIMEOUT, "the diagnosis explains it", || {
            let findings = steer.run(&["why", "service/taken"]).stdout;
            if findings.contains("already uses 10.214.8.4") { Ok(()) } else { Err(findings) }
        });
    });
}

#[test]
#[ignore = "needs root"]
fn an_address_moves_when_its_node_is_unplugged_or_cut_off_from_the_cluster() {
    let lan = Lan::new("failover", 4);
    lan.on(0, || {
        let up = SteerUp::start_with(options(&lan, 0, &[]));
        let k = up.kubectl();
        k.ok(&["label", "node", "a", "node.kubernetes.io/exclude-from-external-load-balancers="]);
        let _agents = [1, 2].map(|host| lan.on(host, || Agent::start_at(up.url(), &token(&up), NODES[host])));
        create_pool(&k, &[]);
        start_web(&up, &["one"]);
        apply(&k, &[balancer("one", FIRST)]);
        serves(&lan, FIRST, "one");

        let first = wait_for_owner(&lan, FIRST, |host| host != 0);
        plug(&lan, first, false);
        let second = wait_for_owner(&lan, FIRST, |host| host != first && host != 0);
        serves(&lan, FIRST, "one");
        plug(&lan, first, true);

        // The node stays on the LAN, but reaches neither the API nor the pod.
        lan.cut(0, second);
        lan.cut(second, 0);
        wait_for_owner(&lan, FIRST, |host| host == first);
        serves(&lan, FIRST, "one");
        let report = format!("node {} announces {FIRST}", NODES[first]);
        k.wait_for(TIMEOUT, "service/one", &format!("{ANNOUNCED}.message}}"), &report);
    });
}

#[test]
#[ignore = "needs root"]
fn a_device_keeps_its_address_and_a_service_that_was_given_it_moves() {
    let lan = Lan::new("device", 4);
    let device = lan.on(CLIENT, || TcpListener::bind((lan.address(CLIENT), 80)).unwrap());
    let address = device.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in device.incoming().flatten() {
            let _request = stream.read(&mut [0; 1024]);
            let _closed = stream.write_all(b"HTTP/1.0 200 OK\r\n\r\ndevice");
        }
    });
    lan.on(0, || {
        let up = SteerUp::start_with(options(&lan, 0, &[]));
        let k = up.kubectl();
        let pool = format!("--from-literal=addresses={},{FIRST}", address.ip());
        k.ok(&["create", "configmap", "steersman-load-balancer", "-n", "kube-system", &pool]);
        start_web(&up, &["one"]);
        apply(&k, &[balancer("one", "")]);
        let assigned = || k.ok(&["get", "service/one", "--output=jsonpath={.status.loadBalancer.ingress[*].ip}"]);
        eventually(TIMEOUT, "the Service moves to a free address", || {
            assert_eq!(shell(&k, "one", &format!("wget -qO- {address}")), "device");
            assert!(!ip(&["rule", "list"]).contains("10.214.8.4 "));
            Some(assigned()).filter(|assigned| assigned == FIRST).ok_or_else(assigned)
        });
        serves(&lan, FIRST, "one");
        k.wait_for_output(TIMEOUT, &["get", "events"], &["another device uses 10.214.8.4"]);
    });
}

#[test]
#[ignore = "needs root"]
fn an_address_leaves_a_node_that_reaches_the_api_but_none_of_the_pods() {
    let lan = Lan::new("unlinked", 4);
    lan.on(0, || {
        let up = SteerUp::start_with(options(&lan, 0, &[]));
        let k = up.kubectl();
        let excluded = "node.kubernetes.io/exclude-from-external-load-balancers";
        k.ok(&["label", "node", "a", &format!("{excluded}=")]);
        lan.on(1, || {
            nft(&["table ip wall { chain input { type filter hook input priority 0; tcp dport 6450 drop; }; \
                chain output { type filter hook output priority 0; tcp dport 6450 drop; }; }"])
        });
        let _agent = lan.on(1, || Agent::start_at(up.url(), &token(&up), NODES[1]));
        create_pool(&k, &[]);
        start_web(&up, &["one"]);
        apply(&k, &[balancer("one", FIRST)]);
        let message = format!("{ANNOUNCED}.message}}");
        k.wait_for(TIMEOUT, "service/one", &message, &format!("node b announces {FIRST}"));
        k.ok(&["label", "node", "a", &format!("{excluded}-")]);
        k.wait_for(TIMEOUT, "service/one", &message, &format!("node a announces {FIRST}"));
        serves(&lan, FIRST, "one");
    });
}

#[test]
#[ignore = "needs root"]
fn the_api_stays_at_its_address_when_the_server_that_announces_it_is_lost() {
    let lan = Lan::new("api-address", 4);
    let first = lan.on(0, || SteerUp::start_with(options(&lan, 0, &["--tls-san", FIRST])));
    let k = first.kubectl();
    let _others = [1, 2].map(|host| {
        let token = lan.on(0, || k.with_program(binary()).ok(&["cluster", "add", "--token-only"]));
        let joining =
            ["--server-name", NODES[host], "--tls-san", FIRST, "--join", first.url(), "--token", token.trim()];
        lan.on(host, || SteerUp::start_with(options(&lan, host, &joining)))
    });
    lan.on(0, || {
        k.with_program(binary()).wait_for_output(TIMEOUT, &["cluster", "status"], &["voters: 3"]);
        create_pool(&k, &[]);
        let patch = json!({"spec": {"type": "LoadBalancer", "loadBalancerIP": FIRST}}).to_string();
        k.ok(&["patch", "service", "kubernetes", "--patch", &patch]);
    });
    let server = format!("--server=https://{FIRST}");
    let list = [server.as_str(), "--request-timeout=3s", "get", "nodes", "--output=name"];
    let responds = || lan.on(CLIENT, || k.wait_for_output(TIMEOUT, &list, &["node/a", "node/c"]));
    responds();
    let lost = wait_for_owner(&lan, FIRST, |_| true);
    plug(&lan, lost, false);
    wait_for_owner(&lan, FIRST, |host| host != lost);
    responds();
}

#[test]
#[ignore = "needs root"]
fn a_node_without_root_says_that_it_cannot_announce_an_address() {
    let lan = Lan::new("rootless-pool", 1);
    lan.on(0, || {
        let dir = rootless::wrapper(rootless::RANGES);
        let up = SteerUp::start_binary(&dir.path().join("steer"), options(&lan, 0, &[]));
        let k = up.kubectl();
        create_pool(&k, &[]);
        apply(&k, &[balancer("one", FIRST)]);
        k.wait_for(TIMEOUT, "service/one", &format!("{ANNOUNCED}.reason}}"), "NeedsRoot");
        has(&k.ok(&["get", "service/one", &format!("--output=jsonpath={ANNOUNCED}.message}}")]), "run steer as root");
    });
}
