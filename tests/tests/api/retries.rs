//! Writes whose response is lost: the client retries them, and each is applied once, regardless of
//! concurrent changes.

use crate::fixture::{config, key, object, pod};
use crate::remote::TestServer;
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use serde_json::json;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use steersman_application::client::{ApiError, Client, DeleteOptions, Part, Selection, Write, WriteOptions};
use steersman_domain::ports::{Scope, Store as _};
use steersman_domain::{ConfigMap, Kind, Object, Pod};
use steersman_http::auth::pki::Peer;
use steersman_http::serve::{Handler, SniRouter, serve};
use steersman_http::{ApiService, Body, RemoteClient};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// A fault injected into a write.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// The write is applied, and the connection breaks before the response arrives.
    ResponseLost,
    /// The write is applied, but the server reports an unknown outcome.
    Unknown,
    /// The server fails before it applies the write.
    NotApplied,
}

/// A server that loses responses.
#[derive(Clone)]
struct LossyServer {
    service: ApiService,
    plan: Arc<FaultPlan>,
}

/// Planned failures, and synchronization with the test.
#[derive(Default)]
struct FaultPlan {
    faults: Mutex<VecDeque<Fault>>,
    /// Notified when the last write with a lost response was handled.
    handled: Notify,
    /// Notified when the concurrent changes are complete, so that the response can be lost.
    resume: Notify,
}

impl FaultPlan {
    fn next(&self) -> (Option<Fault>, bool) {
        let mut faults = self.faults.lock().expect("no holder panics");
        (faults.pop_front(), faults.is_empty())
    }
}

impl Handler for LossyServer {
    type Body = Body;

