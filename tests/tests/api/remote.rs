//! The API over TLS: certificates, joining, the remote client, and logs of remote nodes.

use crate::connections::websocket;
use crate::fixture::{TestEnv, config, key, object, pod};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures_util::StreamExt as _;
use http::Response;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, DeleteOptions, Part, Selection, Write, WriteOptions};
use steersman_domain::ports::{Change, LogQuery, LogStream, RuntimeError, Scope, Store as _, StoreError};
use steersman_domain::selector::FieldSelector;
use steersman_domain::{ConfigMap, Key, Kind, Object, Pod, Revision, Uid};
use steersman_driver::api::logs::{LogRequest, LogSource};
use steersman_http::auth::pki::{Authority, Peer};
use steersman_http::serve::{Handler, SniRouter, serve};
use steersman_http::{
    Body, ClientError, JoinToken, Joins, RemoteClient, RemoteConfig, create_join_token, join_cluster,
};
use steersman_tests::steer::free_port;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio_tungstenite::tungstenite::Message;

pub(crate) struct TestServer {
    pub(crate) env: TestEnv,
    pub(crate) authority: Arc<Authority>,
    pub(crate) server: String,
    stop: Option<oneshot::Sender<()>>,
    serving: JoinHandle<()>,
    _directory: tempfile::TempDir,
}

impl TestServer {
    pub(crate) async fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let authority = Arc::new(Authority::open(directory.path()).expect("an authority"));
        let env = TestEnv::with(Some(authority.clone())).await;
        let listener = TcpListener::bind(("127.0.0.1", free_port())).await.expect("a port");
        let server = format!("https://{}", listener.local_addr().expect("an address"));
        let (stop, serving) = listen(listener, &authority, &env);
        TestServer { env, authority, server, stop: Some(stop), serving, _directory: directory }
    }

    /// Closes the listener and all connections, and listens again on the same address.
    pub(crate) async fn restart(&mut self) {
        if let Some(stop) = self.stop.take() {
            _ = stop.send(());
        }
        tokio::time::timeout(Duration::from_secs(10), &mut self.serving).await.expect("stops").expect("no panic");
        let address = self.server.trim_start_matches("https://");
        let listener = TcpListener::bind(address).await.expect("the same port");
        let (stop, serving) = listen(listener, &self.authority, &self.env);
        (self.stop, self.serving) = (Some(stop), serving);
    }

    pub(crate) fn client(&self, user: &str, group: &str) -> RemoteClient {
        self.connect(&self.server, user, group)
    }

    /// Creates a client for these servers, separated by commas.
    pub(crate) fn connect(&self, servers: &str, user: &str, group: &str) -> RemoteClient {
        let identity = Some(self.authority.client(user, group).expect("a certificate"));
        let authority = self.authority.certificate().to_owned();
        let config = RemoteConfig { server: servers.to_owned(), authority, identity, token: None };
        RemoteClient::new(&config).expect("a client")
    }

    /// Joins a node with a token and returns its client.
    pub(crate) async fn node(&self, name: &str) -> RemoteClient {
        let hour = Duration::from_secs(3600);
        let token = create_join_token(&self.env.api, &self.authority, (Joins::Node, hour)).await.expect("a token");
        let token = JoinToken::parse(&token.reveal()).expect("reads back");
        RemoteClient::for_agent(&join_cluster(&self.server, &token, name).await.expect("joins")).expect("a client")
    }

    pub(crate) async fn stop(mut self) {
        self.env.service.stop();
        if let Some(stop) = self.stop.take() {
            _ = stop.send(());
        }
        tokio::time::timeout(Duration::from_secs(10), self.serving).await.expect("stops").expect("without a panic");
    }
}

fn listen(listener: TcpListener, authority: &Authority, env: &TestEnv) -> (oneshot::Sender<()>, JoinHandle<()>) {
    let address = "127.0.0.1".parse().expect("an address");
    let tls = Arc::new(authority.server_config(&["localhost"], &[address]).expect("TLS"));
    let (stop, stopped) = oneshot::channel();
    let service = env.service.clone();
    let serving = tokio::spawn(async move {
        let stopped = async { _ = stopped.await };
        let router = Arc::new(SniRouter::default());
        router.open(tls, service);
        serve(listener, router, stopped).await;
    });
    (stop, serving)
}

