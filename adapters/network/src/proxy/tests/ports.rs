use super::bind::{Binder, BoundSocket, SystemBinder};
use super::*;

/// Returns a configuration with short bind retries.
fn fast_retries() -> ProxyConfig {
    let pause = Duration::from_millis(5);
    ProxyConfig { bind_retry_min: pause, bind_retry_max: pause, ..ProxyConfig::default() }
}

#[tokio::test]
async fn a_blocked_port_is_reported_and_bound_when_it_comes_free() {
    let net = Net(40);
    let _pod = net.echo_pod(0).await;
    // Simulates a program that listens on all addresses.
    let blocker = std::net::TcpListener::bind(net.vip()).unwrap();
    let (proxy, mut reports) = Proxy::start(fast_retries());
    proxy.apply(&net.service([0])).unwrap();
    let report = within("a report", reports.recv()).await.unwrap();
    let PortState::Blocked { problem } = report.state else { panic!("{report:?}") };
    assert_eq!((&problem.service, problem.port, problem.kind), (&key(), 8080, ProblemKind::InUse));
    assert!(problem.cause.contains("cannot bind TCP 127.90.40.1:8080"), "{}", problem.cause);
    assert!(problem.remedy.contains("stop the program"), "{}", problem.remedy);
    assert!(matches!(proxy.ports(&key())[0].state, PortState::Blocked { .. }));
    drop(blocker);
    let report = within("a second report", reports.recv()).await.unwrap();
    assert!(matches!(report.state, PortState::Listening { .. }), "{report:?}");
    assert_eq!(within("a connection", request(net.vip())).await.unwrap().0, 0);
}

/// Rejects low ports, as the system does without the privilege.
struct Unprivileged;

impl Binder for Unprivileged {
    fn bind(&self, protocol: Protocol, address: SocketAddr, backlog: i32) -> std::io::Result<BoundSocket> {
        if address.port() < 1024 {
            return Err(std::io::Error::from_raw_os_error(libc::EACCES));
        }
        SystemBinder::default().bind(protocol, address, backlog)
    }
}

#[tokio::test]
async fn a_low_port_is_offset_by_10000_without_privilege() {
    let net = Net(41);
    let _pod = net.echo_pod(0).await;
    let (proxy, mut reports) = Proxy::with_binder(fast_retries(), Arc::new(Unprivileged));
    let mut spec = net.service([0]);
    spec.ports[0].port = 80;
    proxy.apply(&spec).unwrap();
    let report = reports.recv().await.unwrap();
    let PortState::Remapped { address, problem } = report.state else { panic!("{report:?}") };
    assert_eq!((report.port, address.to_string()), (80, "127.90.41.1:10080".to_owned()));
    assert_eq!(problem.kind, ProblemKind::Privilege);
    assert_eq!(within("a connection", request(address)).await.unwrap().0, 0);
}

#[tokio::test]
async fn too_few_descriptors_are_a_problem_not_a_crash() {
    let net = Net(42);
    let (proxy, mut reports) = Proxy::start(ProxyConfig { descriptors: Some(0), ..fast_retries() });
    proxy.apply(&net.service([])).unwrap();
    let report = reports.recv().await.unwrap();
    let PortState::Blocked { problem } = report.state else { panic!("{report:?}") };
    assert_eq!(problem.kind, ProblemKind::Descriptors);
}

#[tokio::test]
async fn the_ports_of_one_namespace_leave_descriptors_to_the_others() {
    let net = Net(73);
    let _pod = net.echo_pod(0).await;
    let (proxy, _reports) = Proxy::start(ProxyConfig { descriptors: Some(40), ..fast_retries() });
    let mut wide = ServiceSpec { key: ServiceKey::new("tenant", "wide"), virtual_ip: net.ip(2), ..net.service([]) };
    wide.ports = (8100..8130).map(|port| PortSpec { port, ..wide.ports[0].clone() }).collect();
    let listening =
        || proxy.ports(&wide.key).iter().filter(|it| matches!(it.state, PortState::Listening { .. })).count();
    // The second round needs the share that the first has given back.
    for _ in 0..2 {
        proxy.remove(&wide.key);
        eventually(|| proxy.is_idle(), |is_idle| *is_idle).await;
        proxy.apply(&wide).unwrap();
        assert_eq!(listening(), 10);
    }
    proxy.apply(&net.service([0])).unwrap();
    assert_eq!(within("a connection", request(net.vip())).await.unwrap().0, 0);
}

