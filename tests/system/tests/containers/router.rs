//! The rules that a router gives the kernel: those of policies, compared with the function that defines them, and those
//! of its relay.

use crate::host_routes::router_ip;
use crate::{TIMEOUT, has};
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd as _;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Protocol;
use steersman_domain::container_network::HostLoopback;
use steersman_domain::network_policy::{End, Isolation, PortRange, Rule, allows};
use steersman_driver::virtual_time::SeededRng;
use steersman_network::links::LOOPBACK;
use steersman_network::netlink::Netlink;
use steersman_network::proxy::{Proxy, ProxyConfig};
use steersman_network::router::{PodAccess, Router};
use steersman_network::{descriptors, pod_sockets};
use steersman_tests::netns::Lan;
use steersman_tests::steer::binary;
use steersman_tests::wait::eventually;

const PODS: [usize; 3] = [1, 2, 3];
/// The bytes of these differ in both places.
const PORTS: [u16; 3] = [255, 256, 257];

fn address(pod: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 216, 0, pod as u8)
}

fn random_rules(rng: &SeededRng) -> Option<Vec<Rule>> {
    let bound = || [Ipv4Addr::UNSPECIFIED, address(1), address(2), address(3), Ipv4Addr::BROADCAST][rng.below(5)];
    let range = |_| {
        let first = PORTS[rng.below(3)];
        PortRange {
            protocol: [Protocol::Udp, Protocol::Tcp][rng.below(3) / 2],
            first,
            last: first + rng.below(2) as u16,
        }
    };
    let rule = |_| Rule {
        peers: (0..rng.below(4)).map(|_| bound()..=bound()).collect(),
        ports: (rng.below(3) > 0).then(|| (0..rng.below(3)).map(range).collect()),
    };
    (rng.below(3) > 0).then(|| (0..rng.below(4)).map(rule).collect())
}

/// Plugs a host of the network in, in the place of its shim.
async fn plug(router: &Router, lan: &Lan, pod: usize) {
    let name = SocketAddr::from_abstract_name(format!("{}{}", pod_sockets::PREFIX, address(pod))).unwrap();
    let listener = UnixListener::bind_addr(&name).unwrap();
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let netlink =
        lan.on(pod, || rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, None).unwrap());
    std::thread::spawn(move || {
        let mut client = listener.accept().unwrap().0;
        let mut request = [0];
        client.read_exact(&mut request).unwrap();
        descriptors::send(client.as_fd(), &request, Some(netlink.as_fd())).unwrap();
    });
    router.plug(address(pod)).await.unwrap();
}

/// Sends a datagram on every way, and waits until exactly the allowed ones have arrived. One that
/// arrives later fails the next round.
fn check(seed: u64, isolation: &[Isolation], sockets: &[Vec<UdpSocket>]) {
    let end = |pod: usize| End { address: address(pod), isolation: Some(&isolation[pod - 1]) };
    let mut expected = BTreeSet::new();
    for (from, to, port) in
        PODS.into_iter().flat_map(|from| PODS.into_iter().flat_map(move |to| PORTS.map(|port| (from, to, port))))
    {
        let text = format!("seed {seed}: {from} to {to}:{port}");
        sockets[from - 1][0].send_to(text.as_bytes(), (address(to), port)).unwrap();
        expected.extend(allows(end(from), end(to), Some((Protocol::Udp, port))).then_some(text));
    }
    let mut arrived = BTreeSet::new();
    eventually(TIMEOUT, "the allowed datagrams", || {
        let mut buffer = [0; 64];
        for socket in sockets.iter().flatten() {
            while let Ok(length) = socket.recv(&mut buffer) {
                arrived.insert(String::from_utf8_lossy(&buffer[..length]).into_owned());
            }
        }
        expected.difference(&arrived).next().map_or(Ok(()), |missing| Err(format!("{missing} with {isolation:?}")))
    });
    assert_eq!(arrived, expected, "{isolation:?}");
}

