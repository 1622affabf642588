//! Wildcard binds are rewritten to the pod's address.

use crate::fixture::{Fixture, Pod, SharedDir, SpecExt as _, TIMEOUT, program, until};
use rustix::io::Errno;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use steersman_domain::ports::{ContainerSpec, HealthAction, HealthCheck, HealthMonitor, Identity, LogQuery, Runtime};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// A privileged port, unless the system is configured otherwise.
pub(crate) const LOW_PORT: u16 = 97;

/// The output of a program that bound a socket.
#[derive(Debug)]
pub(crate) struct BindResult {
    pub(crate) address: Result<SocketAddr, Errno>,
}

impl BindResult {
    fn parse(line: &str) -> Self {
        let words: Vec<_> = line.split_whitespace().collect();
        match words[..] {
            ["bound", address] => BindResult { address: Ok(address.parse().unwrap()) },
            ["failed", errno] => BindResult { address: Err(Errno::from_raw_os_error(errno.parse().unwrap())) },
            _ => panic!("neither bound nor failed: {line}"),
        }
    }
}

/// Returns a container that binds a stream socket. `mode` is `bind`, `serve`, `serve-ipv6-only` or
/// `serve-each-family`. Servers send the pod's UID to each client.
pub(crate) fn bind(pod: &Pod<'_>, mode: &str, address: impl Into<SocketAddr>) -> ContainerSpec {
    let program = program().into_os_string().into_string().unwrap();
    let command = vec![program, mode.to_owned(), address.into().to_string(), pod.uid.to_string()];
    pod.spec("").with_command(command)
}

pub(crate) async fn greeting(address: SocketAddr) -> String {
    let mut text = String::new();
    TcpStream::connect(address).await.unwrap().read_to_string(&mut text).await.unwrap();
    text
}

/// Waits for the first line of a container's output.
pub(crate) async fn bound(pod: &Pod<'_>) -> BindResult {
    BindResult::parse(pod.logged("\n").await.lines().next().unwrap())
}

/// Returns a port that the kernel gives to no other socket: one that does not listen keeps it until
/// the tests end. Servers can still bind it with `SO_REUSEADDR`.
pub(crate) fn free_port() -> u16 {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    Box::leak(Box::new(socket)).local_addr().unwrap().port()
}

/// Returns whether a port is privileged on this system.
pub(crate) fn is_privileged(port: u16) -> bool {
    let first = std::fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start").unwrap();
    port < first.trim().parse().unwrap()
}

#[tokio::test]
async fn this_host_can_rewrite_binds() {
    let fixture = Fixture::new().await;
    let conditions = fixture.runtime().conditions().await;
    let rewriting = conditions.iter().find(|c| c.kind == "PortRewriting").unwrap();
    assert_eq!(rewriting.status, "True", "{}", rewriting.message);
}

#[tokio::test]
async fn pods_share_a_port_each_at_its_own_address() {
    let fixture = Fixture::new().await;
    let port = free_port();
    let one = fixture.pod("one").await;
    let two = fixture.pod("two").await;
    for pod in [&one, &two] {
        pod.start(&bind(pod, "serve", (Ipv4Addr::UNSPECIFIED, port))).await;
        tokio::time::timeout(TIMEOUT, fixture.runtime().ports_open(&pod.uid, &[port])).await.unwrap().unwrap();
        let address = SocketAddr::from((pod.ip, port));
        assert_eq!(bound(pod).await.address, Ok(address));
        assert_eq!(greeting(address).await, pod.uid.as_str());
    }
    // The port is in use within the same pod.
    let again = bind(&one, "bind", (Ipv4Addr::UNSPECIFIED, port)).with_name("again");
    assert_eq!(BindResult::parse(&one.output(&again).await).address, Err(Errno::ADDRINUSE));
}

