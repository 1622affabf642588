//! A page behind an Ingress in the browser, with a WebSocket.

use crate::browser::Browser;
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::json;
use std::time::Duration;
use steersman_tests::netns::Hosts;
use steersman_tests::steer::{Options, SteerUp};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::Role;

const PAGE: &str = "<script>const socket = new WebSocket('wss://chat.localhost'); socket.onopen = () => socket.send('an echo');\
    socket.onmessage = event => document.body.textContent = event.data</script><body>";

/// Serves the page, or echoes a message.
async fn serve(stream: TcpStream) -> Option<()> {
    let mut lines = BufReader::new(stream).lines();
    let mut key = None;
    while let Some(line) = lines.next_line().await.ok()?.filter(|line| !line.is_empty()) {
        key = line.strip_prefix("sec-websocket-key: ").map(str::to_owned).or(key);
    }
    let mut stream = lines.into_inner();
    let Some(key) = key else {
        return stream
            .write_all(format!("HTTP/1.0 200 OK\r\ncontent-type: text/html\r\n\r\n{PAGE}").as_bytes())
            .await
            .ok();
    };
    let digest = ring::digest::digest(
        &ring::digest::SHA1_FOR_LEGACY_USE_ONLY,
        (key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11").as_bytes(),
    );
    let accept = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, digest);
    let head = format!(
        "HTTP/1.1 101 X\r\nconnection: upgrade\r\nupgrade: websocket\r\nsec-websocket-accept: {accept}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.ok()?;
    let mut socket = WebSocketStream::from_raw_socket(stream, Role::Server, None).await;
    let message = socket.next().await?.ok()?;
    socket.send(message).await.ok()
}

async fn chat() {
    let listener = TcpListener::bind("127.200.0.1:8080").await.expect("the host is new");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    let up = SteerUp::start_with(Options::with(&["--dashboard=off"]));
    let k = up.kubectl();
    k.ok(&["create", "service", "clusterip", "chat", "--tcp=8080"]);
    let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": "chat", "labels": {"kubernetes.io/service-name": "chat"}},
        "ports": [{"name": "8080", "port": 8080}], "endpoints": [{"addresses": ["127.200.0.1"]}]});
    k.ok_with(&["apply", "-f", "-"], &slice.to_string());
    k.ok(&["create", "ingress", "chat", "--rule=chat.localhost/*=chat:8080"]);
    k.wait_for(Duration::from_secs(60), "ingress/chat", "{.status.loadBalancer.ingress[0].ip}", "127.128.0.1");
    let is_open = || std::net::TcpStream::connect("127.0.0.1:443").is_ok();
    steersman_tests::wait::until(Duration::from_secs(60), "the port", is_open, String::new);
    let browser = Browser::start();
    let mut page = browser.page(800, 600).await;
    page.call("Security.setIgnoreCertificateErrors", json!({"ignore": true})).await;
    page.open("https://chat.localhost").await;
    page.wait_text("an echo").await;
    assert_eq!(page.eval("performance.getEntriesByType('navigation')[0].nextHopProtocol").await, "h2");
}

#[test]
#[ignore = "needs root"]
fn a_page_behind_an_ingress_opens_a_websocket() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    Hosts::new("gateway-browser").on(0, || runtime().block_on(chat()));
}
