//! The network of pods, from inside and from the host.

use crate::{TIMEOUT, catalog, get_until, has, options, pod, shell, shell_until, start, try_shell};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::process::Command;
use steersman_domain::container_network::HOST_LOOPBACK;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::Hosts;
use steersman_tests::steer::{Options, SteerUp, binary, free_port};

/// Returns a pod that serves its name on port 80, and the client's address at `/cgi-bin/client`.
pub(crate) fn server(name: &str, user: u32) -> Value {
    let script = "mkdir -p /tmp/cgi-bin; cd /tmp; hostname > index.html; printf '#!/bin/sh\\necho; echo $REMOTE_ADDR' > \
        cgi-bin/client; chmod +x cgi-bin/client; exec httpd -f -p 80";
    let probe = json!({"httpGet": {"port": 80}, "periodSeconds": 1, "timeoutSeconds": 10});
    let container =
        json!({"command": ["sh", "-c", script], "readinessProbe": probe, "securityContext": {"runAsUser": user}});
    pod(name, json!({}), container)
}

pub(crate) fn service(name: &str, ports: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": {"selector": {"app": name}, "ports": ports}})
}

/// Lets a pod reach its host's loopback interface.
pub(crate) fn with_host_loopback(mut pod: Value) -> Value {
    pod["metadata"]["annotations"][HOST_LOOPBACK] = "true".into();
    pod
}

pub(crate) fn pod_ip(k: &Kubectl, name: &str) -> Ipv4Addr {
    k.ok(&["get", "pod", name, "--output", "jsonpath={.status.podIP}"]).parse().unwrap()
}

/// Checks a ClusterIP of the range that a cluster uses once its /20 is full.
fn check_overflow_address(k: &Kubectl) {
    let ordinary: Ipv4Addr =
        k.ok(&["get", "service", "one", "--output", "jsonpath={.spec.clusterIP}"]).parse().unwrap();
    // Every 16th block has the same overflow, so the block also selects the address in it.
    let block = (ordinary.to_bits() >> 12) % 64;
    let address = Ipv4Addr::from(Ipv4Addr::new(127, 68, 0, 1).to_bits() + ((block % 16) << 14) + block);
    let mut late = service("one", json!([{"port": 8082, "targetPort": 80}]));
    late["metadata"]["name"] = "late".into();
    late["spec"]["clusterIP"] = address.to_string().into();
    start(k, &[late]);
    shell_until(k, "client", "wget -qO- late:8082", "one");
    get_until((address, 8082).into(), "one");
}

/// Checks addresses, Services and DNS. The servers run as `user`.
pub(crate) fn check_cluster_network(k: &Kubectl, user: u32) {
    let mut client = with_host_loopback(pod("client", json!({}), json!({})));
    let sidecar =
        json!({"name": "side", "image": "busybox:1", "command": ["httpd", "-f", "-p", "127.0.0.1:9000", "-h", "/etc"]});
    client["spec"]["containers"].as_array_mut().unwrap().push(sidecar);
    let ports =
        json!([{"name": "low", "port": 81, "targetPort": 80}, {"name": "high", "port": 8081, "targetPort": 80}]);
    // Without links, `KUBERNETES_SERVICE_HOST` is the node's server, which may be on the host's loopback interface.
    let mut one = server("one", user);
    one["spec"]["enableServiceLinks"] = false.into();
    start(k, &[one, server("two", user), client, service("one", ports)]);
    let own = pod_ip(k, "client");
    let other = pod_ip(k, "two");
    assert!(own.is_private() && other.is_private() && own != other, "{own} {other}");
    let addresses = shell(k, "client", "ip -o address | awk '{ print $2, $4 }' | xargs");
    assert_eq!(addresses, format!("lo 127.0.0.1/10 lo ::1/128 eth0 {own}/24"));
    assert_eq!(shell(k, "one", "wget -qO- 'http://[::1]/'"), "one");
    shell_until(k, "client", "wget -qO- localhost:9000/hostname", "client");
    assert_eq!(shell(k, "client", &format!("wget -qO- {other}; ping -c1 {other} > /dev/null")), "two");
    has(&shell(k, "client", &format!("wget -qO- {other}/cgi-bin/client")), &own.to_string());
    has(&try_shell(k, "client", &format!("wget -qO- {other}:82")).stderr, "Connection refused");
    shell_until(k, "client", "wget -qO- one:81", "one");
    assert_eq!(shell(k, "client", "wget -qO- one.default.svc.cluster.local:8081"), "one");
    get_until(k.service_address("one", 8081), "one");
    check_overflow_address(k);

    let port = free_port();
    let forwarding = k.start(&["port-forward", "client", &format!("{port}:9000")]);
    forwarding.wait_for_output(TIMEOUT, "Forwarding from");
    get_until((Ipv4Addr::LOCALHOST, port).into(), "404 Not Found");

    k.ok(&["delete", "pod", "two"]);
    shell_until(k, "client", &format!("wget -qO- {other} 2>&1"), "No route to host");
}

