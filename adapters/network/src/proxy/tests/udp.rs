use super::*;
use tokio::net::UdpSocket;

fn spec(net: &Net, endpoints: impl IntoIterator<Item = u8>) -> ServiceSpec {
    let mut spec = net.service(endpoints);
    spec.ports[0].protocol = Protocol::Udp;
    spec
}

/// Starts a pod that responds to each datagram with its index and the datagram.
async fn pod(net: &Net, index: u8) -> JoinSet<()> {
    let socket = UdpSocket::bind(net.pod(index)).await.unwrap();
    let mut pod = JoinSet::new();
    pod.spawn(async move {
        let mut buffer = [0; 2048];
        loop {
            let (length, from) = socket.recv_from(&mut buffer[1..]).await.unwrap();
            buffer[0] = index;
            socket.send_to(&buffer[..=length], from).await.unwrap();
        }
    });
    pod
}

async fn client(net: &Net) -> UdpSocket {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    socket.connect(net.vip()).await.unwrap();
    socket
}

/// Sends until a response arrives, since datagrams can be lost while a missing endpoint is
/// detected.
async fn request(socket: &UdpSocket) -> u8 {
    static REQUESTS: AtomicUsize = AtomicUsize::new(0);
    let ping = REQUESTS.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    let exchange = async {
        loop {
            socket.send(&ping).await.unwrap();
            let mut answer = [0; 16];
            while let Ok(Ok(length)) = tokio::time::timeout(Duration::from_millis(200), socket.recv(&mut answer)).await
            {
                // An earlier request that was sent twice may be answered twice.
                if answer[1..length] == ping {
                    return answer[0];
                }
            }
        }
    };
    within("an answer", exchange).await
}

#[tokio::test]
async fn each_client_stays_with_one_endpoint() {
    let net = Net(50);
    let _pods = (pod(&net, 0).await, pod(&net, 1).await);
    let proxy = start(&spec(&net, [0, 1]));
    let one = client(&net).await;
    let two = client(&net).await;
    let first = request(&one).await;
    let second = request(&two).await;
    assert_ne!(first, second);
    for _ in 0..5 {
        assert_eq!((request(&one).await, request(&two).await), (first, second));
    }
    assert_eq!((metrics(&proxy).connections, metrics(&proxy).active), (2, 2));
    proxy.drain(&uid(first));
    assert_eq!(request(&one).await, second, "a drained endpoint gets no further datagram");
}

#[tokio::test]
async fn a_missing_endpoint_is_skipped() {
    let net = Net(51);
    let _pod = pod(&net, 1).await;
    let proxy = start(&spec(&net, [0, 1]));
    let one = client(&net).await;
    let two = client(&net).await;
    assert_eq!((request(&one).await, request(&two).await), (1, 1));
    proxy.apply(&spec(&net, [])).unwrap();
    one.send(b"ping").await.unwrap();
    eventually(|| metrics(&proxy).refused, |refused| *refused == 1).await;
}

#[tokio::test]
async fn clients_are_bounded_and_expire_when_idle() {
    let net = Net(52);
    let _pod = pod(&net, 0).await;
    let config =
        ProxyConfig { udp_clients_per_port: 3, udp_idle: Duration::from_millis(300), ..ProxyConfig::default() };
    let (proxy, _reports) = Proxy::start(config);
    proxy.apply(&spec(&net, [0])).unwrap();
    // All stay open, so that no two have the same port.
    let mut clients = Vec::new();
    for _ in 0..10 {
        let client = client(&net).await;
        assert_eq!(request(&client).await, 0);
        clients.push(client);
    }
    let seen = metrics(&proxy);
    assert!(seen.connections >= 10 && seen.active <= 4, "{seen:?}");
    eventually(|| metrics(&proxy).active, |active| *active == 0).await;
}
