//! HTTP/1.1 clients over real connections: WebSockets and rejected bodies.

use crate::fixture::config;
use crate::remote::TestServer;
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Kind;
use steersman_http::auth::pki::roots;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

pub(crate) async fn connect(served: &TestServer) -> TlsStream<TcpStream> {
    let config = rustls::ClientConfig::builder_with_provider(steersman_network::tls::provider())
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots(served.authority.certificate()).expect("roots"))
        .with_no_client_auth();
    let address = served.server.trim_start_matches("https://");
    let socket = TcpStream::connect(address).await.expect("connects");
    let name = rustls_pki_types::ServerName::try_from("127.0.0.1").expect("a name");
    tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, socket).await.expect("TLS")
}

/// Reads the response headers when no body follows yet.
pub(crate) async fn head(stream: &mut TlsStream<TcpStream>) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.expect("more header bytes"));
    }
    String::from_utf8(head).expect("text")
}

async fn event<S>(socket: &mut WebSocketStream<S>) -> Value
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
{
    let message = tokio::time::timeout(Duration::from_secs(10), socket.next()).await.expect("in time");
    match message.expect("the watch is open").expect("a message") {
        Message::Text(text) => serde_json::from_str(&text).expect("one event a message"),
        other => panic!("{other:?}"),
    }
}

/// Opens a WebSocket whose bytes are encoded as base64 text.
pub(crate) async fn websocket(served: &TestServer, path: &str) -> WebSocketStream<TlsStream<TcpStream>> {
    let mut stream = connect(served).await;
    let token = "base64url.bearer.authorization.k8s.io.YWRtaW4tdG9rZW4";
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\n\
         Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\
         Sec-WebSocket-Protocol: {token}, base64.binary.k8s.io\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.expect("sent");
    let head = head(&mut stream).await.to_lowercase();
    assert!(head.starts_with("http/1.1 101 "), "{head}");
    assert!(head.contains("sec-websocket-accept: s3pplmbitxaq9kygzzhzrbk+xoo=\r\n"), "{head}");
    assert!(head.contains("sec-websocket-protocol: base64.binary.k8s.io\r\n"), "{head}");
    WebSocketStream::from_raw_socket(stream, Role::Client, None).await
}

#[tokio::test]
async fn a_watch_can_be_a_websocket() {
    let served = TestServer::new().await;
    served.env.create(Kind::ConfigMap, config("a")).await;
    served.env.create(Kind::ConfigMap, config("b")).await;
    let mut socket = websocket(&served, "/api/v1/namespaces/default/configmaps?watch=true").await;
    for name in ["a", "b"] {
        let event = event(&mut socket).await;
        assert_eq!((&event["type"], &event["object"]["metadata"]["name"]), (&json!("ADDED"), &json!(name)));
    }
    socket.send(Message::Ping("alive?".into())).await.expect("sent");
    assert_eq!(socket.next().await.expect("still open").expect("a message"), Message::Pong("alive?".into()));
    served.env.create(Kind::ConfigMap, config("c")).await;
    assert_eq!(event(&mut socket).await["object"]["metadata"]["name"], "c");
    served.env.service.stop();
    assert!(matches!(socket.next().await, Some(Ok(Message::Close(_)))), "the server says goodbye");
}

#[tokio::test]
async fn an_oversized_body_gets_an_error_response() {
    let served = TestServer::new().await;
    let mut stream = connect(&served).await;
    let body = vec![b'x'; 8 << 20];
    let request = format!(
        "POST /api/v1/namespaces/default/configmaps HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer admin-token\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(request.as_bytes()).await.expect("sent");
    stream.write_all(&body).await.expect("everything is taken");
    assert!(head(&mut stream).await.starts_with("HTTP/1.1 413 "));
}
