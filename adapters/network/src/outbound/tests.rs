//! Tests the client against servers and a proxy on loopback.

use super::*;
use crate::tls::{self, Trust};
use http::StatusCode;
use http_body_util::BodyExt as _;
use hyper_util::client::legacy::connect::HttpConnector;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use std::net::{Ipv4Addr, SocketAddr};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::TlsAcceptor;
use tower_service::Service as _;

/// The header for the account `ada:secret`.
const ACCOUNT: &str = "proxy-authorization: Basic YWRhOnNlY3JldA==";
const OK: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";

async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Returns a socket that holds a port and refuses connections to it.
fn closed_port() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

/// Reads the head of a request. Returns `None` at the end of the connection.
async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> Option<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.ok()?);
    }
    String::from_utf8(head).ok()
}

/// Responds to each request with `prefix` and the head of the request. The body follows in a write of its own.
async fn echo(mut stream: impl AsyncRead + AsyncWrite + Unpin, prefix: String) {
    while let Some(head) = read_head(&mut stream).await {
        let body = format!("{prefix}{head}");
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len());
        for part in [response, body] {
            stream.write_all(part.as_bytes()).await.unwrap();
            stream.flush().await.unwrap();
            tokio::task::yield_now().await;
        }
    }
}

/// Starts a server without TLS, whose responses begin with the number of their connection.
async fn plain_server() -> SocketAddr {
    let (listener, address) = listen().await;
    tokio::spawn(async move {
        for number in 1..100 {
            let (stream, _) = listener.accept().await.unwrap();
            stream.set_nodelay(true).unwrap();
            tokio::spawn(echo(stream, format!("{number} ")));
        }
    });
    address
}

/// Starts a server for one connection, with a certificate for `registry.test`.
async fn tls_server() -> (SocketAddr, CertificateDer<'static>) {
    let issued = rcgen::generate_simple_self_signed(["registry.test".to_owned()]).unwrap();
    let certificate = issued.cert.der().clone();
    let key = PrivatePkcs8KeyDer::from(issued.signing_key.serialize_der());
    let config = rustls::ServerConfig::builder_with_provider(tls::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.clone()], key.into())
        .unwrap();
    let (listener, address) = listen().await;
    tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        if let Ok(stream) = TlsAcceptor::from(Arc::new(config)).accept(stream).await {
            echo(stream, String::new()).await;
        }
    });
    (address, certificate)
}

/// Starts a proxy that opens one tunnel, to `server`, if it is asked for `registry.test` with the account.
async fn connect_proxy(server: SocketAddr) -> SocketAddr {
    let (listener, address) = listen().await;
    tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let head = read_head(&mut client).await.unwrap();
        if !head.starts_with("CONNECT registry.test:443 HTTP/1.1\r\n") || !head.contains(ACCOUNT) {
            return client.write_all(b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        }
        let mut server = TcpStream::connect(server).await.unwrap();
        client.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").await.unwrap();
        let _ended = tokio::io::copy_bidirectional(&mut client, &mut server).await;
    });
    address
}

fn proxies(variable: &str, proxy: SocketAddr) -> Proxies {
    Proxies::from_variables(|name| (name == variable).then(|| format!("http://ada:secret@{proxy}")))
}

fn trusting(certificates: Vec<CertificateDer<'static>>) -> Builder {
    let config = Arc::new(tls::client(Trust::Only(certificates)).with_no_client_auth());
    Client::builder(move || Ok(config.clone()))
}

fn without_tls() -> Builder {
    Client::builder(|| Err(Error::Configuration("this client has no certificates".into())))
}

fn get(url: &str) -> Request<Bytes> {
    Request::get(url).body(Bytes::new()).unwrap()
}

async fn text(response: Result<Response<Incoming>, Error>) -> String {
    let body = response.unwrap().into_body().collect().await.unwrap();
    String::from_utf8(body.to_bytes().to_vec()).unwrap()
}

#[tokio::test]
async fn a_connection_is_used_again_unless_a_new_one_is_wanted() {
    let url = format!("http://{}/a?b", plain_server().await);
    let client = without_tls().build();
    // A spawned task competes with the task that returns a connection to the pool.
    let requests = tokio::spawn(async move {
        let mut connections = String::new();
        for is_new in [false, false, false, true, true, false] {
            let response =
                if is_new { client.send_on_new_connection(get(&url)).await } else { client.send(get(&url)).await };
            let echoed = text(response).await;
            assert!(echoed[1..].starts_with(" GET /a?b HTTP/1.1\r\nhost: 127.0.0.1:"), "{echoed}");
            connections.push_str(&echoed[..1]);
        }
        connections
    });
    assert_eq!(requests.await.unwrap(), "111231");
}

#[tokio::test]
async fn https_goes_through_a_tunnel_and_only_the_proxy_gets_its_account() {
    let (server, certificate) = tls_server().await;
    let client = trusting(vec![certificate]).proxies(proxies("HTTPS_PROXY", connect_proxy(server).await)).build();
    for _ in 0..2 {
        let echoed = text(client.send(get("https://registry.test/v2/")).await).await;
        assert_eq!(echoed, "GET /v2/ HTTP/1.1\r\nhost: registry.test\r\n\r\n");
    }
}

#[tokio::test]
async fn the_server_behind_a_tunnel_is_verified() {
    let (server, _) = tls_server().await;
    let client = trusting(Vec::new()).proxies(proxies("HTTPS_PROXY", connect_proxy(server).await)).build();
    let error = client.send(get("https://registry.test/")).await.unwrap_err();
    assert!(matches!(error.tls_cause(), Some(rustls::Error::InvalidCertificate(_))), "{error}");
    assert!(error.to_string().starts_with("tls: invalid peer certificate") && !error.may_be_sent(), "{error}");
}

