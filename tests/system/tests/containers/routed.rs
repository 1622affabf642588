//! The routed network, on hosts that are network namespaces.

mod addresses;
mod announced;
mod outside;
mod pool;
mod real_hosts;

use crate::network::{check_cluster_network, check_egress, pod_ip, server, service};
use crate::{TIMEOUT, apply, catalog, get_until, has, pod, shell, shell_until, start};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use steersman_tests::agent::{Agent, token};
use steersman_tests::firewalls::{drop_forwarding_like_docker, filter_reverse_paths};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::{Hosts, nft};
use steersman_tests::process::{Signal, using_dir, write_script};
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

/// Runs a test on host `a`, with an agent on host `b`. Their firewalls forward nothing, they filter reverse
/// paths strictly, and `b` accepts no connection, as behind NAT.
pub(crate) fn on_two_hosts(tag: &str, test: impl FnOnce(&Hosts, &SteerUp, Agent) + Send) {
    on_two_hosts_with(binary(), tag, test);
}

/// Like [`on_two_hosts`], with another program in the place of `steer`.
pub(crate) fn on_two_hosts_with(steer: &Path, tag: &str, test: impl FnOnce(&Hosts, &SteerUp, Agent) + Send) {
    let hosts = Hosts::new(tag);
    let image = catalog::busybox().docker_archive(&["busybox:1"]);
    for side in [0, 1] {
        hosts.on(side, drop_forwarding_like_docker);
        hosts.on(side, filter_reverse_paths);
    }
    hosts.on(1, || {
        nft(&["table ip nat { chain input { type filter hook input priority 0; iifname cable ct state new drop; }; }"])
    });
    hosts.on(0, || {
        let listen = Some(SocketAddr::new(hosts.address(0), 0).to_string());
        let options = Options { listen, ..Options::with(&["--dashboard", "off", "--node-name", "a"]) };
        let mut up = SteerUp::start_binary(steer, options);
        let agent = hosts.on(1, || Agent::start_binary(steer, up.url(), &token(&up), "b"));
        for data in [up.data().path(), agent.data()] {
            load(steer, &image, data);
        }
        test(&hosts, &up, agent);
        up.stop(Signal::TERM);
        let devices = || std::fs::read_to_string("/proc/thread-self/net/dev").unwrap();
        let is_clean = || using_dir(up.data().path()).is_empty() && !devices().contains("steer");
        until(TIMEOUT, "nothing is left on the host", is_clean, devices);
    });
}

pub(crate) fn load(steer: &Path, image: &[u8], data: &Path) {
    let archive = data.join("image.tar");
    std::fs::write(&archive, image).unwrap();
    let mut command = Command::new(steer);
    let loaded =
        command.args(["image", "load"]).arg(archive).arg("--data-dir").arg(data).env("HOME", data).output().unwrap();
    assert!(loaded.status.success(), "{loaded:?}");
}

fn on(node: &str, mut pod: Value) -> Value {
    pod["spec"]["nodeName"] = node.into();
    pod
}

pub(crate) fn with_spec(mut object: Value, more: Value) -> Value {
    object["spec"].as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    object
}

fn policy(name: &str, spec: Value) -> Value {
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name}, "spec": spec})
}

/// Waits until a request of a pod gets no response.
#[track_caller]
fn becomes_dropped(k: &Kubectl, pod: &str, url: &str) {
    shell_until(k, pod, &format!("timeout 1 wget -qO- {url}; echo status $?"), "status 143");
}

