//! Streams into the pod of a remote node, as WebSocket clients other than kubectl open them, and the
//! proxy. A fake agent stands in for the runtime.

use crate::connections::{connect, head};
use crate::fixture::{key, pod};
use crate::remote::TestServer;
use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, Part};
use steersman_domain::ports::{
    LogQuery, LogStream, PodStream, RuntimeError, StreamInput, StreamOutput, StreamReceiver, StreamRequest,
    StreamSender, StreamTarget,
};
use steersman_domain::{Key, Kind, Pod};
use steersman_driver::api::logs::LogSource;
use steersman_driver::api::node_request::NodeRequest;
use steersman_http::{Body, RemoteClient, User, WithoutStreams};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;

const POD: &str = "/api/v1/namespaces/default/pods/p";
const TIMEOUT: Duration = Duration::from_secs(30);
/// Port at which the fake pod responds to an HTTP request with that request.
const HTTP_PORT: u16 = 8080;
/// Port at which the fake pod writes without end.
const FLOOD_PORT: u16 = 19;
const FLOOD_CHUNK: &[u8] = &[0; 64 * 1024];

/// Returns input as output. Ends with the input, and exit code 3.
#[derive(Default)]
struct FakeAgent {
    flooded_chunks: Arc<AtomicUsize>,
}

struct Input(mpsc::Sender<StreamInput>);

struct Output {
    input: mpsc::Receiver<StreamInput>,
    target: StreamTarget,
    flooded_chunks: Arc<AtomicUsize>,
}

#[async_trait::async_trait]
impl LogSource for FakeAgent {
    async fn logs(&self, _: &str, pod: &Key, _: LogQuery) -> Result<Box<dyn LogStream>, ApiError> {
        Err(ApiError::NotFound(pod.clone()))
    }

    async fn open_stream(&self, _: &str, request: &NodeRequest) -> Result<PodStream, ApiError> {
        let NodeRequest::Pod { stream: request, .. } = request else {
            return Err(ApiError::NotSupported("this agent has only pods".into()));
        };
        if request.target == StreamTarget::Port(1) {
            return Err(ApiError::BadRequest("connection refused".into()));
        }
        let (sender, input) = mpsc::channel(1);
        let output = Output { input, target: request.target.clone(), flooded_chunks: self.flooded_chunks.clone() };
        Ok(PodStream { input: Box::new(Input(sender)), output: Box::new(output) })
    }
}

#[async_trait::async_trait]
impl StreamSender for Input {
    async fn send(&mut self, input: StreamInput) {
        _ = self.0.send(input).await;
    }
}

#[async_trait::async_trait]
impl StreamReceiver for Output {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        if self.target == StreamTarget::Port(FLOOD_PORT) {
            self.flooded_chunks.fetch_add(1, Ordering::SeqCst);
            return Ok(StreamOutput::Data(FLOOD_CHUNK.into()));
        }
        Ok(match self.input.recv().await {
            Some(StreamInput::Data(bytes)) if self.target == StreamTarget::Port(HTTP_PORT) => {
                let head = format!("HTTP/1.1 302 Found\r\nlocation: /next\r\ncontent-length: {}\r\n\r\n", bytes.len());
                StreamOutput::Data([head.as_bytes(), &bytes].concat().into())
            }
            Some(StreamInput::Data(bytes)) => StreamOutput::Data(bytes),
            Some(StreamInput::Resize(size)) => StreamOutput::Stderr(format!("{}x{}", size.width, size.height).into()),
            Some(StreamInput::End) | None => StreamOutput::End(3),
        })
    }
}

/// Starts a server with the pod `p` on the node `n1`, which has no agent yet.
async fn with_pod() -> TestServer {
    let served = TestServer::new().await;
    served.env.node("n1", 1000).await;
    let mut value = pod("p", 1);
    value["spec"]["nodeName"] = json!("n1");
    served.env.create(Kind::Pod, value).await;
    let give_address = |pod: &mut Pod| pod.status.pod_ip = "127.0.0.9".into();
    served.env.update::<Pod>(&key(Kind::Pod, "p"), Part::Status, give_address).await.expect("updates");
    served
}