/// Checks connections to the host from the pod `client`, which has opted in to them, and from `one`, which has not.
pub(crate) fn check_egress(k: &Kubectl) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    // It responds only after the end of the input, and so needs a half-closed connection.
    let echo = std::thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).unwrap();
        stream.write_all(&bytes).unwrap();
    });
    has(&try_shell(k, "client", &format!("wget -qO- localhost:{port}")).stderr, "Connection refused");
    for host in ["host.steersman.internal", "127.200.0.1"] {
        has(&try_shell(k, "one", &format!("nc {host} {port}")).stderr, "No route to host");
    }
    shell(
        k,
        "client",
        &format!("head -c 5000000 /dev/urandom > /tmp/a; nc host.steersman.internal {port} < /tmp/a | cmp - /tmp/a"),
    );
    echo.join().unwrap();
    has(&try_shell(k, "client", &format!("nc host.steersman.internal {port}")).stderr, "Connection refused");
    for pod in ["client", "one"] {
        shell(k, pod, "nc $KUBERNETES_SERVICE_HOST $KUBERNETES_SERVICE_PORT < /dev/null");
    }
}

#[test]
#[ignore = "needs root"]
fn without_a_router_pods_reach_each_other_services_and_the_host() {
    let up = SteerUp::start_with(options(&["--pod-network=shim"]));
    let k = up.kubectl();
    check_cluster_network(&k, 1001);
    check_egress(&k);
    let port = free_port();
    let serving = json!({"command": ["httpd", "-f", "-p", format!("127.0.0.1:{port}")]});
    start(&k, &[pod("host", json!({"hostNetwork": true}), serving)]);
    get_until((Ipv4Addr::LOCALHOST, port).into(), "404 Not Found");
    let status = k.json(&["get", "pod", "host"])["status"].take();
    assert_eq!(status["podIP"], status["hostIP"]);

    // A host port leaves that port to Services.
    let port = free_port();
    let mut published = server("published", 0);
    published["spec"]["containers"][0]["ports"] = json!([{"containerPort": 80, "hostPort": port}]);
    start(&k, &[published]);
    get_until((Ipv4Addr::LOCALHOST, port).into(), "published");
    let mut same_port = service("same-port", json!([{"port": port, "targetPort": 80}]));
    same_port["spec"]["selector"] = json!({"app": "one"});
    start(&k, &[same_port]);
    get_until(k.service_address("same-port", port), "\r\n\r\none");
}

#[test]
#[ignore = "needs root"]
fn every_node_on_a_host_opens_its_host_ports() {
    let up = SteerUp::start_with(crate::options(&["--nodes", "2", "--node-name", "n"]));
    let k = up.kubectl();
    for node in ["n-1", "n-2"] {
        k.wait_for(TIMEOUT, &format!("node/{node}"), "{.status.conditions[?(@.type=='Ready')].status}", "True");
        let port = free_port();
        let mut published = server(node, 0);
        published["spec"]["nodeName"] = json!(node);
        published["spec"]["containers"][0]["ports"] =
            json!([{"containerPort": 80, "hostPort": port, "hostIP": "127.0.0.1"}]);
        start(&k, &[published]);
        get_until((Ipv4Addr::LOCALHOST, port).into(), node);
    }
}

#[test]
#[ignore = "needs root"]
fn pods_of_two_hosts_have_addresses_in_the_ranges_of_their_nodes() {
    let hosts = Hosts::new("ranges");
    let archive = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&archive, catalog::busybox().docker_archive(&["busybox:1"])).unwrap();
    hosts.on(0, || {
        let listen = Some(SocketAddr::new(hosts.address(0), 0).to_string());
        let up = SteerUp::start_with(Options {
            listen,
            ..Options::with(&["--dashboard", "off", "--node-name", "a", "--pod-network=shim"])
        });
        let k = up.kubectl();
        k.wait_for(TIMEOUT, "node/a", "{.spec.podCIDR}", "10.216.0.0/24");
        let agent = hosts.on(1, || Agent::join(&up, "b"));
        k.wait_for(TIMEOUT, "node/b", "{.spec.podCIDRs[0]}", "10.216.1.0/24");
        for (node, data) in [("a", up.data().path()), ("b", agent.data())] {
            let mut load = Command::new(binary());
            let loaded = load.args(["image", "load"]).arg(archive.path()).arg("--data-dir").arg(data).output().unwrap();
            assert!(loaded.status.success(), "{loaded:?}");
            let mut pod = server(node, 0);
            pod["spec"]["nodeName"] = node.into();
            start(&k, &[pod]);
        }
        assert_eq!([pod_ip(&k, "a"), pod_ip(&k, "b")].map(|ip| ip.to_string()), ["10.216.0.1", "10.216.1.1"]);
        // Only `b` has a router.
        has(&try_shell(&k, "a", "wget -qO- 10.216.1.1").stderr, "No route to host");
        start(&k, &[service("a", json!([{"port": 8080, "targetPort": 80}]))]);
        shell_until(&k, "b", "echo from $(wget -qO- a:8080)", "from a");
        start(&k, &[service("b", json!([{"port": 8080, "targetPort": 80}]))]);
        shell_until(&k, "a", "echo from $(wget -qO- b:8080)", "from b");
        check_policies_between_modes(&k, hosts.address(0));
    });
}

