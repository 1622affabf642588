//! The ports of a host for other machines: their owners, further addresses, and IPv6.

use super::{load, policy, with_spec};
use crate::network::{server, service};
use crate::{TIMEOUT, apply, catalog, start};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::{Hosts, ip};
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::eventually;

const NODE: &str = "10.214.7.1";
const WEB: &str = "\r\n\r\nweb";

/// Returns the response to a request from the second host, or nothing after an error.
fn request(hosts: &Hosts, address: &str) -> String {
    let mut response = String::new();
    let _shown_by_the_response = hosts.on(1, || {
        let mut stream = TcpStream::connect_timeout(&address.parse().unwrap(), TIMEOUT)?;
        stream.write_all(b"GET / HTTP/1.1\r\nHost: shop.example\r\nConnection: close\r\n\r\n")?;
        stream.read_to_string(&mut response)
    });
    response
}

#[track_caller]
pub(super) fn responds(hosts: &Hosts, address: &str, holds: impl Fn(&str) -> bool) {
    eventually(TIMEOUT, address, || {
        let response = request(hosts, address);
        if holds(&response) { Ok(()) } else { Err(response) }
    });
}

fn ingress() -> Value {
    let backend = json!({"service": {"name": "web", "port": {"number": 8080}}});
    let rule =
        json!({"host": "shop.example", "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "web"}, "spec": {"rules": [rule]}})
}

/// Returns a Service of the tenant on port 80. It has no endpoint, so its response has its name.
fn of_tenant(name: &str, spec: Value) -> Value {
    let mut service = with_spec(service(name, json!([{"port": 80, "appProtocol": "http"}])), spec);
    service["metadata"]["namespace"] = "app".into();
    service
}

#[test]
#[ignore = "needs root"]
fn the_gateway_keeps_its_port_and_a_node_serves_further_addresses() {
    let hosts = Hosts::new("addresses");
    for side in [0, 1] {
        hosts.on(side, || {
            ip(&["address", "add", &format!("100.64.0.{}/24", side + 1), "dev", "cable"]);
            ip(&["address", "add", &format!("fd00::{}/64", side + 1), "dev", "cable", "nodad"]);
        });
    }
    hosts.on(0, || {
        let listen = Some(SocketAddr::new(hosts.address(0), 6443).to_string());
        let flags = ["--dashboard=off", "--node-name=a", "--simulated-nodes=1"];
        let options = Options { listen, ..Options::with(&flags) };
        let mut up = SteerUp::start_with(options.clone());
        let k = up.kubectl();
        let port = format!("{NODE}:80");
        let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "app", "labels": labels}});
        let external = of_tenant("external", json!({"externalIPs": [NODE]}));
        apply(&k, &[namespace, external, of_tenant("balancer", json!({"type": "LoadBalancer"}))]);
        responds(&hosts, &port, |text| text.contains("service app/balancer"));
        apply(&k, &[ingress()]);
        let is_of_gateway = |text: &str| text.starts_with("HTTP/1.1 503") && !text.contains("service app/");
        responds(&hosts, &port, is_of_gateway);

        up.stop(Signal::TERM);
        let up = SteerUp::start_with(Options { data: Some(up.data()), ..options });
        let k = up.kubectl();
        let is_never_of_tenant = |text: &str| {
            assert!(!text.contains("service app/"), "{text}");
            is_of_gateway(text)
        };
        responds(&hosts, &port, is_never_of_tenant);
        k.ok(&["delete", "ingress", "web"]);
        let gateway = ["get", "service", "steersman-ingress", "--namespace=kube-system", "--output=json"];
        k.wait_for_output(TIMEOUT, &gateway, &["unused-since"]);
        apply(&k, &[ingress()]);
        responds(&hosts, &port, is_never_of_tenant);

        load(binary(), &catalog::busybox().docker_archive(&["busybox:1"]), up.data().path());
        check_further_addresses(&hosts, &k);
    });
}

fn check_further_addresses(hosts: &Hosts, k: &Kubectl) {
    let ports = json!([{"port": 8080, "targetPort": 80, "nodePort": 30080}]);
    let web = with_spec(service("web", ports), json!({"type": "LoadBalancer", "externalIPs": ["100.64.0.9"]}));
    start(k, &[with_spec(server("web", 0), json!({"nodeName": "a"})), web]);
    k.ok(&["annotate", "node", "a", "steersman.io/external-addresses=100.64.0.1,fd00::1,tailscale0"]);
    k.wait_for(TIMEOUT, "ingress/web", "{.status.loadBalancer.ingress[*].ip}", &format!("{NODE} 100.64.0.1 fd00::1"));
    k.wait_for_output(TIMEOUT, &["get", "events", "--field-selector=reason=InvalidAddress"], &["tailscale0"]);
    // An address that floats between hosts is served once it arrives.
    ip(&["address", "add", "100.64.0.9/24", "dev", "cable"]);
    let is_served = |address: &str| responds(hosts, address, |text| text.contains(WEB));
    let is_refused = |address: &str| responds(hosts, address, str::is_empty);
    for address in ["100.64.0.1:80", "100.64.0.1:8080", "100.64.0.9:8080", "[fd00::1]:80", "[fd00::1]:8080"] {
        is_served(address);
    }

    let admit = |range: &str| {
        let patch = json!({"spec": {"loadBalancerSourceRanges": [range]}});
        k.ok(&["patch", "service", "web", "--patch", &patch.to_string()]);
    };
    admit("100.64.0.0/24");
    is_refused("[fd00::1]:8080");
    is_served("[fd00::1]:30080");
    admit("fd00::2/128");
    is_served("[fd00::1]:8080");
    is_refused("100.64.0.1:8080");

    let from_pods = json!([{"from": [{"podSelector": {}}]}]);
    apply(k, &[policy("closed", json!({"podSelector": {}, "ingress": from_pods}))]);
    is_refused("[fd00::1]:8080");
    is_refused("[fd00::1]:30080");
}