#[tokio::test]
async fn dual_stack_sockets_listen_on_the_pod_address() {
    let fixture = Fixture::new().await;
    let port = free_port();
    let one = fixture.pod("one").await;
    let two = fixture.pod("two").await;
    for pod in [&one, &two] {
        pod.start(&bind(pod, "serve", (Ipv6Addr::UNSPECIFIED, port))).await;
        assert_eq!(bound(pod).await.address, Ok(SocketAddr::from((pod.ip.to_ipv6_mapped(), port))));
        assert_eq!(greeting(SocketAddr::from((pod.ip, port))).await, pod.uid.as_str());
    }
}

#[tokio::test]
async fn an_ipv6_only_socket_listens_on_the_pod_address() {
    let fixture = Fixture::new().await;
    let port = free_port();
    let pod = fixture.pod("ipv6-only").await;
    pod.start(&bind(&pod, "serve-ipv6-only", (Ipv6Addr::UNSPECIFIED, port))).await;
    assert_eq!(bound(&pod).await.address, Ok(SocketAddr::from((pod.ip.to_ipv6_mapped(), port))));
    assert_eq!(greeting(SocketAddr::from((pod.ip, port))).await, pod.uid.as_str());
}

#[tokio::test]
async fn programs_with_a_socket_for_each_family_share_a_port_and_leave_the_host_alone() {
    let fixture = Fixture::new().await;
    for first in [IpAddr::from(Ipv4Addr::UNSPECIFIED), IpAddr::from(Ipv6Addr::UNSPECIFIED)] {
        let port = free_port();
        let name = if first.is_ipv4() { "four-first" } else { "six-first" };
        for replica in ["a", "b"] {
            let pod = fixture.pod(&format!("{name}-{replica}")).await;
            pod.start(&bind(&pod, "serve-each-family", (first, port))).await;
            let both = until("two sockets", || async {
                let text = pod.log(LogQuery::default()).await.unwrap_or_default();
                if text.lines().count() == 2 { Ok(text) } else { Err(text) }
            })
            .await;
            for line in both.lines() {
                let address = BindResult::parse(line).address.expect("both are bound");
                assert_eq!(address.ip().to_canonical(), IpAddr::from(pod.ip), "{name} {replica}: {both}");
            }
            assert_eq!(greeting(SocketAddr::from((pod.ip, port))).await, pod.uid.as_str());
        }
    }
}

#[tokio::test]
async fn explicit_addresses_are_left_alone() {
    let fixture = Fixture::new().await;
    let port = free_port();
    for (name, mode, ip) in [
        ("explicit", "bind", IpAddr::from(Ipv4Addr::LOCALHOST)),
        ("explicit-ipv6", "bind", IpAddr::from(Ipv4Addr::LOCALHOST.to_ipv6_mapped())),
    ] {
        let pod = fixture.pod(name).await;
        pod.start(&bind(&pod, mode, (ip, port))).await;
        assert_eq!(bound(&pod).await.address, Ok(SocketAddr::from((ip, port))), "{name}");
    }
}