#[test]
#[ignore = "needs root"]
fn the_kernel_allows_what_the_policies_do() {
    let lan = Lan::new("rules", 4);
    let dir = tempfile::tempdir().unwrap();
    let bind = |port| {
        UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).inspect(|socket| socket.set_nonblocking(true).unwrap()).unwrap()
    };
    let sockets = PODS.map(|pod| lan.on(pod, || [0].into_iter().chain(PORTS).map(bind).collect()));
    let test = async {
        let holder = steersman_runtime::hold_router(dir.path(), &[binary().into(), "__shim".into()]);
        let router = Router::open(holder.unwrap(), 0).unwrap();
        for pod in PODS {
            plug(&router, &lan, pod).await;
        }
        for seed in 0..100 {
            let rng = SeededRng::of(seed, 0);
            let isolation = PODS.map(|_| Isolation { ingress: random_rules(&rng), egress: random_rules(&rng) });
            PODS.iter()
                .zip(&isolation)
                .for_each(|(pod, isolation)| router.isolate(address(*pod), isolation.clone()).unwrap());
            if seed % 25 == 0 {
                router.load().unwrap();
            }
            check(seed, &isolation, &sockets);
        }
    };
    lan.on(0, || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test));
}

#[test]
#[ignore = "needs root"]
fn a_connection_to_the_outside_is_accepted_only_when_its_server_has_accepted() {
    let lan = Lan::new("outside", 2);
    let dir = tempfile::tempdir().unwrap();
    let runtime =
        lan.on(0, || tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());
    let start = async {
        let holder = steersman_runtime::hold_router(dir.path(), &[binary().into(), "__shim".into()]);
        let router = Arc::new(Router::open(holder.unwrap(), 0).unwrap());
        plug(&router, &lan, 1).await;
        router.load().unwrap();
        let proxy = Arc::new(Proxy::start(ProxyConfig::default()).0);
        proxy.use_router(router.clone());
        tokio::spawn(proxy.relay_routed());
        router
    };
    let router = lan.on(0, || runtime.block_on(start));
    // The pod has a cable to the host too, but not to this address.
    let outside = Ipv4Addr::new(198, 51, 100, 1);
    lan.on(0, || Netlink::routing().unwrap().add_address(LOOPBACK, outside, 32).unwrap());
    let connect = |to, limit| lan.on(1, || TcpStream::connect_timeout(&to, limit));
    let listen = || lan.on(0, || TcpListener::bind((outside, 0)).unwrap());

    // Each round connects again right after a connection that has succeeded.
    for _ in 0..10 {
        let listener = listen();
        let to = listener.local_addr().unwrap();
        let _client = connect(to, TIMEOUT).unwrap();
        let _server = listener.accept().unwrap();
        // Unlike a drop, this also ends the copy in a child that a parallel test has just forked.
        rustix::net::shutdown(&listener, rustix::net::Shutdown::Both).unwrap();
        assert_eq!(connect(to, TIMEOUT).unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
    }

    // The router has no rules for this pod yet, so the host's loopback interface is closed to it.
    let private = lan.on(0, || TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
    let on_host = (Ipv4Addr::new(169, 254, 1, 1), private.local_addr().unwrap().port()).into();
    assert_eq!(connect(on_host, TIMEOUT).unwrap_err().kind(), io::ErrorKind::HostUnreachable);
    router.set_access(address(1), PodAccess { host_loopback: HostLoopback::Open, admits_unknown_clients: false });
    connect(on_host, TIMEOUT).unwrap();

    // A new policy applies to the very next connection, which reaches no server.
    let listener = listen();
    let to = listener.local_addr().unwrap();
    let _client = connect(to, TIMEOUT).unwrap();
    let _server = listener.accept().unwrap();
    router.isolate(address(1), Isolation { ingress: None, egress: Some(Vec::new()) }).unwrap();
    assert_eq!(connect(to, Duration::from_millis(500)).unwrap_err().kind(), io::ErrorKind::TimedOut);
    listener.set_nonblocking(true).unwrap();
    assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
}

#[test]
#[ignore = "needs root"]
fn a_range_that_returns_after_a_refused_change_gets_its_route_again() {
    let lan = Lan::new("returns", 2);
    let dir = tempfile::tempdir().unwrap();
    let test = async {
        let holder = steersman_runtime::hold_router(dir.path(), &[binary().into(), "__shim".into()]);
        let router = Router::open(holder.unwrap(), 0).unwrap();
        let route_only = |number| {
            router.change_ranges(|ranges| ranges.others = [(Ipv4Addr::new(10, 216, number, 0), "b".into())].into())
        };
        route_only(8).unwrap();
        router_ip(dir.path(), "link set mesh down");
        route_only(9).expect_err("the device is down");
        router_ip(dir.path(), "link set mesh up");
        route_only(8).unwrap();
        has(&router_ip(dir.path(), "route show dev mesh"), "10.216.8.0/24");
    };
    lan.on(0, || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test));
}
