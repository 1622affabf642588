//! Two proxies of two nodes: one has the clients, the other the pods.

use super::*;
use async_trait::async_trait;
use std::sync::OnceLock;
use steersman_domain::network_policy::Origin;
use tokio::net::UdpSocket;

/// A tunnel to the one other node, without a network.
#[derive(Default)]
struct TestTunnel(OnceLock<Arc<Proxy>>);

#[async_trait]
impl Tunnel for TestTunnel {
    async fn open(&self, node: &str, target: &Target) -> Result<Box<dyn PodStream>, TunnelError> {
        assert_eq!(node, "other");
        let refused = |reason: InboundError| TunnelError::Refused { node: node.into(), reason: reason.to_string() };
        let inbound =
            self.0.get().expect("set before the first client").accept_inbound(target).await.map_err(refused)?;
        let (near, far) = tokio::io::duplex(4096);
        tokio::spawn(inbound.relay(far));
        Ok(Box::new(near))
    }
}

/// Returns the proxy of the clients, and the one of the pods.
fn nodes(config: &ProxyConfig) -> (Proxy, Arc<Proxy>) {
    let tunnel = Arc::new(TestTunnel::default());
    let (far, _reports) = Proxy::standby(config.clone(), Arc::new(TestTunnel::default()));
    let far = Arc::new(far);
    assert!(tunnel.0.set(far.clone()).is_ok());
    let (near, _reports) = Proxy::standby(config.clone(), tunnel);
    near.listen();
    (near, far)
}

/// Returns the spec as the proxy of a node without these pods gets it.
fn with_remote_pods(mut spec: ServiceSpec, there: &[u8]) -> ServiceSpec {
    for endpoint in spec.ports.iter_mut().flat_map(|port| &mut port.endpoints) {
        if there.iter().any(|index| endpoint.pod == uid(*index)) {
            endpoint.node = Some("other".into());
        }
    }
    spec
}

/// A tunnel to a node that has lost power, until it is switched on. It records who has tried to connect.
#[derive(Default)]
struct DeadNode {
    is_on: std::sync::atomic::AtomicBool,
    attempts: parking_lot::Mutex<Vec<Origin>>,
}

#[async_trait]
impl Tunnel for DeadNode {
    async fn open(&self, _: &str, target: &Target) -> Result<Box<dyn PodStream>, TunnelError> {
        self.attempts.lock().push(target.origin);
        if target.pod == uid(1) && !self.is_on.load(Ordering::SeqCst) {
            std::future::pending::<()>().await;
        }
        let (near, mut far) = tokio::io::duplex(16);
        far.write_u8(u8::from(target.pod == uid(1))).await.unwrap();
        Ok(Box::new(near))
    }
}