#[tokio::test]
async fn a_proxy_gets_the_whole_url_of_a_plain_request() {
    let client = without_tls().proxies(proxies("http_proxy", plain_server().await)).build();
    let echoed = text(client.send(get("http://registry.test:80/v2/")).await).await;
    assert!(echoed.starts_with("1 GET http://registry.test:80/v2/ HTTP/1.1\r\nhost: registry.test:80\r\n"), "{echoed}");
    assert!(echoed.contains(ACCOUNT), "{echoed}");
}

#[tokio::test]
async fn errors_of_a_proxy_name_the_proxy() {
    let (_socket, closed) = closed_port();
    let client = trusting(Vec::new()).proxies(proxies("HTTPS_PROXY", connect_proxy(closed).await)).build();
    let error = client.send(get("https://forbidden.test/")).await.unwrap_err();
    assert_eq!(error.to_string(), "the proxy responded with 403 Forbidden");

    let client = trusting(Vec::new()).proxies(proxies("HTTPS_PROXY", closed)).build();
    let error = client.send(get("https://registry.test/")).await.unwrap_err();
    assert!(error.to_string().starts_with("cannot connect to the proxy: Connection refused"), "{error}");
}

#[tokio::test]
async fn a_server_on_loopback_is_reached_without_the_proxy_and_by_another_name() {
    let (_socket, closed) = closed_port();
    let (server, certificate) = tls_server().await;
    let client = trusting(vec![certificate]).proxies(proxies("ALL_PROXY", closed)).server_name("registry.test".into());
    let response = client.build().send(get(&format!("https://{server}/"))).await;
    assert_eq!(response.unwrap().status(), StatusCode::OK);
}

#[tokio::test]
async fn an_error_tells_whether_the_request_may_have_arrived() {
    let client = without_tls().build();
    let (_socket, closed) = closed_port();
    let error = client.send(get(&format!("http://{closed}/"))).await.unwrap_err();
    assert!(error.to_string().starts_with(&format!("dial tcp {closed}: connection refused")), "{error}");
    assert!(!error.may_be_sent());

    let (listener, address) = listen().await;
    tokio::spawn(async move { read_head(&mut listener.accept().await.unwrap().0).await });
    let error = client.send(get(&format!("http://{address}/"))).await.unwrap_err();
    assert_eq!(error.to_string(), "connection closed before message completed");
    assert!(error.may_be_sent());
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_ends_the_handshake_at_the_timeout() {
    let (_listener, address) = listen().await;
    let client = trusting(Vec::new()).connect_timeout(Duration::from_secs(10)).build();
    let error = client.send(get(&format!("https://{address}/"))).await.unwrap_err();
    assert_eq!(error.to_string(), "no connection within 10 s");
}

/// Opens connections on which the response has already arrived.
struct Eager(TcpListener);

#[async_trait::async_trait]
impl Dial for Eager {
    async fn dial(&self) -> std::io::Result<Box<dyn Stream>> {
        let client = TcpStream::connect(self.0.local_addr()?).await?;
        let (mut server, _) = self.0.accept().await?;
        server.write_all(OK).await?;
        tokio::spawn(async move { read_head(&mut server).await });
        client.readable().await?;
        Ok(Box::new(client))
    }
}

#[tokio::test]
async fn a_response_may_precede_the_request_on_a_new_connection() {
    let (listener, address) = listen().await;
    let client = without_tls().dial(Eager(listener)).build();
    let response = client.send_on_new_connection(get(&format!("http://{address}/"))).await;
    assert_eq!(response.unwrap().status(), StatusCode::OK);
}

#[tokio::test]
async fn a_client_that_avoids_the_host_reaches_only_the_exempt_servers_there() {
    let open = plain_server().await;
    let closed = plain_server().await;
    let client = without_tls().avoid_host(move |url| port(url) == open.port()).build();
    for host in ["127.0.0.1", "localhost", "127.1", "0.0.0.0", "[::ffff:127.0.0.1]"] {
        let error = client.send(get(&format!("http://{host}:{}/", closed.port()))).await.unwrap_err();
        assert!(matches!(error, Error::HostAddress { .. }), "{host}: {error}");
    }
    assert_eq!(client.send(get(&format!("http://{open}/"))).await.unwrap().status(), StatusCode::OK);
}

#[tokio::test]
async fn the_other_family_comes_second() {
    // A listener with a full queue drops the packets of further clients, like a broken route.
    let (socket, silent) = closed_port();
    let _full = socket.listen(0).unwrap();
    let mut queued = Vec::new();
    while let Ok(stream) = tokio::time::timeout(Duration::from_millis(100), TcpStream::connect(silent)).await {
        queued.push(stream.unwrap());
    }
    let (_listener, working) = listen().await;
    let mut addresses = vec![SocketAddr::from((Ipv4Addr::LOCALHOST.to_ipv6_mapped(), silent.port())); 4];
    addresses.push(working);

    let mut tcp = connector::configure(HttpConnector::new_with_resolver(connector::Resolved(addresses)), None);
    let connecting = tcp.call("https://registry.test".parse().unwrap());
    let stream = tokio::time::timeout(Duration::from_secs(60), connecting).await.unwrap().unwrap();
    assert_eq!(stream.inner().peer_addr().unwrap(), working);
}
