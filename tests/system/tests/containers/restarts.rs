//! The network while `steer` is killed, restarted and updated.

use crate::network::service;
use crate::routed::{load, on_two_hosts, with_spec};
use crate::{TIMEOUT, apply, catalog, pod, shell, shell_until, start, try_shell};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::Command;
use steersman_tests::netns::Hosts;
use steersman_tests::process::{Signal, signal, using_dir};
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

/// The DNS name of the Service `echo`, encoded.
const ECHO: &[u8] = b"\x04echo\x07default\x03svc\x07cluster\x05local";

/// Returns the processes of a data directory with this name.
pub(crate) fn named(data: &Path, name: &str) -> Vec<u32> {
    let has_name = |pid: &u32| std::fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|it| it.trim() == name);
    using_dir(data).into_iter().filter(has_name).collect()
}

fn connect(address: SocketAddr) -> BufReader<TcpStream> {
    let stream = eventually(TIMEOUT, "a connection", || TcpStream::connect(address).map_err(|e| e.to_string()));
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    BufReader::new(stream)
}

#[track_caller]
fn echo(stream: &mut BufReader<TcpStream>) {
    let mut line = String::new();
    stream.get_mut().write_all(b"ping\n").and_then(|()| stream.read_line(&mut line)).unwrap();
    assert_eq!(line, "ping\n");
}

/// Returns a pod that echoes on port 7, with a Service that needs the proxy. Its node port is 30007.
pub(crate) fn echo_pod(spec: Value) -> [Value; 3] {
    let proxied = json!({"type": "NodePort", "selector": {"app": "echo"}, "sessionAffinity": "ClientIP"});
    let proxied = with_spec(service("proxied", json!([{"port": 7, "nodePort": 30007}])), proxied);
    let server = pod("echo", spec, json!({"command": ["nc", "-ll", "-p", "7", "-e", "cat"]}));
    [server, service("echo", json!([{"port": 7}])), proxied]
}

#[test]
#[ignore = "needs root"]
fn connections_and_names_survive_a_crash_of_the_agent() {
    on_two_hosts("routed-crash", |hosts, up, agent| {
        let k = up.kubectl();
        start(&k, &echo_pod(json!({"nodeName": "b"})));
        start(&k, &[pod("client", json!({"nodeName": "a"}), json!({}))]);
        for (client, service) in [("client", "echo"), ("client", "proxied"), ("echo", "echo"), ("echo", "proxied")] {
            shell_until(&k, client, &format!("echo hello | nc {service} 7"), "hello");
        }
        let ways = [k.service_address("echo", 7), k.service_address("proxied", 7), (Ipv4Addr::LOCALHOST, 30007).into()];
        let connect_all = || [0, 1].map(|side| ways.map(|way| hosts.on(side, || connect(way))));
        let mut streams = connect_all();
        streams.iter_mut().flatten().for_each(echo);
        let dns = k.ok(&["get", "service", "kube-dns", "-n", "kube-system", "-o", "jsonpath={.spec.clusterIP}"]);
        let restart = agent.crash();
        streams.iter_mut().chain(&mut connect_all()).flatten().for_each(echo);
        let response = hosts.on(1, || resolve(&dns, ECHO));
        assert_eq!(Ipv4Addr::from(*response.last_chunk::<4>().unwrap()), ways[0].ip());
        let agent = hosts.on(1, || restart(up));
        // Only a process that has taken over knows this Service.
        apply(&k, &[with_spec(service("new", json!([{"port": 7}])), json!({"selector": {"app": "echo"}}))]);
        let new = k.service_address("new", 7);
        echo(&mut hosts.on(1, || connect(new)));
        streams.iter_mut().chain(&mut connect_all()).flatten().for_each(echo);
        let processes = || named(agent.data(), "steer-network");
        assert_eq!(processes().len(), 2);
        drop(streams);
        until(TIMEOUT, "the old process has ended", || processes().len() == 1, || format!("{:?}", processes()));

        assert!(signal(processes()[0], Signal::KILL));
        shell_until(&k, "echo", "echo hello | timeout 3 nc proxied 7", "hello");

        // A new router takes the running pods over.
        let router = named(agent.data(), "steer-router")[0];
        let restart = agent.crash();
        assert!(signal(router, Signal::KILL));
        let _agent = hosts.on(1, || restart(up));
        shell_until(&k, "client", "echo hello | timeout 3 nc echo 7", "hello");
    });
}