/// Checks the policies that apply between pod `a`, whose host has no router, and the routed pod `b`.
fn check_policies_between_modes(k: &Kubectl, unrouted_host: IpAddr) {
    let admit = |is_fallback: bool, labels: Value| {
        let metadata = json!({"name": "p", "annotations": {"steersman.io/fallback-policy": is_fallback.to_string()}});
        let spec = json!({"podSelector": {}, "ingress": [{"from": [{"podSelector": {"matchLabels": labels}}]}]});
        let policy =
            json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec});
        crate::apply(k, &[policy]);
    };
    let expect = |from: &str, to: &str, response: &str| {
        shell_until(k, from, &format!("echo \"[$(wget -qO- {to}:8080)]\""), &format!("[{response}]"));
    };
    for (admitted, other) in [("a", "b"), ("b", "a")] {
        admit(true, json!({"app": admitted}));
        expect(other, admitted, "");
        expect(admitted, other, other);
    }

    admit(false, json!({"steersman.io/gateway": "true"}));
    expect("a", "b", "");
    let spec = json!({"defaultBackend": {"service": {"name": "b", "port": {"number": 8080}}}});
    let metadata = json!({"name": "b"});
    crate::apply(
        k,
        &[json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec})],
    );
    get_until((unrouted_host, 80).into(), "\r\n\r\nb");
}

fn in_both_networks(check: fn(&Kubectl)) {
    crate::catalog::publish_applications();
    for network in ["routed", "shim"] {
        check(&SteerUp::start_with(options(&["--pod-network", network])).kubectl());
    }
}

#[test]
#[ignore = "needs root"]
fn many_connections_and_datagrams_pass() {
    in_both_networks(check_many_connections);
}

fn check_many_connections(k: &Kubectl) {
    let echo = "import socket, threading
def serve(c):
    while data := c.recv(65536): c.sendall(data)
    c.close()
def datagrams(s):
    while True: s.sendto(*s.recvfrom(65536))
udp = socket.socket(type=socket.SOCK_DGRAM); udp.bind(('', 7007))
threading.Thread(target=datagrams, args=[udp]).start()
tcp = socket.create_server(('', 7007), backlog=500)
while True: threading.Thread(target=serve, args=[tcp.accept()[0]]).start()";
    let container =
        json!({"image": "python:3", "command": ["python3", "-c", echo], "ports": [{"containerPort": 7007}]});
    let ports = json!([{"name": "t", "port": 7007}, {"name": "u", "port": 7007, "protocol": "UDP"}]);
    start(k, &[with_host_loopback(pod("echo", json!({}), container)), service("echo", ports)]);
    let address = k.service_address("echo", 7007);
    let closed = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let client = format!(
        "import socket
socket.setdefaulttimeout(20)
to = ('{}', 7007)
all = [socket.socket() for _ in range(200)]
for n, c in enumerate(all): c.connect(to); c.sendall(b'%d' % n)
assert all and [c.recv(9) for c in all] == [b'%d' % n for n in range(200)]
udp = socket.socket(type=socket.SOCK_DGRAM); udp.connect(to)
for size in [1, 60000]: udp.send(b'x' * size); assert len(udp.recv(65536)) == size
udp.connect(('169.254.1.1', {closed})); udp.send(b'x')
try: udp.recv(1)
except ConnectionRefusedError: print('done')",
        address.ip()
    );
    shell_until(k, "echo", &format!("echo ready | nc {} 7007", address.ip()), "ready");
    assert_eq!(k.ok(&["exec", "echo", "--", "python3", "-c", &client]), "done\n");
}

#[test]
#[ignore = "needs root"]
fn a_response_before_a_reset_arrives_and_only_the_host_gets_sockets() {
    in_both_networks(check_reset_and_sockets);
}

fn check_reset_and_sockets(k: &Kubectl) {
    let python = json!({"image": "python:3"});
    start(
        k,
        &[
            with_host_loopback(pod("client", json!({}), python.clone())),
            pod("host", json!({"hostNetwork": true}), python),
        ],
    );
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    // It closes with unread input, which resets the connection.
    std::thread::spawn(move || {
        let mut stream = listener.accept().unwrap().0;
        stream.read_exact(&mut [0]).and_then(|()| stream.write_all(b"too large")).unwrap();
    });
    let upload = format!(
        "import socket
s = socket.socket(); s.connect(('169.254.1.1', {port})); s.sendall(b'x' * 9000); print(s.recv(99))"
    );
    assert_eq!(k.ok(&["exec", "client", "--", "python3", "-c", &upload]), "b'too large'\n");
    let request = format!(
        "import socket
s = socket.socket(socket.AF_UNIX); s.connect('\\0steersman-pod-{}')
try: s.send(b'T'); print(len(s.recv(1)))
except ConnectionError: print(0)",
        pod_ip(k, "client")
    );
    assert_eq!(k.ok(&["exec", "host", "--", "python3", "-c", &request]), "0\n");
}
