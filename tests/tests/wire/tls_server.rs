//! A server on loopback that stands for a webhook or an aggregated API.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::request::Parts;
use http::{Request, Response};
use hyper::body::Incoming;
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_http::Body;
use steersman_http::pki::{Authority, Peer};
use steersman_http::serve::{Handler, SniRouter, serve};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// A running server. Dropping it stops it.
pub(crate) struct TlsServer {
    pub(crate) port: u16,
    /// Its own certificate as base64, as envtest puts it into `caBundle`.
    pub(crate) certificate: String,
    task: JoinHandle<()>,
}

type RespondFn = dyn Fn(&Parts, Value) -> Value + Send + Sync;

#[derive(Clone)]
struct Respond(Arc<RespondFn>);

impl Handler for Respond {
    type Body = Body;

    async fn handle(&self, _: Option<Arc<Peer>>, request: Request<Incoming>) -> Response<Body> {
        let (parts, body) = request.into_parts();
        let body = Body::from(body).collect_all().await.expect("a whole body");
        let response = self.0(&parts, serde_json::from_slice(&body).unwrap_or_default());
        Response::new(Body::whole(response.to_string()))
    }
}

impl TlsServer {
    /// Starts a server that responds to the JSON of each request with other JSON. Its certificate is
    /// valid for 127.0.0.1 and for the Service `hook` in the namespace `default`.
    pub(crate) async fn start(respond: impl Fn(&Parts, Value) -> Value + Send + Sync + 'static) -> Self {
        let authority = Authority::generate().expect("a CA");
        let identity = authority.server(&["hook.default.svc"], &[Ipv4Addr::LOCALHOST.into()]).expect("a certificate");
        let router = Arc::new(SniRouter::default());
        router.open(Arc::new(authority.serve(&identity).expect("valid")), Respond(Arc::new(respond)));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        let task = tokio::spawn(serve(listener, router, std::future::pending()));
        TlsServer { port, certificate: STANDARD.encode(identity.certificate), task }
    }

    /// Returns a `clientConfig` with the URL of a path.
    pub(crate) fn client_config(&self, path: &str) -> Value {
        json!({"url": format!("https://127.0.0.1:{}{path}", self.port), "caBundle": self.certificate})
    }
}

impl Drop for TlsServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}
