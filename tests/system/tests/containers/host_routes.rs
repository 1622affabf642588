//! The range of containers beside the routes and addresses that hosts have of their own.

use crate::network::{check_cluster_network, pod_ip, server, service};
use crate::routed::{load, with_spec};
use crate::{TIMEOUT, apply, catalog, get_until, has, pod, shell_until, start};
use rustix::net::sockopt::socket_peercred;
use serde_json::json;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use steersman_domain::network_policy::POD_NETWORK;
use steersman_network::router::Holder;
use steersman_tests::agent::{Agent, token};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::netns::{Hosts, ip};
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

const CONFLICT: &str = r#"{.status.conditions[?(@.type=="RouteConflict")].status}"#;

fn run_ip(words: &str) -> String {
    ip(&words.split(' ').collect::<Vec<_>>())
}

/// Returns the routes of this host, without the flag that a new device has for a moment.
fn routes() -> String {
    run_ip("-4 route show table all").replace(" linkdown", "")
}

/// Waits until this host sends the packets for an address by a device whose name starts so.
#[track_caller]
fn leads_by(address: &str, device: &str) {
    let way = || run_ip(&format!("route get {address}"));
    until(TIMEOUT, &format!("{address} is reached by {device}"), || way().contains(&format!("dev {device}")), routes);
}