#[tokio::test]
async fn ports_and_addresses_change_in_place() {
    let net = Net(43);
    let _pod = net.echo_pod(0).await;
    let (proxy, mut reports) = Proxy::start(fast_retries());
    let mut spec = net.service([0]);
    proxy.apply(&spec).unwrap();
    let (_, mut stream) = request(net.vip()).await.unwrap();
    spec.virtual_ip = net.ip(2);
    spec.ports[0].port = 9090;
    proxy.apply(&spec).unwrap();
    let moved = SocketAddr::new(net.ip(2).into(), 9090);
    assert_eq!(within("a connection", request(moved)).await.unwrap().0, 0);
    stream.write_all(b"x").await.unwrap();
    assert_eq!(within("the old connection", stream.read_u8()).await.unwrap(), b'x');
    let states = [reports.recv().await.unwrap().port, reports.recv().await.unwrap().port];
    assert_eq!(states, [8080, 9090]);
    spec.ports.push(spec.ports[0].clone());
    assert!(matches!(proxy.apply(&spec), Err(ApplyError::DuplicatePort { .. })));
    assert_eq!(request(moved).await.unwrap().0, 0, "a refused spec changes nothing");
}

#[tokio::test]
async fn a_successor_gets_the_waiting_clients_and_open_connections_stay() {
    let net = Net(47);
    let _pods = (net.echo_pod(0).await, net.echo_pod(1).await);
    let old = start(&net.service([0]));
    let (_, mut open) = request(net.vip()).await.unwrap();
    let sockets = old.retire().await;
    let mut waiting = TcpStream::connect(net.vip()).await.unwrap();
    let new = start(&net.service([1]));
    new.retire().await;
    new.take_over(sockets, |_| true);
    assert_eq!(within("the new pod", waiting.read_u8()).await.unwrap(), 1);
    open.write_u8(7).await.unwrap();
    assert_eq!((open.read_u8().await.unwrap(), old.is_idle()), (7, false));
    drop(open);
    eventually(|| old.is_idle(), |is_idle| *is_idle).await;
}

#[tokio::test]
async fn reserved_ports_and_those_of_pods_stay_free() {
    let net = Net(48);
    let spec = net.service([0]);
    let (reserving, _reports) = Proxy::start(fast_retries());
    reserving.reserve(vec![8080]);
    reserving.apply(&spec).unwrap();
    let PortState::Blocked { problem } = reserving.ports(&key()).remove(0).state else { panic!("it listens") };
    assert!(problem.cause.contains("reserved"), "{}", problem.cause);
    let proxy = start(&spec);
    let is_free = || std::net::TcpListener::bind(net.vip()).is_ok();
    assert!(!is_free());
    proxy.apply_on(&spec, &Exposure { left_to_pods: vec![(Protocol::Tcp, 8080)], ..Exposure::default() }).unwrap();
    eventually(is_free, |is_free| *is_free).await;
}

#[tokio::test(start_paused = true)]
async fn a_daemon_that_restarts_finds_its_port_free() {
    let daemon = std::net::TcpListener::bind("0.0.0.0:0").unwrap();
    let mut spec = Net(49).service([0]);
    spec.ports[0].port = daemon.local_addr().unwrap().port();
    let proxy = start(&spec);
    let is_listening = || matches!(proxy.ports(&key())[0].state, PortState::Listening { .. });
    tokio::time::sleep(Duration::from_secs(100)).await;
    drop(daemon);
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(!is_listening());
    tokio::time::sleep(Duration::from_secs(3600)).await;
    assert!(is_listening());
}