/// Returns the response of a DNS server to a query for the address of an encoded name.
fn resolve(server: &str, name: &[u8]) -> Vec<u8> {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.send_to(&[b"\0\x01\x01\0\0\x01\0\0\0\0\0\0", name, b"\0\0\x01\0\x01"].concat(), (server, 53)).unwrap();
    let mut response = vec![0; 512];
    let length = socket.recv(&mut response).unwrap();
    response[..length].to_vec()
}

#[test]
#[ignore = "needs root"]
fn a_default_node_is_reached_by_its_pods_and_updated_in_place() {
    Hosts::new("routed-update").on(0, || {
        let data = std::sync::Arc::new(tempfile::tempdir().unwrap());
        let start_as = |reason: &str, network: &str| {
            let flags =
                ["--dashboard=off", "--node-name=a", "--leave-pods", "--tunnel-port=10250", "--pod-network", network];
            let up = SteerUp::start_with(Options { data: Some(data.clone()), ..Options::with(&flags) });
            up.kubectl().wait_for(TIMEOUT, "node/a", r#"{.status.conditions[?(@.type=="PodNetwork")].reason}"#, reason);
            up
        };
        let down = || {
            assert!(
                Command::new(binary())
                    .args(["down", "--grace=0s", "--data-dir"])
                    .arg(data.path())
                    .status()
                    .unwrap()
                    .success()
            )
        };
        let mut up = start_as("NotRouted", "shim");
        load(binary(), &catalog::busybox().docker_archive(&["busybox:1"]), data.path());
        start(&up.kubectl(), &echo_pod(json!({})));
        shell_until(&up.kubectl(), "echo", "echo hello | nc proxied 7", "hello");
        let mut stream = connect((Ipv4Addr::LOCALHOST, 30007).into());
        up.stop(Signal::TERM);
        echo(&mut stream);
        let mut up = start_as("UnroutedContainers", "routed");
        shell_until(&up.kubectl(), "echo", "echo hello | nc echo 7", "hello");
        up.stop(Signal::KILL);
        echo(&mut stream);
        down();

        let mut up = start_as("Routed", "routed");
        let k = up.kubectl();
        let balanced = json!({"type": "LoadBalancer", "selector": {"app": "echo"}});
        let ports = json!([{"name": "a", "port": 8007, "targetPort": 7}, {"name": "b", "port": 22, "targetPort": 7}]);
        start(&k, &[with_spec(service("balanced", ports), balanced), pod("client", json!({}), json!({}))]);
        k.wait_for(TIMEOUT, "service/balanced", "{.status.loadBalancer.ingress[*].ip}", "127.128.0.1");
        let read = |object: &str, path: &str| k.ok(&["get", object, "--output", &format!("jsonpath={path}")]);
        let host = read("pod/client", "{.status.hostIP}");
        shell_until(&k, "client", &format!("echo hello | nc {host} 8007"), "hello");
        let api = || read("endpointslice/kubernetes", "{.endpoints[0].addresses[0]} {.ports[0].port}");
        eventually(TIMEOUT, "the API", || {
            try_shell(&k, "client", &format!("nc {} -e true", api())).status.filter(|code| *code == 0).ok_or_else(api)
        });
        shell(&k, "client", &format!("nc {host} 10250 -e true"));
        echo(&mut connect((Ipv4Addr::LOCALHOST, 8007).into()));
        TcpListener::bind("0.0.0.0:22").unwrap();
        let mut stream = connect(k.service_address("proxied", 7));
        let dns = k.ok(&["get", "service", "kube-dns", "-n", "kube-system", "-o", "jsonpath={.spec.clusterIP}"]);
        up.stop(Signal::KILL);
        echo(&mut stream);
        assert_eq!(resolve(&dns, ECHO)[7], 1, "one answer");
        down();
        let devices = || std::fs::read_to_string("/proc/thread-self/net/dev").unwrap();
        let is_clean = || using_dir(data.path()).is_empty() && !devices().contains("steer");
        until(TIMEOUT, "nothing is left on the host", is_clean, devices);
    });
}