/// Checks that policies hold on every way from the pods `client` and `other` to the Service `one` at port 81.
pub(crate) fn check_policies(k: &Kubectl) {
    let one = pod_ip(k, "one");
    let ports = json!([{"port": 8082, "targetPort": 80}]);
    let proxied = json!({"type": "NodePort", "selector": {"app": "one"}, "sessionAffinity": "ClientIP"});
    start(k, &[with_spec(service("sticky", ports), proxied), pod("other", json!({}), json!({}))]);
    let node_port = k.ok(&["get", "service", "sticky", "--output", "jsonpath={.spec.ports[0].nodePort}"]);
    let ways = [&one.to_string(), "one:81", "sticky:8082", &format!("host.steersman.internal:{node_port}")];
    let from = json!([{"podSelector": {"matchLabels": {"app": "client"}}}]);
    let ingress = json!([{"from": from, "ports": [{"port": 80}]}]);
    ways.iter().for_each(|way| shell_until(k, "other", &format!("wget -qO- {way}"), "one"));
    apply(k, &[policy("in", json!({"podSelector": {"matchLabels": {"app": "one"}}, "ingress": ingress}))]);
    for way in ways {
        becomes_dropped(k, "other", way);
        shell_until(k, "client", &format!("wget -qO- {way}/cgi-bin/client"), &pod_ip(k, "client").to_string());
    }
    get_until(k.service_address("sticky", 8082), "one");
    let dns = json!({"to": [{"podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}}], "ports": [{"port": 53, "protocol": "UDP"}]});
    let egress = json!({"podSelector": {"matchLabels": {"app": "client"}}, "egress": [dns], "policyTypes": ["Egress"]});
    apply(k, &[policy("out", egress)]);
    becomes_dropped(k, "client", &one.to_string());
    becomes_dropped(k, "client", "host.steersman.internal:1");
    shell_until(k, "client", "nslookup one.default.svc.cluster.local", &k.service_address("one", 81).ip().to_string());
    check_published_egress_rules(k);
    k.ok(&["delete", "networkpolicies", "--all"]);
    shell_until(k, "other", "wget -qO- one:81", "one");
}

/// Checks that the usual rule for the cluster allows the DNS, and that the one for the internet closes the loopback.
fn check_published_egress_rules(k: &Kubectl) {
    let allow = |peer: Value| {
        let client = json!({"matchLabels": {"app": "client"}});
        apply(
            k,
            &[policy("out", json!({"podSelector": client, "egress": [{"to": [peer]}], "policyTypes": ["Egress"]}))],
        );
    };
    allow(json!({"namespaceSelector": {}}));
    shell_until(k, "client", "timeout 3 wget -qO- one:81", "one");
    allow(json!({"ipBlock": {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8", "127.0.0.0/8"]}}));
    becomes_dropped(k, "client", &pod_ip(k, "one").to_string());
    becomes_dropped(k, "client", "host.steersman.internal:1");
}

#[test]
#[ignore = "needs root"]
fn on_one_host_pods_are_served_and_isolated_and_the_host_keeps_its_ports() {
    on_two_hosts("routed-one", |_, up, _agent| {
        let k = up.kubectl();
        k.ok(&["cordon", "b"]);
        // Programs of the host have the ports of Services before them, and after.
        let _before = TcpListener::bind("0.0.0.0:81").unwrap();
        check_cluster_network(&k, 1001);
        let _after = [443, 53, 8081, 8099].map(|port| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).unwrap());
        check_egress(&k);
        get_until(k.service_address("one", 81), "one");
        get_until((pod_ip(&k, "one"), 80).into(), "one");
        assert_eq!(shell(&k, "one", "wget -qO- one.default:81"), "one");
        let wrong = json!([{"name": "a", "port": 80, "targetPort": 9}, {"name": "b", "port": 81, "targetPort": 9, "appProtocol": "http"}]);
        apply(
            &k,
            &[
                service("none", json!([{"port": 80}])),
                with_spec(service("wrong", wrong), json!({"selector": {"app": "one"}})),
            ],
        );
        for address in ["one 8099", "none 80", "wrong 80", "wrong 81"] {
            shell_until(&k, "client", &format!("nc {address} -e true 2>&1"), "Connection refused");
        }
        check_policies(&k);
        // The server closes first, so the router remembers the connection when its ports return.
        shell(
            &k,
            "client",
            "for _ in 1 2; do (printf 'GET / HTTP/1.0\\r\\n\\r\\n'; sleep 1) | timeout 20 nc -p 40000 sticky 8082 | grep one || exit; done",
        );
    });
}

#[test]
#[ignore = "needs root"]
fn pods_of_two_hosts_reach_each_other_with_their_own_addresses() {
    on_two_hosts("routed-two", |hosts, up, _agent| {
        let k = up.kubectl();
        check_two_hosts(hosts, &k);
        get_until((pod_ip(&k, "far"), 80).into(), "far");
    });
}

/// Checks addresses, Services and policies between the pods `near` on `a` and `far` on `b`.
pub(crate) fn check_two_hosts(hosts: &Hosts, k: &Kubectl) {
    let mut near = on("a", server("near", 0));
    near["spec"]["containers"][0]["ports"] = json!([{"containerPort": 80, "hostPort": 18080}]);
    let ports = json!([{"port": 8080, "targetPort": 80}]);
    let http = json!([{"port": 8080, "targetPort": 80, "appProtocol": "http"}]);
    let far_too =
        |name, ports, more| with_spec(with_spec(service(name, ports), json!({"selector": {"app": "far"}})), more);
    let local = far_too("local", ports.clone(), json!({"internalTrafficPolicy": "Local"}));
    start(k, &[near, on("b", server("far", 0)), service("far", ports), far_too("http", http, json!({})), local]);
    let [near, far] = ["near", "far"].map(|name| pod_ip(k, name));
    for way in [&far.to_string(), "far:8080", "http:8080"] {
        shell_until(k, "near", &format!("wget -qO- {way}/cgi-bin/client"), &format!("{near}]"));
    }
    shell_until(k, "far", &format!("wget -qO- {near}/cgi-bin/client"), &format!("{far}]"));
    shell_until(k, "near", &format!("ping -c1 -s 60000 {far}"), "1 packets received");
    let unused = Ipv4Addr::from(far.to_bits() + 100);
    shell_until(k, "near", &format!("timeout 5 wget -qO- {unused} 2>&1"), "No route to host");
    shell_until(k, "far", "wget -qO- local:8080", "far");
    // Under load, kubectl can discard the output of a command that ends this quickly.
    shell_until(k, "near", "wget -qO- local:8080 2>&1", "Connection refused");

    // A pod on the network of `b` has no routed address, and `b` takes no connection for a tunnel.
    let command = json!({"command": ["sh", "-c", "hostname > /tmp/index.html; exec httpd -f -p 8090 -h /tmp"]});
    let on_host = pod("host", json!({"nodeName": "b", "hostNetwork": true}), command);
    start(k, &[on_host, service("host", json!([{"port": 8091, "targetPort": 8090}]))]);
    shell_until(k, "near", "wget -SO- host:8091 2>&1", "200 OK");
    get_until(k.service_address("host", 8091), "200 OK");

    let external = json!({"externalIPs": [hosts.address(0), "203.0.113.9"]});
    apply(k, &[far_too("external", json!([{"port": 8444, "targetPort": 80}]), external)]);
    shell_until(k, "near", "wget -qO- 203.0.113.9:8444", "far");
    hosts.on(1, || get_until((hosts.address(0), 8444).into(), "far"));

    let outside = json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": 30500});
    apply(k, &[with_spec(service("near", json!([{"port": 8443, "targetPort": 80}])), outside)]);
    let client = |port| hosts.on(1, || request((hosts.address(0), port).into(), "/cgi-bin/client"));
    for port in [18080, 8443] {
        eventually(TIMEOUT, "the client's address", || {
            Some(client(port)).filter(|text| text.contains("10.214.7.2]")).ok_or(String::new())
        });
    }
    get_until((hosts.address(0), 30500).into(), r#""localEndpoints":1"#);
    hosts.on(1, || get_until((hosts.address(1), 30500).into(), "503 Service Unavailable"));
    k.ok(&["patch", "service", "near", "-p", r#"{"spec": {"loadBalancerSourceRanges": ["10.214.7.1/32"]}}"#]);
    eventually(TIMEOUT, "a refusal", || Some(()).filter(|()| client(8443).is_empty()).ok_or(String::new()));
    get_until((hosts.address(0), 8443).into(), "near");

    apply(k, &[policy("closed", json!({"podSelector": {"matchLabels": {"app": "far"}}}))]);
    ["far:8080", "http:8080"].into_iter().for_each(|way| becomes_dropped(k, "near", way));
    k.ok(&["delete", "networkpolicy", "closed"]);
    hosts.cable(false);
    hosts.cable(true);
    hosts.on(0, || nft(&["flush ruleset"]));
    shell_until(k, "near", "wget -qO- far:8080", "far");
}

/// Returns the response to a request, or nothing after an error.
fn request(address: SocketAddr, path: &str) -> String {
    let mut response = String::new();
    let _shown_by_the_response = TcpStream::connect(address).and_then(|mut stream| {
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
        stream.read_to_string(&mut response)
    });
    response
}

#[test]
#[ignore = "needs root"]
fn a_host_that_cannot_route_says_so_and_runs_no_isolated_pod() {
    let dir = tempfile::tempdir().unwrap();
    let without_tun = dir.path().join("steer");
    let script = format!(r#"mount -t tmpfs none /dev/net && exec {} "$@""#, binary().display());
    write_script(&without_tun, &format!("#!/bin/sh\nexec unshare --mount sh -c '{script}' sh \"$@\"\n"));
    let up = SteerUp::start_binary(&without_tun, Options::with(&["--dashboard=off", "--node-name=a"]));
    let k = up.kubectl();
    k.wait_for(TIMEOUT, "node/a", r#"{.status.conditions[?(@.type=="PodNetwork")].reason}"#, "RouterUnavailable");
    apply(&k, &[policy("closed", json!({"podSelector": {}})), pod("isolated", json!({}), json!({}))]);
    k.wait_for(TIMEOUT, "pod/isolated", "{.status.conditions[0].reason}", "Unschedulable");
    k.wait_for_output(TIMEOUT, &["get", "node", "a", "--output=json"], &["cannot open /dev/net/tun"]);

    // This pod bypasses the scheduler. As a process it needs no tun device, so only the policy holds it back.
    let spec = json!({"nodeName": "a", "runtimeClassName": "process",
        "containers": [{"name": "main", "image": "none", "command": ["sleep", "600"]}]});
    apply(&k, &[json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "bound"}, "spec": spec})]);
    k.wait_for(TIMEOUT, "pod/bound", "{.status.containerStatuses[0].state.waiting.reason}", "NetworkPolicyNotEnforced");
    k.wait_for_output(TIMEOUT, &["get", "events"], &["the NetworkPolicy closed selects the pod"]);
}

#[test]
#[ignore = "needs root"]
fn a_rollout_on_another_host_loses_no_request() {
    on_two_hosts("routed-rollout", |_, up, _agent| {
        let k = up.kubectl();
        let mut template = with_spec(on("b", server("web", 0)), json!({"terminationGracePeriodSeconds": 30}));
        // As the first process, the server would ignore SIGTERM.
        template["spec"]["shareProcessNamespace"] = true.into();
        let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": template["spec"]});
        let spec = json!({"replicas": 2, "selector": {"matchLabels": {"app": "web"}}, "template": template});
        apply(&k, &[json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec})]);
        start(&k, &[service("web", json!([{"port": 80}]))]);
        k.ok(&["rollout", "status", "deployment/web"]);
        let address = k.service_address("web", 80);
        get_until(address, "web-");
        let pods = || k.ok(&["get", "pods", "--output", "name"]);
        let before = pods();
        std::thread::scope(|scope| {
            let rollout = scope.spawn(|| {
                k.ok(&["rollout", "restart", "deployment/web"]);
                until(TIMEOUT, "the old pods have ended", || !pods().lines().any(|pod| before.contains(pod)), pods);
            });
            while !rollout.is_finished() {
                has(&request(address, "/"), "web-");
            }
        });
    });
}

/// Nothing updates a hand-written EndpointSlice, so it stands in for one whose update reaches this host late.
#[test]
#[ignore = "needs root"]
fn the_proxy_avoids_a_terminating_pod_on_another_host_before_its_slice_changes() {
    on_two_hosts("routed-withdrawal", |_, up, _agent| {
        let k = up.kubectl();
        // The hook runs once the drain is over, so any request that sees its page could have been cut off by SIGTERM.
        let mut old = with_spec(on("b", server("old", 0)), json!({"terminationGracePeriodSeconds": 600}));
        let hook = "echo too late > /tmp/index.html; sleep 600";
        old["spec"]["containers"][0]["lifecycle"] = json!({"preStop": {"exec": {"command": ["sh", "-c", hook]}}});
        // Because of `appProtocol`, the proxy serves this port instead of the kernel.
        let mut web = service("web", json!([{"port": 80, "appProtocol": "http"}]));
        web["spec"]["selector"].take();
        start(&k, &[old, on("b", server("new", 0)), web]);
        let endpoints = ["old", "new"].map(|name| json!({"addresses": [pod_ip(&k, name)], "nodeName": "b"}));
        let metadata = json!({"name": "web", "labels": {"kubernetes.io/service-name": "web"}});
        let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata,
            "addressType": "IPv4", "ports": [{"name": "", "port": 80}], "endpoints": endpoints});
        apply(&k, &[slice]);
        let address = k.service_address("web", 80);
        get_until(address, "old");

        k.ok(&["delete", "pod", "old", "--wait=false"]);
        get_until((pod_ip(&k, "old"), 80).into(), "too late");
        for _ in 0..4 {
            has(&request(address, "/"), "new");
        }
        k.ok(&["delete", "pod", "old", "--grace-period=1"]);
    });
}

#[test]
#[ignore = "needs root"]
fn datagrams_pass_and_leave_an_endpoint_that_is_removed() {
    on_two_hosts("routed-udp", |_, up, _agent| check_datagrams(up));
}

fn check_datagrams(up: &SteerUp) {
    load(binary(), &catalog::python().docker_archive(&["python:3"]), up.data().path());
    let k = up.kubectl();
    let script = "import socket
s = socket.socket(type=socket.SOCK_DGRAM); s.bind(('', 7))
while True: data, client = s.recvfrom(65536); s.sendto(socket.gethostname().encode() + data, client)";
    let echo =
        |name| pod(name, json!({"nodeName": "a"}), json!({"image": "python:3", "command": ["python3", "-c", script]}));
    start(&k, &[echo("one"), echo("two"), service("one", json!([{"port": 7, "protocol": "UDP"}]))]);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.connect(k.service_address("one", 7)).unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    let is_answered_by = |name: &str| {
        eventually(TIMEOUT, name, || {
            let mut response = vec![0; 65_536];
            let length =
                socket.send(&[0; 60_000]).and_then(|_| socket.recv(&mut response)).map_err(|e| e.to_string())?;
            (length == 60_003 && response.starts_with(name.as_bytes())).then_some(()).ok_or(length.to_string())
        });
    };
    for (name, affinity) in [("one", "None"), ("two", "None"), ("one", "ClientIP"), ("two", "None"), ("one", "None")] {
        let spec = json!({"spec": {"selector": {"app": name}, "sessionAffinity": affinity}});
        k.ok(&["patch", "service", "one", "--patch", &spec.to_string()]);
        is_answered_by(name);
    }
}
