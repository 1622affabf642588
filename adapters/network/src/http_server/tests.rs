//! Tests of the limits and of the stop. Those of timeouts use a pipe in memory and a paused clock.

use super::*;
use std::future::pending;
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;

const DEADLINE: Duration = Duration::from_secs(60);
const GET: &[u8] = b"GET / HTTP/1.1\r\n\r\n";

/// A server whose responses wait for a permit.
struct TestServer {
    address: SocketAddr,
    /// Gets a message for each request that has arrived.
    arrivals: mpsc::UnboundedReceiver<()>,
    responses: Arc<Semaphore>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

async fn start(settings: Settings) -> TestServer {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (arrived, arrivals) = mpsc::unbounded_channel();
    let responses = Arc::new(Semaphore::new(0));
    let handler = Handler::new(responses.clone(), move |responses, _| {
        arrived.send(()).unwrap();
        async move {
            responses.acquire().await.unwrap().forget();
            Response::new("hello".to_owned())
        }
    });
    let (stop, stopped) = oneshot::channel();
    let task = tokio::spawn(serve(listener, settings, handler, async move { drop(stopped.await) }));
    TestServer { address, arrivals, responses, stop, task }
}

async fn send_request(address: SocketAddr) -> TcpStream {
    let mut client = TcpStream::connect(address).await.unwrap();
    client.write_all(GET).await.unwrap();
    client
}

/// Returns the client's end of a connection in memory.
fn connect_in_memory(settings: Settings) -> DuplexStream {
    let (client, server) = tokio::io::duplex(64 * 1024);
    let handler = Handler::new((), |(), _| async { Response::new("hello".to_owned()) });
    tokio::spawn(serve_connection(server, settings, handler));
    client
}

async fn read_to_end(client: &mut (impl AsyncRead + Unpin)) -> String {
    let mut text = String::new();
    timeout(DEADLINE, client.read_to_string(&mut text)).await.unwrap().unwrap();
    text
}

#[tokio::test(start_paused = true)]
async fn a_connection_carries_requests_until_it_is_idle_for_the_header_timeout() {
    let started = Instant::now();
    let mut client = connect_in_memory(Settings { header_timeout: Duration::from_secs(7), ..Settings::default() });
    client.write_all(&GET.repeat(2)).await.unwrap();
    assert_eq!(read_to_end(&mut client).await.matches("content-length: 5\r\n").count(), 2);
    assert_eq!(started.elapsed().as_secs(), 7);
}

#[tokio::test(start_paused = true)]
async fn a_connection_for_a_single_request_ends_with_its_response_or_its_timeout() {
    let settings = Settings { single_request_timeout: Some(Duration::from_secs(5)), ..Settings::default() };
    let started = Instant::now();
    let mut client = connect_in_memory(settings.clone());
    client.write_all(GET).await.unwrap();
    assert!(read_to_end(&mut client).await.contains("connection: close\r\n"));
    assert_eq!(started.elapsed().as_secs(), 0);

    assert_eq!(read_to_end(&mut connect_in_memory(settings)).await, "");
    assert_eq!(started.elapsed().as_secs(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_script_gets_its_response_after_it_has_closed_its_side() {
    let mut client = connect_in_memory(Settings { suits_scripts: true, ..Settings::default() });
    client.write_all(GET).await.unwrap();
    client.shutdown().await.unwrap();
    let response = read_to_end(&mut client).await;
    assert!(response.contains("Content-Length: 5\r\n") && response.ends_with("hello"), "{response}");
}

#[tokio::test(start_paused = true)]
async fn http2_is_spoken_only_if_it_is_enabled() {
    const SETTINGS_FRAME: u8 = 4;
    for http2_and_upgrades in [false, true] {
        let mut client = connect_in_memory(Settings { http2_and_upgrades, ..Settings::default() });
        client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
        let mut length_and_type = [0; 4];
        let has_responded = client.read_exact(&mut length_and_type).await.is_ok();
        assert_eq!(has_responded && length_and_type[3] == SETTINGS_FRAME, http2_and_upgrades);
    }
}

#[tokio::test]
async fn a_connection_above_the_limit_waits_for_the_end_of_another() {
    let mut server = start(Settings { max_connections: 1, ..Settings::default() }).await;
    let first = send_request(server.address).await;
    timeout(DEADLINE, server.arrivals.recv()).await.unwrap().unwrap();
    let _second = send_request(server.address).await;
    assert!(timeout(Duration::from_millis(100), server.arrivals.recv()).await.is_err());
    drop(first);
    timeout(DEADLINE, server.arrivals.recv()).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_stop_waits_for_a_running_request() {
    let mut server = start(Settings::default()).await;
    let mut client = send_request(server.address).await;
    timeout(DEADLINE, server.arrivals.recv()).await.unwrap().unwrap();
    server.stop.send(()).unwrap();
    assert!(timeout(Duration::from_millis(100), &mut server.task).await.is_err());
    server.responses.add_permits(1);
    assert!(read_to_end(&mut client).await.ends_with("hello"));
    timeout(DEADLINE, server.task).await.unwrap().unwrap();
}

#[tokio::test]
async fn the_drain_timeout_ends_a_request_that_hangs() {
    let mut server = start(Settings { drain_timeout: Some(Duration::from_millis(10)), ..Settings::default() }).await;
    let mut client = send_request(server.address).await;
    timeout(DEADLINE, server.arrivals.recv()).await.unwrap().unwrap();
    server.stop.send(()).unwrap();
    timeout(DEADLINE, server.task).await.unwrap().unwrap();
    assert_eq!(read_to_end(&mut client).await, "");
}

#[tokio::test]
async fn a_server_without_a_certificate_does_not_fall_back_to_plain_http() {
    #[derive(Debug)]
    struct NoCertificate;

    impl TlsSource for NoCertificate {
        fn server_config(&self) -> io::Result<Arc<ServerConfig>> {
            Err(io::Error::other("no certificate"))
        }
    }

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let settings = Settings { tls: Some(Arc::new(NoCertificate)), header_timeout: DEADLINE * 2, ..Settings::default() };
    let handler = Handler::new((), |(), _| async { Response::new(String::new()) });
    tokio::spawn(serve(listener, settings, handler, pending()));
    assert_eq!(read_to_end(&mut client).await, "");
}