#[tokio::test]
async fn an_endpoint_that_does_not_answer_is_retested_in_the_background() {
    let net = Net(69);
    let tunnel = Arc::new(DeadNode::default());
    let dial_timeout = Duration::from_millis(20);
    let config = ProxyConfig { dial_timeout, suspicion_period: Duration::ZERO, ..ProxyConfig::default() };
    let (proxy, _reports) = Proxy::standby(config, tunnel.clone());
    proxy.listen();
    proxy.apply(&with_remote_pods(net.service([1, 0]), &[0, 1])).unwrap();
    let ask = async || within("an answer", request(net.vip())).await.unwrap().0;
    assert_eq!(ask().await, 0);
    let count = |origin| tunnel.attempts.lock().iter().filter(|it| **it == origin).count();
    eventually(|| count(Origin::Gateway), |retests| *retests > 0).await;
    assert_eq!([ask().await, ask().await, ask().await], [0; 3]);
    assert_eq!(count(Origin::Unknown), 5, "only the first client tried the dead pod");

    tunnel.is_on.store(true, Ordering::SeqCst);
    within("the pod's return", async {
        while ask().await == 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn remote_pods_are_reached_and_drained_by_their_node() {
    let net = Net(60);
    let _pods = (net.echo_pod(0).await, net.echo_pod(1).await);
    let (near, far) = nodes(&ProxyConfig::default());
    near.apply(&with_remote_pods(net.service([0, 1]), &[1])).unwrap();
    far.apply(&with_remote_pods(net.service([0, 1]), &[0])).unwrap();
    let (first, mut one) = within("an answer", request(net.vip())).await.unwrap();
    let (second, mut two) = within("an answer", request(net.vip())).await.unwrap();
    assert_eq!((first + second, far.drain(&uid(0)).active()), (1, 0));
    for stream in [&mut one, &mut two] {
        stream.write_all(b"order").await.unwrap();
        stream.shutdown().await.unwrap();
        let mut back = Vec::new();
        within("the echo's end", stream.read_to_end(&mut back)).await.unwrap();
        assert_eq!(back, b"order");
    }
    let (_, held) = loop {
        let (index, stream) = within("an answer", request(net.vip())).await.unwrap();
        if index == 1 {
            break (index, stream);
        }
    };
    // The proxy of the client does not know about the drain. The other one rejects the connection,
    // and the client gets another pod.
    let drain = far.drain(&uid(1));
    eventually(|| drain.active(), |active| *active == 1).await;
    for _ in 0..4 {
        assert_eq!(within("an answer", request(net.vip())).await.unwrap().0, 0);
    }
    assert_eq!(metrics(&near).refused, 0);
    drop(held);
    drain.idle_within(DEADLINE).await.unwrap();
}

#[tokio::test]
async fn inbound_connections_reach_only_known_pod_addresses() {
    let net = Net(61);
    let _pod = net.echo_pod(0).await;
    let (_near, far) = nodes(&ProxyConfig::default());
    let target =
        |index: u8| Target { pod: uid(0), address: net.pod(index), protocol: Protocol::Tcp, origin: Origin::Unknown };
    // The spec with the pod arrives while the connection waits.
    let known = target(0);
    let (early, ()) = tokio::join!(far.accept_inbound(&known), async {
        tokio::task::yield_now().await;
        far.apply(&net.service([0])).unwrap();
    });
    early.unwrap();
    assert_eq!(far.accept_inbound(&target(1)).await.unwrap_err(), InboundError::Unknown(target(1)));
    far.apply(&with_remote_pods(net.service([1]), &[1])).unwrap();
    let there = Target { pod: uid(1), address: net.pod(1), protocol: Protocol::Tcp, origin: Origin::Unknown };
    assert_eq!(far.accept_inbound(&there).await.unwrap_err(), InboundError::Unknown(there), "a pod of a third node");
}

#[tokio::test]
async fn datagrams_reach_pods_of_another_node() {
    let net = Net(62);
    let socket = UdpSocket::bind(net.pod(0)).await.unwrap();
    let config = ProxyConfig { udp_idle: Duration::from_secs(60), ..ProxyConfig::default() };
    let (near, far) = nodes(&config);
    let mut spec = net.service([0]);
    spec.ports[0].protocol = Protocol::Udp;
    near.apply(&with_remote_pods(spec.clone(), &[0])).unwrap();
    far.apply(&spec).unwrap();
    let client = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    client.connect(net.vip()).await.unwrap();
    let mut buffer = [0; 64];
    for word in [&b"one"[..], b"", b"three"] {
        client.send(word).await.unwrap();
        let (length, from) = within("the datagram", socket.recv_from(&mut buffer)).await.unwrap();
        assert_eq!(&buffer[..length], word);
        socket.send_to(b"back", from).await.unwrap();
        let length = within("the answer", client.recv(&mut buffer)).await.unwrap();
        assert_eq!(&buffer[..length], b"back");
    }
    tokio::time::pause();
    tokio::time::advance(config.udp_idle).await;
    tokio::time::resume();
    eventually(|| metrics(&near).active, |active| *active == 0).await;
    assert_eq!((metrics(&near).connections, metrics(&near).refused), (1, 0));
}

#[tokio::test]
async fn http_requests_are_awaited_on_either_node_and_upgraded_connections_are_not() {
    let net = Net(63);
    let listener = TcpListener::bind(net.pod(0)).await.unwrap();
    let (near, far) = nodes(&ProxyConfig::default());
    near.apply(&with_remote_pods(net.http([0]), &[0])).unwrap();
    far.apply(&net.http([0])).unwrap();
    let mut client = TcpStream::connect(net.vip()).await.unwrap();
    let get = b"GET / HTTP/1.1\r\nHost: shop\r\n\r\n";
    client.write_all(get).await.unwrap();
    let (mut served, _) = within("the dial", listener.accept()).await.unwrap();
    within("the request", served.read_exact(&mut vec![0; get.len()])).await.unwrap();
    let drains = [near.drain(&uid(0)), far.drain(&uid(0))];
    tokio::time::pause();
    for drain in &drains {
        assert_eq!(quiet_after(drain).await, None);
    }
    tokio::time::resume();
    let switch = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n\r\n";
    served.write_all(switch).await.unwrap();
    within("the response", client.read_exact(&mut vec![0; switch.len()])).await.unwrap();
    for drain in &drains {
        within("the drain", drain.quiet()).await;
        assert_eq!(drain.active(), 1);
    }
}
