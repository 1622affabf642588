//! Load balancer addresses that another controller assigns and announces, and the host's routes after a link outage.

use super::addresses::responds;
use super::{load, with_spec};
use crate::network::{pod_ip, server, service};
use crate::{TIMEOUT, apply, catalog, get_until, pod, shell_until, start};
use serde_json::{Value, json};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::{Hosts, ip};
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::until;

const FIRST: &str = "10.214.7.50";
const SECOND: &str = "10.214.7.51";

fn start_cluster(hosts: &Hosts) -> (SteerUp, Options) {
    let listen = Some(SocketAddr::new(hosts.address(0), 6443).to_string());
    let options = Options { listen, ..Options::with(&["--dashboard=off", "--node-name=a"]) };
    let up = SteerUp::start_with(options.clone());
    load(binary(), &catalog::busybox().docker_archive(&["busybox:1"]), up.data().path());
    (up, options)
}

fn balancer(name: &str, port: Value) -> Value {
    with_spec(service(name, json!([port])), json!({"type": "LoadBalancer"}))
}

/// Writes the status of a Service, as MetalLB's controller does.
fn assign(k: &Kubectl, name: &str, address: &str, mode: &str) {
    let patch = json!({"status": {"loadBalancer": {"ingress": [{"ip": address, "ipMode": mode}]}}});
    k.ok(&["patch", "service", name, "--subresource=status", "--type=merge", "--patch", &patch.to_string()]);
}

/// Points the LAN client at the node, as MetalLB's ARP reply does.
fn announce(hosts: &Hosts, address: &str) {
    let link = ip(&["-oneline", "link", "show", "cable"]);
    let mac = link.split_whitespace().skip_while(|word| *word != "link/ether").nth(1).unwrap();
    hosts.on(1, || ip(&["neighbour", "replace", address, "lladdr", mac, "dev", "cable"]));
}

fn rules() -> String {
    ip(&["rule", "list"])
}

fn serves(hosts: &Hosts, address: &str, name: &str) {
    responds(hosts, &format!("{address}:80"), |text| text.contains(&format!("\r\n\r\n{name}")));
}

#[test]
#[ignore = "needs root"]
fn nodes_serve_the_addresses_that_another_controller_announces() {
    let hosts = Hosts::new("announced");
    hosts.on(0, || {
        let (mut up, options) = start_cluster(&hosts);
        let k = up.kubectl();
        let early = with_spec(balancer("early", json!({"port": 81})), json!({"loadBalancerIP": FIRST}));
        let manifest = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&manifest, early.to_string()).unwrap();
        let warned = k.run(&["create", "--dry-run=server", "-f", manifest.path().to_str().unwrap()]);
        crate::has(&warned.stderr, "loadBalancerIP has no effect, because the cluster has no address pool");
        k.ok(&["create", "configmap", "steersman-load-balancer", "-n", "kube-system", "--from-literal=enabled=false"]);
        let web = |name| balancer(name, json!({"port": 80}));
        start(&k, &[server("one", 0), server("two", 0), pod("client", json!({}), json!({})), web("one"), web("two")]);
        let pending = "{.status.conditions[?(@.type==\"LoadBalancerPending\")].reason}";
        k.wait_for(TIMEOUT, "service/two", pending, "LoadBalancerDisabled");
        assign(&k, "one", FIRST, "VIP");
        assign(&k, "two", SECOND, "VIP");
        until(TIMEOUT, "both addresses are intercepted", || rules().contains(FIRST) && rules().contains(SECOND), rules);

        // The node leaves ARP to the controller, or every node would answer.
        let first: SocketAddr = format!("{FIRST}:80").parse().unwrap();
        hosts.on(1, || TcpStream::connect_timeout(&first, Duration::from_millis(500)).unwrap_err());
        announce(&hosts, FIRST);
        serves(&hosts, FIRST, "one");
        shell_until(&k, "client", &format!("wget -qO- {FIRST}"), "one");
        get_until(first, "one");
        // kube-vip adds the address to an interface instead.
        ip(&["address", "add", &format!("{SECOND}/32"), "dev", "cable"]);
        serves(&hosts, SECOND, "two");
        check_udp(&hosts, &k);
        check_external_ips(&hosts, &k);

        // Network managers delete the rules that they don't know.
        ip(&["rule", "delete", "to", FIRST, "ipproto", "tcp"]);
        serves(&hosts, FIRST, "one");
        up.stop(Signal::TERM);
        let up = SteerUp::start_with(Options { data: Some(up.data()), ..options });
        serves(&hosts, FIRST, "one");

        let k = up.kubectl();
        assign(&k, "one", FIRST, "Proxy");
        k.ok(&["delete", "services", "two", "dns"]);
        until(TIMEOUT, "the rules are gone", || !rules().contains("10.214.7."), rules);
    });
}