async fn open_port(served: &TestServer, port: u16) -> Result<PodStream, ApiError> {
    let stream = StreamRequest { pod: "any".into(), target: StreamTarget::Port(port) };
    served.env.api.open_stream("n1", &NodeRequest::Pod { key: key(Kind::Pod, "p"), stream }).await
}

async fn connect_agent(served: &TestServer, agent: FakeAgent) -> RemoteClient {
    let client = served.client("system:node:n1", "system:nodes");
    let serving = client.clone();
    tokio::spawn(async move { serving.serve_logs("n1", Arc::new(agent)).await });
    let connected = async {
        while open_port(served, 7).await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, connected).await.expect("the agent connects");
    client
}

struct Socket(WebSocketStream<TlsStream<TcpStream>>);

impl Socket {
    /// Opens a WebSocket, and checks that the server selects the last of the offered protocols.
    async fn open(served: &TestServer, subresource: &str, offered: &[&str]) -> Self {
        let mut stream = connect(served).await;
        let request = format!(
            "GET {POD}/{subresource} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer admin-token\r\nConnection: Upgrade\r\n\
             Upgrade: websocket\r\nSec-WebSocket-Key: AAAA\r\nSec-WebSocket-Protocol: {}\r\n\r\n",
            offered.join(", ")
        );
        stream.write_all(request.as_bytes()).await.expect("sent");
        let head = head(&mut stream).await;
        let selected = offered.last().expect("a protocol");
        assert!(head.starts_with("HTTP/1.1 101 ") && head.contains(&format!("protocol: {selected}\r\n")), "{head}");
        Socket(WebSocketStream::from_raw_socket(stream, Role::Client, None).await)
    }

    async fn send(&mut self, message: &'static [u8]) {
        self.0.send(Message::binary(message)).await.expect("sent");
    }

    async fn message(&mut self) -> Message {
        loop {
            match tokio::time::timeout(TIMEOUT, self.0.next()).await.expect("in time").expect("open").expect("valid") {
                Message::Pong(_) => {}
                message => return message,
            }
        }
    }

    async fn next(&mut self) -> Bytes {
        self.message().await.into_data()
    }

    /// Returns the `Status` that ends a command.
    async fn status(mut self) -> Value {
        let status = serde_json::from_slice(self.next().await.strip_prefix(&[3]).expect("its channel")).expect("JSON");
        assert!(matches!(self.message().await, Message::Close(Some(frame)) if frame.code == CloseCode::Normal));
        status
    }
}

#[tokio::test]
async fn exec_speaks_the_channel_protocols() {
    let served = with_pod().await;
    connect_agent(&served, FakeAgent::default()).await;
    let exec = "exec?command=cat&stdin=True&stdout=True&stderr=True";
    let mut v5 = Socket::open(&served, exec, &["v9.channel.k8s.io", "v5.channel.k8s.io"]).await;
    assert_eq!(v5.next().await, &b"\x01"[..], "an empty message shows that it is ready");
    for message in [&b""[..], b"\x09unknown", b"\x04no size}", b"\x04{\"Width\":80,", b"\x04\"Height\":24}\n"] {
        v5.send(message).await;
    }
    assert_eq!(v5.next().await, &b"\x0280x24"[..]);
    v5.send(b"\xff\x00").await;
    let status = v5.status().await;
    assert_eq!(status["reason"], "NonZeroExitCode");
    assert_eq!(status["details"]["causes"], json!([{"reason": "ExitCode", "message": "3"}]));

    let mut v4 = Socket::open(&served, exec, &["v4.channel.k8s.io"]).await;
    v4.send(b"\xff\x00").await;
    v4.send(b"\x00still open").await;
    assert_eq!([v4.next().await, v4.next().await], [&b"\x01"[..], b"\x01still open"]);

    let mut text = Socket::open(&served, exec, &["v4.base64.channel.k8s.io"]).await;
    text.send(b"0aGk=").await;
    assert_eq!([text.message().await, text.message().await], [Message::text("1"), Message::text("1aGk=")]);

    served.env.service.stop();
    assert_eq!(v4.status().await["status"], "Failure", "an interrupted command must not look successful");
}