    async fn handle(&self, peer: Option<Arc<Peer>>, request: Request<Incoming>) -> Response<Body> {
        let writes = request.method() != Method::GET;
        let (fault, is_last) = if writes { self.plan.next() } else { (None, false) };
        let response = match fault {
            Some(Fault::NotApplied) => Response::default(),
            _ => self.service.handle(peer, request).await,
        };
        if fault.is_some() && is_last {
            self.plan.handled.notify_one();
            self.plan.resume.notified().await;
        }
        match fault {
            None => response,
            Some(Fault::Unknown) => {
                let mut response =
                    Response::new(Body::whole(r#"{"message":"no majority of the servers has answered"}"#));
                *response.status_mut() = StatusCode::GATEWAY_TIMEOUT;
                response
            }
            Some(Fault::ResponseLost | Fault::NotApplied) => {
                let broken = futures_util::stream::once(async { Err::<Bytes, _>("the cable is cut".into()) });
                response.map(|_| Body::stream(broken))
            }
        }
    }
}

struct Fixture {
    served: TestServer,
    client: RemoteClient,
    plan: Arc<FaultPlan>,
    serving: JoinHandle<()>,
}

impl Fixture {
    async fn new() -> Self {
        let served = TestServer::new().await;
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let server = format!("https://{}", listener.local_addr().expect("an address"));
        let tls = served.authority.server_config(&["localhost"], &["127.0.0.1".parse().expect("an address")]);
        let router = Arc::new(SniRouter::default());
        let plan = Arc::<FaultPlan>::default();
        let service = served.env.service.clone();
        router.open(Arc::new(tls.expect("TLS")), LossyServer { service, plan: plan.clone() });
        let serving = tokio::spawn(serve(listener, router, std::future::pending()));
        let client = served.connect(&server, "admin", "system:masters");
        Fixture { served, client, plan, serving }
    }

    /// Performs a write whose response is lost, with other changes before its retry.
    async fn write_with_faults(
        &self,
        faults: &[Fault],
        write: Write,
        meanwhile: impl Future<Output = ()>,
    ) -> Result<Arc<steersman_domain::Stored>, ApiError> {
        self.plan.faults.lock().expect("no holder panics").extend(faults);
        let options = WriteOptions::default();
        let lost = async {
            self.plan.handled.notified().await;
            meanwhile.await;
            self.plan.resume.notify_one();
        };
        let (mut results, ()) = tokio::join!(self.client.write(vec![write], &options), lost);
        results.pop().expect("one answer for one write")
    }

    async fn end(self) {
        self.serving.abort();
        self.served.stop().await;
    }
}

#[tokio::test]
async fn a_retried_write_is_applied_once_despite_concurrent_changes() {
    let fixture = Fixture::new().await;
    let env = &fixture.served.env;
    for fault in [Fault::ResponseLost, Fault::Unknown] {
        let a = key(Kind::ConfigMap, "a");
        let gone = async { drop(env.delete(&a).await.expect("it was made")) };
        let made = fixture
            .write_with_faults(&[fault], Write::Create(object(Kind::ConfigMap, config("a"))), gone)
            .await
            .expect("made");
        assert_eq!(made.key, a);
        assert_eq!(env.api.get(&a).await.err(), Some(ApiError::NotFound(a.clone())), "{fault:?}: it is not made again");

        let map = env.create(Kind::ConfigMap, config("a")).await;
        let mut changed = ConfigMap::clone(map.typed::<ConfigMap>().expect("a map"));
        changed.metadata.resource_version = Default::default();
        changed.data.insert("x", "mine".into());
        let theirs = async {
            let change = |map: &mut ConfigMap| drop(map.data.insert("x", "theirs".into()));
            env.update::<ConfigMap>(&a, Part::Main, change).await.expect("no concurrent writer");
        };
        let update = Write::Update(Object::ConfigMap(Arc::new(changed)), Part::Main);
        let mine = fixture.write_with_faults(&[fault], update, theirs).await.expect("written");
        assert_eq!(
            mine.typed::<ConfigMap>().expect("a map").data.get("x").map(|x| &**x),
            Some("mine"),
            "the result of the write"
        );
        let now = env.typed::<ConfigMap>(&a).await.expect("there");
        assert_eq!(now.data.get("x").map(|x| &**x), Some("theirs"), "{fault:?}: nothing is written over");

        let recreate = async { drop(env.create(Kind::ConfigMap, config("a")).await) };
        let uid = &now.metadata.uid;
        let deleted = fixture
            .write_with_faults(&[fault], Write::Delete(a.clone(), DeleteOptions::default()), recreate)
            .await
            .expect("gone");
        assert_eq!(deleted.object.meta().uid, *uid);
        assert_ne!(env.typed::<ConfigMap>(&a).await.expect("another").metadata.uid, *uid, "{fault:?}: that one stays");
        env.delete(&a).await.expect("there");
    }
    fixture.end().await;
}

#[tokio::test]
async fn generated_names_bindings_and_evictions_are_idempotent() {
    let fixture = Fixture::new().await;
    let env = &fixture.served.env;
    let mut unnamed = config("");
    unnamed["metadata"] = json!({"generateName": "a-"});
    let before = env.create(Kind::ConfigMap, config("z")).await;
    let named = fixture
        .write_with_faults(
            &[Fault::ResponseLost, Fault::ResponseLost],
            Write::Create(object(Kind::ConfigMap, unnamed)),
            async {},
        )
        .await;
    let named = named.expect("made");
    assert!(named.key.name.starts_with("a-") && named.revision > before.revision, "{}", named.key);
    let selection = Selection { scope: Scope::namespaced(Kind::ConfigMap, "default"), ..Selection::default() };
    assert_eq!(env.api.list(&selection).await.expect("lists").items.len(), 2, "one was there, and one is new");

    env.node("n", 1000).await;
    let p = env.create(Kind::Pod, pod("p", 100)).await;
    let bind = Write::Bind { pod: p.key.clone(), uid: p.object.meta().uid.clone(), node: "n".into() };
    let bound =
        fixture.write_with_faults(&[Fault::NotApplied, Fault::ResponseLost], bind, async {}).await.expect("bound");
    assert_eq!(bound.typed::<Pod>().expect("a pod").spec.node_name, "n");
    let now = DeleteOptions { grace_period_seconds: Some(0), ..DeleteOptions::default() };
    let evicted = fixture
        .write_with_faults(&[Fault::ResponseLost], Write::Evict(p.key.clone(), now), async {})
        .await
        .expect("evicted");
    assert_eq!(evicted.object.meta().uid, p.object.meta().uid);
    assert_eq!(env.api.get(&p.key).await.err(), Some(ApiError::NotFound(p.key.clone())));
    fixture.end().await;
}

#[tokio::test]
async fn a_retry_after_its_key_expired_is_rejected() {
    let env = crate::fixture::TestEnv::new().await;
    let path = "/api/v1/namespaces/default/configmaps";
    let send = async |name: &str| {
        env.send("POST", path, &[("steersman-request", name)], config("a").to_string().into_bytes()).await
    };
    assert_eq!(send("00000000000000ab").await.code, 201);
    assert_eq!(send("00000000000000ab again 1").await.code, 200, "it is remembered");
    let gone = env.delete(&key(Kind::ConfigMap, "a")).await.expect("it was made").revision;
    let last = env.create(Kind::ConfigMap, config("z")).await.revision;
    assert!(last > gone);
    env.store.compact(last).await.expect("compacts");
    let retried = send("00000000000000ab again 1").await;
    assert!(retried.code == 504 && retried.json()["message"].to_string().contains("is unknown"), "{retried:?}");
    assert!(env.api.get(&key(Kind::ConfigMap, "a")).await.is_err(), "it is not made twice");
    assert_eq!(send("00000000000000cd").await.code, 201, "a new key is accepted");
}

#[tokio::test]
async fn an_idempotency_key_is_validated_and_covers_one_write() {
    let env = crate::fixture::TestEnv::new().await;
    let path = "/api/v1/namespaces/default/configmaps";
    let body = || config("a").to_string().into_bytes();
    let id = ("steersman-request", "00000000000000ab");
    assert_eq!(env.send("POST", path, &[id], body()).await.code, 201);
    let twice = env.send("POST", path, &[id], body()).await;
    assert!(matches!(twice.code.as_u16(), 200 | 201), "{twice:?}");
    let other = env.send("POST", path, &[id], config("b").to_string().into_bytes()).await;
    assert_eq!(other.code, 400, "the write is rejected: {other:?}");
    for wrong in
        ["ab", "00000000000000xy", "0000000000000000", "00000000000000ab  again 1", "00000000000000ab again", ""]
    {
        let refused = env.send("POST", path, &[(id.0, wrong)], body()).await;
        assert_eq!(refused.code, 400, "{wrong:?}");
        let message = refused.json()["message"].to_string();
        assert!(message.contains("16 hexadecimal digits"), "{message}");
    }
    let refused = env.send("DELETE", path, &[id], Vec::new()).await;
    assert_eq!(refused.code, 400);
    let message = refused.json()["message"].to_string();
    assert!(message.contains("applies to single objects"), "{message}");
}