/// Runs `steer` for a data directory, and returns whether it has succeeded, with all that it has printed.
fn steer(data: &Path, words: &str) -> (bool, String) {
    let mut command = Command::new(binary());
    command.args(words.split(' ')).env("HOME", data).env("STEERSMAN_DATA_DIR", data);
    let output = command.env("KUBECONFIG", data.join("kubeconfig")).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[track_caller]
fn fails_with(data: &Path, words: &str, text: &str) {
    let (has_succeeded, output) = steer(data, words);
    assert!(!has_succeeded, "{output}");
    has(&output, text);
}

fn options(hosts: &Hosts, more: &[&str]) -> Options {
    let listen = Some(SocketAddr::new(hosts.address(0), 6443).to_string());
    Options { listen, ..Options::with(&[&["--dashboard", "off", "--node-name", "a"], more].concat()) }
}

/// Joins the host `b`, and runs the pods `near` on `a` and `far` on `b` until they reach each other.
fn join_and_connect(hosts: &Hosts, up: &SteerUp, k: &Kubectl) -> Agent {
    let agent = hosts.on(1, || Agent::join(up, "b"));
    let image = catalog::busybox().docker_archive(&["busybox:1"]);
    load(binary(), &image, up.data().path());
    load(binary(), &image, agent.data());
    let near = with_spec(server("near", 0), json!({"nodeName": "a"}));
    let far = with_spec(server("far", 0), json!({"nodeName": "b"}));
    start(k, &[near, far, service("far", json!([{"port": 8080, "targetPort": 80}]))]);
    for way in [&pod_ip(k, "far").to_string(), "far:8080"] {
        shell_until(k, "near", &format!("wget -qO- {way}/cgi-bin/client"), &format!("{}]", pod_ip(k, "near")));
    }
    agent
}

#[test]
#[ignore = "needs root"]
fn a_new_cluster_avoids_the_lan_of_its_host_and_keeps_its_range() {
    let hosts = Hosts::new("avoids");
    hosts.on(1, || run_ip("address add 10.216.0.20/24 dev cable"));
    let _on_the_lan = hosts.on(1, || TcpListener::bind("10.216.0.20:7000").unwrap());
    hosts.on(0, || {
        run_ip("address add 10.216.0.10/24 dev cable");
        let before = routes();
        let mut up = SteerUp::start_with(options(&hosts, &[]));
        let data = up.data();
        let k = up.kubectl();
        k.wait_for(TIMEOUT, "node/a", "{.spec.podCIDR}", "10.184.0.0/24");
        let agent = join_and_connect(&hosts, &up, &k);
        assert_eq!(["near", "far"].map(|pod| pod_ip(&k, pod).to_string()), ["10.184.0.1", "10.184.1.1"]);
        get_until(([10, 184, 1, 1], 80).into(), "far");
        leads_by("10.216.0.20", "cable");
        shell_until(&k, "near", "nc 10.216.0.20 7000 -e true && echo reached", "reached");
        k.wait_for(TIMEOUT, "node/b", CONFLICT, "False");
        let annotate = k.run(&["annotate", "namespace", "kube-system", "steersman.io/cluster-cidr-"]);
        has(&annotate.stderr, "the cluster's address range is fixed");

        up.stop(Signal::TERM);
        until(TIMEOUT, "the routes are as before", || routes() == before, routes);
        run_ip("address delete 10.216.0.10/24 dev cable");
        let other = format!("up --dashboard off --listen {}:6443 --cluster-cidr 10.42.0.0/16", hosts.address(0));
        fails_with(data.path(), &other, "use the range 10.184.0.0/13, which cannot change to 10.42.0.0/16");

        // The agent starts while no server responds.
        let _agent = hosts.on(1, || agent.replace_binary(binary(), up.url()));
        let up = SteerUp::start_with(Options { data: Some(data), ..options(&hosts, &[]) });
        let k = up.kubectl();
        let later = |node| with_spec(server(&format!("later-{node}"), 0), json!({"nodeName": node}));
        start(&k, &[later("a"), later("b")]);
        let request = format!("timeout 1 wget -qO- {}/cgi-bin/client; echo status $?", pod_ip(&k, "later-b"));
        shell_until(&k, "later-a", &request, ":10.184.0.");
        let closed = json!({"metadata": {"name": "closed"}, "spec": {"podSelector": {}},
            "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"});
        apply(&k, &[closed]);
        shell_until(&k, "later-a", &request, "status 143");
    });
}

#[test]
#[ignore = "needs root"]
fn hosts_keep_their_routes_into_the_range_and_why_names_them() {
    let hosts = Hosts::new("conflict");
    // The LAN of `b` is the range that `a` gets. A default route in two halves, as of a VPN, is no conflict.
    let before = hosts.on(1, || {
        run_ip("address add 10.216.0.20/24 dev cable");
        routes()
    });
    hosts.on(0, || {
        run_ip("route add 0.0.0.0/1 dev cable");
        let up = SteerUp::start_with(options(&hosts, &[]));
        let data = up.data();
        let k = up.kubectl();
        k.wait_for(TIMEOUT, "node/a", "{.spec.podCIDR}", "10.216.0.0/24");
        let agent = join_and_connect(&hosts, &up, &k);
        k.wait_for(TIMEOUT, "node/b", CONFLICT, "True");
        k.wait_for(TIMEOUT, "node/a", CONFLICT, "False");
        fails_with(data.path(), "why", "node/b: the node reports RouteConflict");
        has(&steer(data.path(), "why node/b").1, "(10.216.0.0/24 dev cable)");
        hosts.on(1, || {
            leads_by("10.216.1.1", "steer");
            assert!(!routes().contains("10.216.0.0/24 dev steer"), "{}", routes());
            drop(agent);
            until(TIMEOUT, "the routes are as before", || routes() == before, routes);
        });

        // A wider route appears, which the /24 of the node would shadow.
        leads_by("10.216.0.1", "steer");
        run_ip("route add 10.0.0.0/8 via 10.214.7.2");
        leads_by("10.216.0.1", "cable");
        k.wait_for(TIMEOUT, "node/a", CONFLICT, "True");
        fails_with(data.path(), "why", "(10.0.0.0/8 via 10.214.7.2 dev cable)");
        apply(&k, &[service("near", json!([{"port": 8081, "targetPort": 80}]))]);
        get_until(k.service_address("near", 8081), "near");
        run_ip("route delete 10.0.0.0/8");
        leads_by("10.216.0.1", "steer");
        // A route to the very same /24 is accepted, and preferred at once.
        run_ip("route add 10.216.0.0/24 dev cable metric 600");
        has(&run_ip("route get 10.216.0.1"), "dev cable");
    });
}

#[test]
#[ignore = "needs root"]
fn a_chosen_range_must_be_free_and_serves_pods_without_a_router() {
    let hosts = Hosts::new("chosen");
    hosts.on(0, || {
        let data = tempfile::tempdir().unwrap();
        let up = "up --dashboard off --cluster-cidr";
        fails_with(data.path(), &format!("{up} 10.42.0.0/25"), "each node needs a /24");
        fails_with(data.path(), &format!("{up} 10.214.0.0/16"), "overlaps the route 10.214.7.0/24 dev cable");

        // The refusal has not fixed a range.
        let mut options = Options { data: Some(data.into()), ..options(&hosts, &["--pod-network", "shim"]) };
        options.environment.push(("STEERSMAN_CLUSTER_CIDR", "192.168.64.0/20".into()));
        let up = SteerUp::start_with(options);
        let k = up.kubectl();
        load(binary(), &catalog::busybox().docker_archive(&["busybox:1"]), up.data().path());
        check_cluster_network(&k, 0);
        assert_eq!(pod_ip(&k, "one").octets()[..3], [192, 168, 64]);

        // The request of an earlier release, which would use the default range.
        let token = token(&up);
        let (_fingerprint, secret) = token.split_once('.').unwrap();
        let request = up.data().path().join("join.json");
        std::fs::write(&request, json!({"token": secret, "node": "old"}).to_string()).unwrap();
        let joined = k.run(&["create", "--raw", "/apis/steersman.io/v1/join", "-f", request.to_str().unwrap()]);
        has(&joined.stderr, "the joining host is older than 0.1.5");
    });
}

#[test]
#[ignore = "needs root"]
fn a_host_without_a_default_route_advertises_its_only_address_also_in_grants() {
    let hosts = Hosts::new("only");
    hosts.on(0, || {
        let up = SteerUp::start_with(Options { listen: Some("0.0.0.0:6443".into()), ..options(&hosts, &[]) });
        let k = up.kubectl();
        k.wait_for(TIMEOUT, "node/a", r#"{.status.addresses[?(@.type=="InternalIP")].address}"#, "10.214.7.1");
        k.wait_for(TIMEOUT, "endpoints/kubernetes", "{.subsets[0].addresses[0].ip}", "10.214.7.1");
        let (is_granted, output) = steer(up.data().path(), "access grant ann --role view --namespace default");
        assert!(is_granted, "{output}");
        has(&output, "server: https://10.214.7.1:6443");
    });
}

#[test]
#[ignore = "needs root"]
fn the_route_to_a_deleted_service_goes_unless_a_connection_uses_it() {
    let hosts = Hosts::new("former");
    hosts.on(0, || {
        let up = SteerUp::start_with(options(&hosts, &[]));
        let k = up.kubectl();
        load(binary(), &catalog::busybox().docker_archive(&["busybox:1"]), up.data().path());
        let ports = json!([{"port": 8080, "targetPort": 80}]);
        let echo = json!({"command": ["nc", "-ll", "-p", "80", "-e", "cat"], "readinessProbe": {"tcpSocket": {"port": 80}, "periodSeconds": 1}});
        start(&k, &[pod("used", json!({}), echo), service("used", ports.clone()), service("unused", ports.clone())]);
        let [used, unused] = ["used", "unused"].map(|name| k.service_address(name, 8080));
        let has_route = |address: SocketAddr| routes().contains(&format!("{} dev steer", address.ip()));
        until(TIMEOUT, "both have routes", || has_route(used) && has_route(unused), routes);
        let exchange = |stream: &mut TcpStream| {
            stream.set_read_timeout(Some(TIMEOUT))?;
            stream.write_all(b"x")?;
            stream.read_exact(&mut [0])
        };
        let mut connection = eventually(TIMEOUT, "the Service responds", || {
            let mut stream = TcpStream::connect(used).map_err(|error| error.to_string())?;
            exchange(&mut stream).map(|()| stream).map_err(|error| error.to_string())
        });

        // With an address of its own, this Service never takes one of the two.
        apply(&k, &[service("later", ports.clone())]);
        let later = with_spec(service("later", ports), json!({"clusterIP": k.service_address("later", 8080).ip()}));
        k.ok(&["delete", "services", "used", "unused"]);
        // Routes are checked at later deletions.
        let has_lost_route = || {
            apply(&k, std::slice::from_ref(&later));
            k.ok(&["delete", "service", "later"]);
            !has_route(unused)
        };
        until(TIMEOUT, "the unused route is gone", has_lost_route, routes);
        assert!(has_route(used), "{}", routes());
        exchange(&mut connection).expect("the connection outlasts its Service");
    });
}

/// Runs `ip` in the namespace of the router of a data directory.
pub(crate) fn router_ip(data: &Path, words: &str) -> String {
    let socket = Holder::dial(data).unwrap();
    let pid = socket_peercred(&socket).unwrap().pid.as_raw_nonzero().to_string();
    let output = Command::new("nsenter").args(["--net", "--target", &pid, "ip"]).args(words.split(' ')).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Creates a Node that claims to have a router. It has no agent, which would change it again.
fn add_routed_node(k: &Kubectl, name: &str, range: &str) {
    apply(k, &[json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": {"podCIDR": range}})]);
    let status = json!({"status": {"conditions": [{"type": POD_NETWORK, "status": "True"}]}});
    k.ok(&["patch", "node", name, "--subresource=status", "--patch", &status.to_string()]);
}

#[test]
#[ignore = "needs root"]
fn routes_that_the_kernel_has_refused_are_set_later() {
    let hosts = Hosts::new("refused");
    hosts.on(0, || {
        let up = SteerUp::start_with(options(&hosts, &[]));
        let k = up.kubectl();
        let mesh_routes = || router_ip(up.data().path(), "route show dev mesh");
        let wait_for = |range: &str| until(TIMEOUT, range, || mesh_routes().contains(range), mesh_routes);
        add_routed_node(&k, "b", "10.216.8.0/24");
        wait_for("10.216.8.0/24");

        router_ip(up.data().path(), "link set mesh down");
        add_routed_node(&k, "c", "10.216.9.0/24");
        until(TIMEOUT, "the warning", || up.output().contains("cannot route to other nodes"), || up.output());
        router_ip(up.data().path(), "link set mesh up");
        wait_for("10.216.9.0/24");
    });
}
