//! Ordinary cloud machines: hosts behind NAT with the default firewall of ufw, and a server with a DNS name.

use crate::network::{pod_ip, server, service};
use crate::routed::{load, with_spec};
use crate::{TIMEOUT, apply, catalog, get_until, has, pod, shell, shell_until, start};
use serde_json::json;
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman_tests::agent::{Agent, token};
use steersman_tests::firewalls::Ufw;
use steersman_tests::kubectl::{Kubectl, binaries};
use steersman_tests::netns::Internet;
use steersman_tests::process::{Signal, write_script};
use steersman_tests::steer::{Options, SteerUp, binary};
use tempfile::TempDir;

const PUBLIC: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
const OTHER_PUBLIC: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 2);
const THIRD_PUBLIC: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 3);
const MOVED: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 9);
const NAME: &str = "k8s.team.test";
const SECOND_NAME: &str = "api.team.test";
/// The ports that the guide tells users to open on a server with a node.
const PORTS: [u16; 2] = [6443, 6450];

/// The names of the server, in a file `/etc/hosts` that only the programs of this test see.
struct Names(TempDir);

impl Names {
    fn new() -> Self {
        let names = Names(tempfile::tempdir().unwrap());
        std::fs::write(names.0.path().join("resolv.conf"), "nameserver 127.0.0.1\n").unwrap();
        names.point_to(&[PUBLIC]);
        names
    }

    fn point_to(&self, addresses: &[Ipv4Addr]) {
        let lines: Vec<String> = addresses.iter().map(|address| format!("{address} {NAME} {SECOND_NAME}\n")).collect();
        std::fs::write(self.0.path().join("hosts"), format!("127.0.0.1 localhost\n{}", lines.concat())).unwrap();
    }