#[tokio::test]
async fn port_zero_is_left_alone() {
    let fixture = Fixture::new().await;
    for (name, ip) in [("four", IpAddr::from(Ipv4Addr::UNSPECIFIED)), ("six", IpAddr::from(Ipv6Addr::UNSPECIFIED))] {
        let pod = fixture.pod(name).await;
        pod.start(&bind(&pod, "bind", (ip, 0))).await;
        let address = bound(&pod).await.address.unwrap();
        assert!(address.ip() == ip && address.port() != 0, "{address}");
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn another_user_and_commands_are_rewritten_too() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("nobody").await;
    let identity = Identity { user: Some(65534), ..Identity::default() };
    let shared = SharedDir::new();
    let program = shared.copy(&program()).into_os_string().into_string().unwrap();
    let mut spec = bind(&pod, "serve", (Ipv4Addr::UNSPECIFIED, free_port())).with_identity(identity);
    spec.command[0].clone_from(&program);
    pod.start(&spec).await;
    assert_eq!(bound(&pod).await.address.unwrap().ip(), pod.ip);
    let command = [program, "bind".to_owned(), format!("0.0.0.0:{}", free_port())];
    let result = fixture.runtime().exec(&pod.uid, "app", &command, TIMEOUT).await.unwrap();
    let result = BindResult::parse(&String::from_utf8(result.output).unwrap());
    assert_eq!(result.address.unwrap().ip(), pod.ip);
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_pod_owns_the_low_ports_of_its_address_and_no_others() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("low").await;
    let shared = SharedDir::new();
    let program = shared.copy(&program()).into_os_string().into_string().unwrap();
    let run = async |attempt: u32, ip: Ipv4Addr| {
        let identity = Identity { user: Some(65534), ..Identity::default() };
        let mut spec = bind(&pod, "bind", (ip, LOW_PORT)).with_identity(identity).with_attempt(attempt);
        spec.command[0].clone_from(&program);
        BindResult::parse(&pod.output(&spec).await).address
    };
    assert_eq!(run(0, Ipv4Addr::UNSPECIFIED).await, Ok(SocketAddr::from((pod.ip, LOW_PORT))));
    let elsewhere = SocketAddr::from((Ipv4Addr::LOCALHOST, LOW_PORT));
    let expected = if is_privileged(LOW_PORT) { Err(Errno::ACCESS) } else { Ok(elsewhere) };
    assert_eq!(run(1, Ipv4Addr::LOCALHOST).await, expected);
}

#[tokio::test]
async fn many_binds_and_dying_callers_do_not_stop_the_shim() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("many").await;
    let address = SocketAddr::from((pod.ip, 19999));
    let spec = bind(&pod, "bind-after-deaths", (Ipv4Addr::UNSPECIFIED, address.port()));
    assert_eq!(BindResult::parse(&pod.output(&spec).await).address, Ok(address));
}

#[tokio::test]
async fn open_ports_are_noticed() {
    let fixture = Fixture::new().await;
    let port = free_port();
    let pod = fixture.pod("prompt").await;
    let ports = [port];
    let mut noticed = fixture.runtime().ports_open(&pod.uid, &ports);
    let early = tokio::time::timeout(Duration::from_millis(300), noticed.as_mut()).await;
    assert!(early.is_err(), "nothing listens yet");
    let spec = bind(&pod, "serve", (Ipv4Addr::UNSPECIFIED, port));
    let (noticed, _) = tokio::time::timeout(TIMEOUT, async { tokio::join!(noticed, pod.start(&spec)) }).await.unwrap();
    noticed.unwrap();
    assert_eq!(greeting(SocketAddr::from((pod.ip, port))).await, pod.uid.as_str());
}

#[tokio::test]
async fn hooks_and_probes_reach_the_pod_over_http() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("http").await;
    let listener = TcpListener::bind((pod.ip, 0)).await.unwrap();
    let SocketAddr::V4(address) = listener.local_addr().unwrap() else { panic!("not IPv4") };
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = vec![0; 4096];
        let length = stream.read(&mut request).await.unwrap();
        let fits = request[..length].starts_with(b"GET /ready?now HTTP/1.1\r\n");
        let answer: &[u8] = if fits { b"HTTP/1.1 201 Made\r\n\r\n" } else { b"HTTP/1.1 400 No\r\n\r\n" };
        stream.write_all(answer).await.unwrap();
    });
    let probe = async |port: u16| {
        let action = HealthAction::Http {
            tls: false,
            host: Default::default(),
            port,
            path: "/ready?now".into(),
            headers: Vec::new(),
        };
        let ip = pod.ip;
        let timeout = TIMEOUT;
        let check = HealthCheck { pod: pod.uid.clone(), container: "app".into(), ip, action, timeout };
        fixture.runtime().check(&check).await
    };
    assert_eq!(probe(address.port()).await, Ok(()));
    assert!(probe(1).await.unwrap_err().0.contains("cannot connect to"), "the port is closed");
}
