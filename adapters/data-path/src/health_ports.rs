//! The `healthCheckNodePort` of Services, at which a load balancer asks whether this host has endpoints.

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_network::http_server::{self, Handler, Settings};
use steersman_network::proxy::ServiceKey;
use tokio::net::TcpListener;
use tokio::sync::watch;

/// Delay after a failed bind. Another network process of this host may have the port.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Time for one request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Concurrent requests of one port. Further ones wait in the backlog.
const MAX_REQUESTS: usize = 16;

/// For each Service its port, and the number of its ready endpoints on this host.
#[derive(Debug, Default)]
pub(crate) struct HealthPorts(BTreeMap<ServiceKey, (u16, watch::Sender<usize>)>);

impl HealthPorts {
    /// Sets the port of a Service, which is 0 if it has none.
    pub(crate) fn set(&mut self, key: &ServiceKey, port: u16, endpoints: usize) {
        let before = self.0.remove(key).filter(|(before, _)| *before == port);
        if port == 0 {
            return;
        }
        let (_, count) = before.unwrap_or_else(|| {
            let (count, mut counted) = watch::channel(endpoints);
            let serving = serve(key.clone(), port, counted.clone());
            steersman_system::spawn(async move {
                tokio::select! {
                    () = serving => {}
                    _removed = async { counted.wait_for(|_| false).await.is_err() } => {}
                }
            });
            (port, count)
        });
        count.send_replace(endpoints);
        self.0.insert(key.clone(), (port, count));
    }
}

async fn serve(key: ServiceKey, port: u16, endpoints: watch::Receiver<usize>) {
    let listener = loop {
        match TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await {
            Ok(listener) => break listener,
            Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    };
    let mut settings = Settings::default();
    settings.max_connections = MAX_REQUESTS;
    settings.single_request_timeout = Some(TIMEOUT);
    settings.suits_scripts = true;
    let handler = Handler::new(key, move |key, _| ready(respond(&key, *endpoints.borrow())));
    http_server::serve(listener, settings, handler, pending()).await;
}

/// Returns the response that kube-proxy gives to any request.
fn respond(key: &ServiceKey, endpoints: usize) -> Response<String> {
    let service = serde_json::json!({"namespace": &*key.namespace, "name": &*key.name});
    let body = serde_json::json!({"service": service, "localEndpoints": endpoints, "serviceProxyHealthy": true});
    let mut response = Response::new(body.to_string());
    *response.status_mut() = if endpoints > 0 { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response.headers_mut().insert("x-load-balancing-endpoint-weight", HeaderValue::from(endpoints));
    response
}