/// Checks that a node serves an entry of `externalIPs` that it does not have, but not in a tenant's namespace.
fn check_external_ips(hosts: &Hosts, k: &Kubectl) {
    const EXTERNAL: &str = "10.214.7.52";
    let spec = json!({"selector": service("one", json!([]))["spec"]["selector"], "externalIPs": [EXTERNAL]});
    apply(k, &[with_spec(service("external", json!([{"port": 80}])), spec)]);
    announce(hosts, EXTERNAL);
    serves(hosts, EXTERNAL, "one");
    k.ok(&["label", "namespace", "default", "pod-security.kubernetes.io/enforce=baseline"]);
    until(TIMEOUT, "a tenant's address is left alone", || !rules().contains(EXTERNAL), rules);
    k.ok(&["delete", "service", "external"]);
    k.ok(&["label", "namespace", "default", "pod-security.kubernetes.io/enforce-"]);
}

/// Checks that a reply comes from the announced address. The Service's endpoint is a socket on the client's host.
fn check_udp(hosts: &Hosts, k: &Kubectl) {
    let [backend, client] = hosts.on(1, || [(); 2].map(|()| UdpSocket::bind((hosts.address(1), 0)).unwrap()));
    let mut dns = balancer("dns", json!({"port": 53, "protocol": "UDP"}));
    dns["spec"]["selector"] = Value::Null;
    let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": "dns", "labels": {"kubernetes.io/service-name": "dns"}},
        "ports": [{"name": "", "port": backend.local_addr().unwrap().port(), "protocol": "UDP"}],
        "endpoints": [{"addresses": [hosts.address(1)]}]});
    apply(k, &[dns, slice]);
    assign(k, "dns", FIRST, "VIP");
    client.connect((FIRST, 53)).unwrap();
    for socket in [&backend, &client] {
        socket.set_read_timeout(Some(Duration::from_millis(300))).unwrap();
    }
    let exchange = || {
        let mut buffer = [0; 8];
        client.send(b"ping")?;
        backend.send_to(b"pong", backend.recv_from(&mut buffer)?.1)?;
        client.recv(&mut buffer).map(|length| &buffer[..length] == b"pong")
    };
    until(TIMEOUT, "the datagram is answered", || exchange().unwrap_or(false), rules);
}

#[test]
#[ignore = "needs root"]
fn the_host_gets_its_routes_back_after_the_router_link_was_down() {
    let hosts = Hosts::new("relink");
    hosts.on(0, || {
        let (up, _) = start_cluster(&hosts);
        let k = up.kubectl();
        start(&k, &[server("web", 0), service("web", json!([{"port": 80}]))]);
        let addresses = [k.service_address("web", 80), SocketAddr::from((pod_ip(&k, "web"), 80))];
        addresses.iter().for_each(|address| get_until(*address, "web"));
        let links = ip(&["-brief", "link"]);
        let device = links.split(['\n', '@', ' ']).find(|name| name.starts_with("steer")).unwrap();
        ip(&["link", "set", device, "down"]);
        ip(&["link", "set", device, "up"]);
        addresses.iter().for_each(|address| get_until(*address, "web"));
    });
}