#[tokio::test]
async fn port_forward_has_two_channels_for_each_port() {
    let served = with_pod().await;
    connect_agent(&served, FakeAgent::default()).await;
    let mut socket =
        Socket::open(&served, "portforward?ports=1,258", &["v5.channel.k8s.io", "v4.channel.k8s.io"]).await;
    for first in [[0, 1, 0], [1, 1, 0], [2, 2, 1], [3, 2, 1]] {
        assert_eq!(socket.next().await, &first[..]);
    }
    assert_eq!(socket.next().await, &b"\x01error forwarding port 1 to pod p: connection refused"[..]);
    socket.send(b"\x02ping").await;
    assert_eq!(socket.next().await, &b"\x02ping"[..]);
}

#[tokio::test]
async fn a_stream_that_is_not_read_holds_up_only_itself() {
    let served = with_pod().await;
    let agent = FakeAgent::default();
    let chunks = agent.flooded_chunks.clone();
    let client = connect_agent(&served, agent).await;
    let mut flood = open_port(&served, FLOOD_PORT).await.expect("opens");
    for _ in 0..20 {
        let mut echo = open_port(&served, 7).await.expect("opens");
        echo.input.send(StreamInput::Data("x".into())).await;
        assert_eq!(echo.output.next().await, Ok(StreamOutput::Data("x".into())));
    }
    client.get(&key(Kind::Pod, "p")).await.expect("the agent's connection works");
    assert!(chunks.load(Ordering::SeqCst) * FLOOD_CHUNK.len() <= 2 << 20, "{chunks:?} chunks are buffered");
    for _ in 0..100 {
        assert!(matches!(flood.output.next().await, Ok(StreamOutput::Data(_))), "it goes on as it is read");
    }
}

#[tokio::test]
async fn a_missing_agent_is_reported_and_an_old_one_is_refused() {
    let served = with_pod().await;
    let message = || async {
        let mut socket = Socket::open(&served, "exec?command=true&stdout=1", &["v4.channel.k8s.io"]).await;
        socket.next().await;
        socket.status().await["message"].to_string()
    };
    assert!(message().await.contains("the agent of node n1 is not connected"));
    let listen = http::Request::get("/apis/steersman.io/v1/nodes/n1/logs").header("authorization", "Bearer node-token");
    let response = served.env.service.call(listen.body(Body::empty()).expect("a request")).await;
    assert_eq!(response.status(), 400);
    assert!(message().await.contains("the agent of node n1 is not connected"));
}

#[tokio::test]
async fn invalid_requests_are_rejected_before_the_upgrade() {
    let served = with_pod().await;
    served.env.pod("pending", 1).await;
    for (path, code, message) in [
        ("p/exec?command=true&stdout=1", 400, "Upgrade request required"),
        ("p/exec?stdout=1", 400, "at least one command"),
        ("p/attach", 400, "at least 1 of stdin, stdout, stderr"),
        ("p/exec?container=z", 400, "container z is not valid for pod p"),
        ("pending/exec", 400, "pod pending does not have a host assigned"),
        ("missing/attach", 404, "not found"),
        ("p/portforward?ports=65536", 400, "invalid port"),
        ("ftp:p:21/proxy/", 400, "invalid pod request"),
        ("pending/proxy/", 400, "address not allowed"),
    ] {
        let response = served.env.request("GET", &format!("/api/v1/namespaces/default/pods/{path}"), Value::Null).await;
        assert!(response.code == code && response.json()["message"].to_string().contains(message), "{response:?}");
    }
}

#[tokio::test]
async fn viewers_nodes_and_forwarding_sites_reach_into_no_pod() {
    let served = with_pod().await;
    let service = "/api/v1/namespaces/default/services/s/proxy/x".to_owned();
    let paths = ["exec", "attach", "portforward", "proxy", "proxy/x", "pr%6Fxy/x"].map(|sub| format!("{POD}/{sub}"));
    for path in paths.iter().chain([&service]) {
        for request in [
            http::Request::get(path).extension(User::viewer("ann")),
            http::Request::get(path).extension(User::new("system:node:n1", &["system:nodes"])),
            http::Request::get(path).extension(User::master("admin")).extension(WithoutStreams),
        ] {
            let response = served.env.service.call(request.body(Body::empty()).expect("a request")).await;
            assert_eq!(response.status(), 403, "{path}");
        }
    }
}