#[tokio::test]
async fn agents_get_no_renewals_of_nodes_and_other_clients_do() {
    let served = TestServer::new().await;
    let admin = served.client("admin", "system:masters");
    let agent = served.node("watcher").await;
    let node = |minute: u8, status: &str| {
        let time = format!("2026-01-01T00:0{minute}:00Z");
        let ready = json!({"type": "Ready", "status": status, "lastHeartbeatTime": time});
        object(Kind::Node, json!({"metadata": {"name": "other"}, "status": {"conditions": [ready]}}))
    };
    let options = WriteOptions::default();
    let created = admin.create(node(0, "True"), &options).await.expect("creates");
    let renewed = admin.update(node(1, "True"), Part::Status, &options).await.expect("updates");
    let failed = admin.update(node(2, "False"), Part::Status, &options).await.expect("updates");

    let nodes = Selection { scope: Scope::kind(Kind::Node), ..Selection::default() };
    for (client, first) in [(admin, renewed), (agent, failed)] {
        let mut watch = client.watch(&nodes, created.revision).await.expect("watches");
        assert_eq!(watch.next().await.expect("a change")[0].revision(), first.revision);
    }
    served.stop().await;
}

#[tokio::test]
async fn the_remote_client_implements_the_client_port() {
    let served = TestServer::new().await;
    let client = served.client("admin", "system:masters");
    let options = WriteOptions::default();
    let created = client.create(object(Kind::ConfigMap, config("a")), &options).await.expect("creates");
    assert_eq!(created.revision, served.env.api.get(&created.key).await.expect("there").revision);
    assert!(matches!(
        client.create(object(Kind::ConfigMap, config("a")), &options).await,
        Err(ApiError::AlreadyExists(_))
    ));
    let mut changed = (**created.typed::<ConfigMap>().expect("a map")).clone();
    changed.data.insert("x", "y".into());
    let changed = Object::ConfigMap(Arc::new(changed));
    let update = |o: &Object| Write::Update(o.clone(), Part::Main);
    let results = client.write(vec![update(&changed), update(&changed)], &options).await;
    assert!(results[0].is_ok());
    let again = results[1].as_ref().expect_err("the revision has moved on");
    assert!(matches!(again, ApiError::Conflict { .. }), "{again}");
    let fields = FieldSelector::parse("metadata.name=a").expect("parses");
    let selection = Selection { scope: Scope::namespaced(Kind::ConfigMap, "default"), fields, ..Selection::default() };
    assert_eq!(client.list(&selection).await.expect("lists").items.len(), 1);
    let deleted = client.delete(&created.key, &DeleteOptions::default()).await.expect("deletes");
    assert_eq!(deleted.object.meta().uid, created.object.meta().uid);
    assert_eq!(client.get(&created.key).await.expect_err("gone"), ApiError::NotFound(created.key.clone()));
    served.stop().await;
}

/// A partitioned server: it accepts all requests, but can only keep watches waiting.
#[derive(Clone)]
struct UnavailableServer;

impl Handler for UnavailableServer {
    type Body = Body;