    /// Returns a script that runs a program with these names.
    fn give_to(&self, program: &Path) -> PathBuf {
        let dir = self.0.path().display();
        let mounts = format!("mount --bind {dir}/hosts /etc/hosts && mount --bind {dir}/resolv.conf /etc/resolv.conf");
        let inner = format!(r#"{mounts} && exec {} "$@""#, program.display());
        let script = self.0.path().join(program.file_name().unwrap());
        write_script(&script, &format!("#!/bin/sh\nexec unshare --mount sh -c '{inner}' sh \"$@\"\n"));
        script
    }

    /// Returns a kubectl whose kubeconfig is that of a server with a name in place of its address.
    fn kubectl(&self, up: &SteerUp, name: &str) -> Kubectl {
        let kubeconfig = self.0.path().join(name);
        let text = std::fs::read_to_string(up.kubeconfig()).unwrap();
        has(&text, "https://127.0.0.1:6443");
        std::fs::write(&kubeconfig, text.replace("https://127.0.0.1:6443", &url(name))).unwrap();
        Kubectl::new(&self.give_to(&binaries()[0]), &kubeconfig)
    }
}

fn url(host: impl std::fmt::Display) -> String {
    format!("https://{host}:6443")
}

fn options(name: &str, public: Ipv4Addr, more: &[&str]) -> Options {
    let public = public.to_string();
    let flags = ["--dashboard=off", "--node-name", name, "--server-name", name, "--advertise-address", &public];
    Options { listen: Some("0.0.0.0:6443".into()), ..Options::with(&[&flags, more].concat()) }
}

#[test]
#[ignore = "needs root"]
fn a_server_behind_nat_serves_a_masqueraded_agent_also_at_a_new_address() {
    let internet = Internet::new("cloud", 2);
    internet.translate(0, PUBLIC);
    internet.masquerade(1, OTHER_PUBLIC);
    internet.on(0, || drop(Ufw::enable(&[&PORTS[..], &[80, 8080]].concat())));
    internet.on(1, || drop(Ufw::enable(&[])));
    let names = Names::new();
    let steer = names.give_to(binary());
    internet.on(0, || {
        let mut up = SteerUp::start_binary(&steer, options("a", PUBLIC, &["--tls-san", NAME]));
        assert_eq!(up.url(), url(PUBLIC));
        let k = up.kubectl();
        let token = token(&up);
        let agent = internet.on(1, || {
            let remedy = format!("--tls-san {SECOND_NAME}");
            let client = names.kubectl(&up, SECOND_NAME).with_program(&steer);
            client.fails(&["get", "nodes"], &[&remedy]);
            let data = names.0.path().join("refused");
            let data = data.to_str().unwrap();
            client.fails(&["agent", "--server", &url(SECOND_NAME), "--token", &token, "--data-dir", data], &[&remedy]);
            Agent::start_binary(&steer, &url(NAME), &token, "b")
        });
        let image = catalog::busybox().docker_archive(&["busybox:1"]);
        load(binary(), &image, up.data().path());
        load(binary(), &image, agent.data());
        start_applications(&k);
        check_pods(&k);
        check_published(&internet, &k, PUBLIC);
        check_ways_without_routes(&internet, &k);
        has(&up.output(), &format!("NAT must forward its ports to {}", internet.private_address(0)));

        // A cloud machine gets another address when it is stopped and started.
        let far = k.json(&["get", "pod", "far"]);
        up.stop(Signal::TERM);
        internet.translate(0, MOVED);
        names.point_to(&[MOVED]);
        let moved = options("a", MOVED, &["--tls-san", &format!("{NAME},{SECOND_NAME}")]);
        let up = SteerUp::start_binary(&steer, Options { data: Some(up.data()), ..moved });
        let k = up.kubectl();
        check_published(&internet, &k, MOVED);
        check_pods(&k);
        internet.on(1, || has(&names.kubectl(&up, SECOND_NAME).ok(&["get", "nodes", "--output=name"]), "node/b"));
        assert_eq!(k.json(&["get", "pod", "far"])["status"]["containerStatuses"], far["status"]["containerStatuses"]);
    });
}

/// Runs the pods `near` on `a` and `far` on `b`. A load balancer and an Ingress lead to `far`.
fn start_applications(k: &Kubectl) {
    let ports = json!([{"port": 8080, "targetPort": 80}]);
    let balancer = with_spec(service("far", ports.clone()), json!({"type": "LoadBalancer"}));
    let spec = json!({"defaultBackend": {"service": {"name": "far", "port": {"number": 8080}}}});
    let ingress =
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": "far"}, "spec": spec});
    apply(k, &[service("near", ports), balancer, ingress]);
    // Without links, `KUBERNETES_SERVICE_HOST` is the server of the node, as in every namespace but `default`.
    let near = with_spec(server("near", 0), json!({"nodeName": "a", "enableServiceLinks": false}));
    let far = with_spec(server("far", 0), json!({"nodeName": "b", "enableServiceLinks": false}));
    let speaker = pod("speaker", json!({"nodeName": "b"}), json!({"command": ["sh", "-c", "echo hello; sleep 600"]}));
    start(k, &[near, far, speaker]);
}

/// Checks exec, logs, the traffic between the hosts in both directions, and both ways of a pod to the API.
fn check_pods(k: &Kubectl) {
    k.wait_for_output(TIMEOUT, &["logs", "speaker"], &["hello"]);
    for (from, to) in [("near", "far"), ("far", "near")] {
        shell_until(k, from, &format!("timeout 3 wget -qO- {to}:8080"), to);
    }
    for (from, to) in [("near", "far"), ("far", "near")] {
        let request = format!("timeout 3 wget -qO- {}/cgi-bin/client", pod_ip(k, to));
        shell_until(k, from, &request, &format!("{}]", pod_ip(k, from)));
        // A routed `connect` succeeds only if the server has accepted it.
        for api in ["$KUBERNETES_SERVICE_HOST $KUBERNETES_SERVICE_PORT", "kubernetes 443"] {
            shell_until(k, from, &format!("timeout 3 nc {api} -e true && echo reached"), "reached");
        }
    }
    assert_eq!(shell(k, "far", "echo $KUBERNETES_SERVICE_HOST"), NAME);
}

/// Checks that the cluster names the public address of `a`, and that clients are served there.
fn check_published(internet: &Internet, k: &Kubectl, public: Ipv4Addr) {
    let private = internet.private_address(0);
    k.wait_for(TIMEOUT, "node/a", "{.status.addresses[*].address}", &format!("{private} {public} a"));
    k.wait_for(TIMEOUT, "endpoints/kubernetes", "{.subsets[*].addresses[*].ip}", &public.to_string());
    for object in ["service/far", "ingress/far"] {
        let both = format!("{public} {}", internet.private_address(1));
        k.wait_for(TIMEOUT, object, "{.status.loadBalancer.ingress[*].ip}", &both);
    }
    for port in [80, 8080] {
        internet.on(1, || get_until((public, port).into(), "\r\n\r\nfar"));
        shell_until(k, "near", &format!("timeout 3 wget -qO- {public}:{port}"), "far");
    }
}

/// Checks the ways that NAT itself does not offer, and what `steer why` says of them.
fn check_ways_without_routes(internet: &Internet, k: &Kubectl) {
    for (address, port) in [(PUBLIC, 6443), (OTHER_PUBLIC, 6450), (internet.private_address(1), 6450)] {
        let connected = TcpStream::connect_timeout(&(address, port).into(), Duration::from_millis(200));
        assert!(connected.is_err(), "the server's host reaches {address}:{port}");
    }
    // A pod on the network of its host must be able to listen on its own address.
    let env = json!([{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]);
    let command = json!(["sh", "-c", "echo on-host > /tmp/index.html; exec httpd -f -p $IP:8090 -h /tmp"]);
    for (node, client) in [("a", "far"), ("b", "near")] {
        let name = format!("host-{node}");
        let on_host =
            pod(&name, json!({"nodeName": node, "hostNetwork": true}), json!({"env": env, "command": command}));
        start(k, &[on_host, service(&name, json!([{"port": 8091, "targetPort": 8090}]))]);
        shell_until(k, client, &format!("timeout 5 wget -qO- {name}:8091"), "on-host");
    }
    let steer = k.with_program(binary());
    steer.wait_for_output(TIMEOUT, &["why"], &["No problems found"]);
    let untried = format!("Not tried: the path from {PUBLIC} through the NAT of node a");
    steer.wait_for_output(TIMEOUT, &["why", &format!("http://{PUBLIC}/")], &["no obstacle found", &untried]);
}

#[test]
#[ignore = "needs root"]
fn servers_behind_nat_replicate_and_each_has_the_common_name() {
    let internet = Internet::new("cloud-servers", 3);
    for (host, public) in [PUBLIC, OTHER_PUBLIC, THIRD_PUBLIC].into_iter().enumerate() {
        internet.translate(host, public);
        internet.on(host, || drop(Ufw::enable(&PORTS)));
    }
    let names = Names::new();
    let steer = names.give_to(binary());
    internet.on(0, || {
        let first = SteerUp::start_binary(&steer, options("a", PUBLIC, &["--tls-san", NAME]));
        let on_first = first.kubectl().with_program(binary());
        let for_server = on_first.ok(&["cluster", "add", "--token-only"]);
        // The first address of the name is silent, like that of a server which is switched off.
        names.point_to(&[internet.private_address(0), PUBLIC]);
        let joining =
            options("b", OTHER_PUBLIC, &["--tls-san", NAME, "--join", &url(NAME), "--token", for_server.trim()]);
        let mut second = internet.on(1, || SteerUp::start_binary(&steer, joining));
        on_first.wait_for_output(TIMEOUT, &["cluster", "members"], &[&url(PUBLIC), &url(OTHER_PUBLIC)]);

        // This start does not repeat the name, and listens on the private address alone.
        second.stop(Signal::TERM);
        internet.translate(1, MOVED);
        let listen = Some(format!("{}:6443", internet.private_address(1)));
        let moved = Options { data: Some(second.data()), listen, ..options("b", MOVED, &[]) };
        let _second = internet.on(1, || SteerUp::start_binary(&steer, moved));
        on_first.wait_for_output(TIMEOUT, &["cluster", "members"], &[&url(MOVED)]);
        let k = first.kubectl();
        k.wait_for(TIMEOUT, "node/b", r#"{.status.addresses[?(@.type=="ExternalIP")].address}"#, &MOVED.to_string());

        k.ok(&["create", "configmap", "written-on-a"]);
        names.point_to(&[MOVED]);
        let on_second = names.kubectl(&first, NAME);
        on_second.wait_for_output(TIMEOUT, &["get", "configmaps"], &["written-on-a"]);

        // Both nodes have only a private address, so their link needs a published one.
        let for_node = token(&first);
        let agent = internet.on(2, || Agent::start_with_address(&first, &for_node, "c", THIRD_PUBLIC.into()));
        let addresses = format!("{} {THIRD_PUBLIC} c", internet.private_address(2));
        k.wait_for(TIMEOUT, "node/c", "{.status.addresses[*].address}", &addresses);
        let image = catalog::busybox().docker_archive(&["busybox:1"]);
        load(binary(), &image, first.data().path());
        load(binary(), &image, agent.data());
        let far = with_spec(server("far", 0), json!({"nodeName": "c"}));
        start(&k, &[far, pod("near", json!({"nodeName": "a"}), json!({}))]);
        shell_until(&k, "near", &format!("timeout 3 wget -qO- {}", pod_ip(&k, "far")), "far");
    });
}