#[tokio::test]
async fn admission_sees_the_command_and_the_path() {
    let served = with_pod().await;
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CONNECT"], "resources": ["pods/exec", "pods/proxy"]});
    let expression = "request.subResource == 'exec' ? object.command[0] != 'sh' : object.path != '/admin'";
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": expression}]});
    let binding = json!({"policyName": "p", "validationActions": ["Deny"]});
    for (plural, spec) in [("validatingadmissionpolicies", policy), ("validatingadmissionpolicybindings", binding)] {
        let path = format!("/apis/admissionregistration.k8s.io/v1/{plural}");
        let created = served.env.request("POST", &path, json!({"metadata": {"name": "p"}, "spec": spec})).await;
        assert_eq!(created.code, 201, "{created:?}");
    }
    for (path, is_denied) in
        [("exec?command=sh", true), ("exec?command=ls", false), ("proxy/%61dmin", true), ("proxy/other", false)]
    {
        let response = served.env.request("GET", &format!("{POD}/{path}"), Value::Null).await;
        assert_eq!(response.json()["message"].to_string().contains("denied request"), is_denied, "{response:?}");
    }
}

#[tokio::test]
async fn the_proxy_keeps_credentials_from_the_pod() {
    let served = with_pod().await;
    connect_agent(&served, FakeAgent::default()).await;
    let proxy = format!("{POD}:{HTTP_PORT}/proxy");
    let request = http::Request::get(format!("{proxy}/a%2Fb?c=d"))
        .header("authorization", "Bearer admin-token")
        .header("impersonate-user", "secret")
        .header("impersonate-group", "system:masters")
        .header("sec-websocket-protocol", "chat, base64url.bearer.authorization.k8s.io.secret")
        .header("cookie", "steersman-8443=secret; theme=dark")
        .header("accept", "text/html");
    let response = served.env.service.call(request.body(Body::empty()).expect("a request")).await;
    assert_eq!(response.headers()["location"], format!("{proxy}/next"));
    let seen = String::from_utf8(response.into_body().collect_all().await.expect("complete").into()).expect("text");
    for part in ["GET /a%2Fb?c=d HTTP/1.1\r\n", "cookie: theme=dark\r\n", "protocol: chat\r\n", "accept: text/html\r\n"]
    {
        assert!(seen.contains(part), "{seen}");
    }
    assert!(!["secret", "token", "masters"].iter().any(|private| seen.contains(private)), "{seen}");
}

#[tokio::test]
async fn the_proxy_ignores_endpoints_that_are_not_pods() {
    let served = with_pod().await;
    connect_agent(&served, FakeAgent::default()).await;
    served
        .env
        .create(
            Kind::Service,
            json!({"metadata": {"name": "s", "namespace": "default"}, "spec": {"ports": [{"port": 80}]}}),
        )
        .await;
    let target = json!({"kind": "Pod", "name": "p"});
    let endpoints = |addresses: Value| json!({"metadata": {"name": "s"}, "subsets": [{"addresses": addresses, "ports": [{"port": HTTP_PORT}]}]});
    let path = "/api/v1/namespaces/default/endpoints/s";
    for (addresses, code) in [
        (json!([{"ip": "127.0.0.9"}, {"ip": "127.0.0.10", "targetRef": target}]), 503),
        (json!([{"ip": "127.0.0.9", "targetRef": target}]), 302),
    ] {
        let written = served.env.request("PUT", path, endpoints(addresses)).await;
        assert!(written.code.is_success(), "{written:?}");
        let response = served.env.request("GET", "/api/v1/namespaces/default/services/s/proxy/", Value::Null).await;
        assert_eq!(response.code, code, "{response:?}");
    }
}