    async fn handle(&self, _: Option<Arc<Peer>>, request: http::Request<hyper::body::Incoming>) -> Response<Body> {
        if request.uri().query().is_some_and(|query| query.contains("watch=1")) {
            return Response::new(Body::stream(futures_util::stream::pending()));
        }
        let mut response = Response::new(Body::whole(r#"{"message":"no majority of the servers has answered"}"#));
        *response.status_mut() = http::StatusCode::SERVICE_UNAVAILABLE;
        response
    }
}

#[tokio::test]
async fn the_client_fails_over_from_an_unavailable_server() {
    let served = TestServer::new().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let cut_off = format!("https://{}", listener.local_addr().expect("an address"));
    let tls = served.authority.server_config(&["localhost"], &["127.0.0.1".parse().expect("an address")]);
    let router = Arc::new(SniRouter::default());
    router.open(Arc::new(tls.expect("TLS")), UnavailableServer);
    let serving = tokio::spawn(serve(listener, router, std::future::pending()));

    let client = served.connect(&format!("{cut_off},{}", served.server), "admin", "system:masters");
    let selection = Selection { scope: Scope::kind(Kind::ConfigMap), ..Selection::default() };
    let mut watch = client.watch(&selection, Revision(0)).await.expect("it is taken");
    let made = async {
        while let Err(error) = client.create(object(Kind::ConfigMap, config("a")), &WriteOptions::default()).await {
            assert!(matches!(error, ApiError::Unavailable(_)), "{error}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), made).await.expect("the other one serves");
    let ended = tokio::time::timeout(Duration::from_secs(10), watch.next()).await.expect("it does not wait for ever");
    assert!(matches!(ended, Err(StoreError::Unavailable(_))), "{ended:?}");
    serving.abort();
    served.stop().await;
}

#[tokio::test]
async fn a_remote_watch_delivers_changes_and_its_end() {
    let served = TestServer::new().await;
    let client = served.client("admin", "system:masters");
    let selection = Selection { scope: Scope::kind(Kind::ConfigMap), ..Selection::default() };
    let start = client.list(&selection).await.expect("lists").revision;
    let mut watch = client.watch(&selection, start).await.expect("watches");
    let a = served.env.create(Kind::ConfigMap, config("a")).await.key.clone();
    served.env.update::<ConfigMap>(&a, Part::Main, |c| _ = c.data.insert("x", "y".into())).await.expect("updates");
    served.env.delete(&a).await.expect("goes");
    let mut seen = Vec::new();
    while seen.len() < 3 {
        let next = tokio::time::timeout(Duration::from_secs(10), watch.next()).await.expect("in time");
        seen.extend(next.expect("still open"));
    }
    assert!(matches!(&seen[0], Change::Put { before: None, .. }));
    assert!(matches!(&seen[1], Change::Put { before: Some(before), after } if before.revision < after.revision));
    assert!(matches!(&seen[2], Change::Delete { last, .. } if last.revision == watch.progress()));
    served.env.service.stop();
    let end = tokio::time::timeout(Duration::from_secs(10), watch.next()).await.expect("in time");
    assert!(matches!(end, Err(StoreError::Unavailable(_))));
    served.env.store.compact(watch.progress()).await.expect("compacts");
    let gone = client.watch(&selection, Revision(1)).await.err().expect("too old");
    assert!(matches!(gone, ApiError::Expired(_)), "{gone}");
    served.stop().await;
}

#[tokio::test]
async fn a_node_joins_once_and_accesses_only_its_objects() {
    let served = TestServer::new().await;
    let env = &served.env;
    let hour = Duration::from_secs(3600);
    let token = create_join_token(&env.api, &served.authority, (Joins::Node, hour)).await.expect("a token");
    let token = JoinToken::parse(&token.reveal()).expect("reads back");
    let stored = env.api.get(&Key::new(Kind::Secret, "kube-system", &format!("bootstrap-token-{}", token.id))).await;
    let stored = stored.expect("kept").json();
    assert!(!String::from_utf8_lossy(&stored).contains(token.reveal().rsplit('.').next().expect("a secret")));
    let foreign = token.reveal().replace(&token.fingerprint, &"0".repeat(64));
    let foreign = JoinToken::parse(&foreign).expect("reads");
    let error = join_cluster(&served.server, &foreign, "n1").await.expect_err("another cluster");
    assert!(matches!(&error, ClientError::Unreachable(m) if m.contains("a different cluster")), "{error}");
    let joined = join_cluster(&served.server, &token, "n1").await.expect("joins");
    let again = join_cluster(&served.server, &token, "n2").await.expect_err("used");
    assert!(matches!(&again, ClientError::Refused(m) if m.contains("invalid, expired or already used")), "{again}");
    let late = create_join_token(&env.api, &served.authority, (Joins::Node, hour)).await.expect("a token");
    env.clock.advance(hour);
    let late = join_cluster(&served.server, &late, "n3").await.expect_err("expired");
    assert!(matches!(&late, ClientError::Refused(m) if m.contains("invalid, expired or already used")), "{late}");

    let node = RemoteClient::new(&joined).expect("a client");
    let options = WriteOptions::default();
    let capacity = json!({"cpu": "1", "pods": "10"});
    let make =
        |name: &str| object(Kind::Node, json!({"metadata": {"name": name}, "status": {"allocatable": capacity}}));
    node.create(make("n1"), &options).await.expect("its own");
    assert!(matches!(node.create(make("n2"), &options).await, Err(ApiError::Forbidden { .. })));
    env.node("n2", 1000).await;
    let mine = env.pod("mine", 1).await;
    let other = env.pod("other", 1).await;
    for (pod, node) in [(&mine, "n1"), (&other, "n2")] {
        let bind = Write::Bind { pod: pod.clone(), uid: Uid::default(), node: node.into() };
        env.write(vec![bind]).await.pop().expect("an answer").expect("binds");
    }
    node.get(&mine).await.expect("its own");
    assert!(matches!(node.get(&other).await, Err(ApiError::Forbidden { .. })));
    let stranger = served.client("system:node:n1", "somebody");
    assert!(matches!(stranger.get(&mine).await, Err(ApiError::Forbidden { .. })));
    served.stop().await;
}

struct Lines(Vec<&'static str>);

#[async_trait::async_trait]
impl LogStream for Lines {
    async fn next(&mut self) -> Result<Option<Bytes>, RuntimeError> {
        Ok(self.0.pop().map(Bytes::from))
    }
}

struct Agent;

#[async_trait::async_trait]
impl LogSource for Agent {
    async fn logs(&self, node: &str, pod: &Key, query: LogQuery) -> Result<Box<dyn LogStream>, ApiError> {
        assert_eq!((node, pod.name.as_str()), ("n1", "p"));
        match query.container.as_str() {
            "c" => Ok(Box::new(Lines(vec!["two\n", "one\n"]))),
            _ => Err(ApiError::BadRequest("the log has been rotated away".into())),
        }
    }
}

#[tokio::test]
async fn logs_of_remote_nodes_come_through_their_agent() {
    let served = TestServer::new().await;
    let env = &served.env;
    env.node("n1", 1000).await;
    let mut value = pod("p", 1);
    value["spec"]["nodeName"] = json!("n1");
    let containers = value["spec"]["containers"].as_array_mut().expect("a list");
    containers.push(json!({"name": "d", "image": "i"}));
    env.create(Kind::Pod, value).await;
    let p = key(Kind::Pod, "p");
    let started = |p: &mut Pod| {
        for name in ["c", "d"] {
            let mut status = steersman_domain::ContainerStatus { name: name.into(), ..Default::default() };
            status.state.running = Some(Default::default());
            p.status.container_statuses.push(status);
        }
    };
    env.update::<Pod>(&p, Part::Status, started).await.expect("updates");
    let request = |container: &str| LogRequest { container: container.into(), ..LogRequest::default() };
    let early = env.api.logs(&p, &request("c")).await.err().expect("no agent");
    assert!(matches!(early, ApiError::Unavailable(_)), "{early}");
    let client = served.client("system:node:n1", "system:nodes");
    let agent = tokio::spawn(async move { client.serve_logs("n1", Arc::new(Agent)).await });
    let mut log = tokio::time::timeout(Duration::from_secs(10), async {
        loop {
            match env.api.logs(&p, &request("c")).await {
                Ok(log) => return log,
                Err(_) => tokio::task::yield_now().await,
            }
        }
    })
    .await
    .expect("the agent connects");
    let mut text = Vec::new();
    while let Some(piece) = log.next().await.expect("readable") {
        text.extend_from_slice(&piece);
    }
    assert_eq!(text, b"one\ntwo\n");
    let mut socket = websocket(&served, "/api/v1/namespaces/default/pods/p/log?container=c").await;
    let mut text = Vec::new();
    while let Some(Ok(Message::Text(piece))) = socket.next().await {
        text.extend(BASE64_STANDARD.decode(&piece).expect("base64"));
    }
    assert_eq!(text, b"one\ntwo\n");
    let error = env.api.logs(&p, &request("d")).await.err().expect("refused").to_string();
    assert_eq!(error, "the log has been rotated away");
    served.env.service.stop();
    let end = tokio::time::timeout(Duration::from_secs(10), agent).await.expect("ends").expect("without a panic");
    assert!(matches!(end, ApiError::Unavailable(_)));
    served.stop().await;
}
