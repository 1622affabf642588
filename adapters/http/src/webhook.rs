//! Requests to the servers that extend the API: conversion and admission webhooks, OIDC providers, and aggregated
//! servers. They go over HTTP/1.1 and TLS, on connections that are kept for later requests.

mod service;
pub(crate) mod tls;

use crate::auth::pki::Identity;
use crate::wire::body::Body;
use http::{HeaderValue, Request, Response, header};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use rustls_pki_types::ServerName;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use steersman_apiserver::webhook::{ClientConfig, Destination, WebhookClient};
use steersman_driver::api::Api;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Maximum size of a webhook's response: a batch of large converted objects.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// Timeout for connecting to one address, so that there is time to try the next.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for a document of an OIDC provider.
const GET_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections that are kept for one server, as in client-go.
const MAX_KEPT_CONNECTIONS: usize = 25;

/// The address, name, trusted certificates and client certificate of a connection.
type PoolKey = (String, String, Option<Arc<[u8]>>, bool);

/// The client of one API server.
#[derive(Default)]
pub(crate) struct Webhooks {
    pool: Mutex<BTreeMap<PoolKey, Vec<SendRequest<Body>>>>,
}

/// The reason why a request has no usable response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error("service {0:?} not found")]
    NoService(String),
    #[error("no endpoints available for service {0:?}")]
    NoEndpoints(String),
    #[error("{0}")]
    Failed(String),
}

impl From<String> for SendError {
    fn from(reason: String) -> Self {
        SendError::Failed(reason)
    }
}

#[async_trait::async_trait]
impl WebhookClient for Webhooks {
    async fn post(&self, api: &Api, config: &ClientConfig, timeout: Duration, review: &Value) -> Result<Value, String> {
        let path = format!("{}?timeout={}s", config.path, timeout.as_secs());
        let request = Request::post(&path).header(header::CONTENT_TYPE, "application/json");
        let result = self.exchange(api, config, timeout, request, Body::whole(review.to_string())).await;
        result.map_err(|reason| format!("Post \"https://{}{path}\": {reason}", config.authority()))
    }
}

impl Webhooks {
    /// Returns the JSON at a URL. `trusted` has certificates as PEM, or is empty for those of the system.
    pub(crate) async fn get(&self, api: &Api, url: &str, trusted: &str) -> Result<Value, String> {
        let config =
            ClientConfig { trusted: Some(trusted.as_bytes().into()), ..ClientConfig::parse(&json!({"url": url}))? };
        let query = url.split_once('?').map(|(_, query)| format!("?{query}")).unwrap_or_default();
        let request = Request::get(format!("{}{query}", config.path));
        let result = self.exchange(api, &config, GET_TIMEOUT, request, Body::empty()).await;
        result.map_err(|reason| format!("Get {url:?}: {reason}"))
    }

    async fn exchange(
        &self,
        api: &Api,
        config: &ClientConfig,
        timeout: Duration,
        request: http::request::Builder,
        body: Body,
    ) -> Result<Value, String> {
        let exchange = async {
            let request = request.header(header::ACCEPT, "application/json").body(body).map_err(|e| e.to_string())?;
            let (parts, body) = self.send(api, config, None, request).await.map_err(|e| e.to_string())?.into_parts();
            let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await.map_err(|e| e.to_string())?.to_bytes();
            if !parts.status.is_success() {
                let text: String = String::from_utf8_lossy(&body).trim().chars().take(200).collect();
                return Err(format!("the server responded with {}: {text:?}", parts.status));
            }
            serde_json::from_slice(&body).map_err(|error| format!("the response is not JSON: {error}"))
        };
        tokio::time::timeout(timeout, exchange).await.unwrap_or_else(|_| Err("context deadline exceeded".into()))
    }

    /// Sends a request, whose URI is a path, and returns once the response headers have arrived. If
    /// a kept connection turns out to be closed before anything was sent, a new one is opened.
    pub(crate) async fn send(
        &self,
        api: &Api,
        config: &ClientConfig,
        identity: Option<&Identity>,
        mut request: Request<Body>,
    ) -> Result<Response<Incoming>, SendError> {
        let addresses = match &config.destination {
            Destination::Host(host) => vec![(host.clone(), config.port)],
            Destination::Service { namespace, name } => service::addresses(api, namespace, name, config.port).await?,
        };
        // Providers build their links from it, and virtual hosts may not know the default port.
        let host = HeaderValue::try_from(config.authority().trim_end_matches(":443")).map_err(|e| e.to_string())?;
        request.headers_mut().insert(header::HOST, host);
        let mut reason = String::new();
        for (host, port) in addresses {
            let key = (format!("{host}:{port}"), config.server_name(), config.trusted.clone(), identity.is_some());
            while let Some(mut kept) = self.take(&key) {
                match kept.try_send_request(request).await {
                    Ok(response) => return Ok(self.keep(key, kept, response)),
                    Err(mut error) => request = error.take_message().ok_or_else(|| error.into_error().to_string())?,
                }
            }
            match connect(config, identity, &host, port).await {
                Ok(mut sender) => {
                    let response = sender.send_request(request).await.map_err(|error| error.to_string())?;
                    return Ok(self.keep(key, sender, response));
                }
                Err(error) if reason.is_empty() => reason = error,
                Err(_) => {}
            }
        }
        Err(reason.into())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<PoolKey, Vec<SendRequest<Body>>>> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a kept connection whose last response has been read.
    fn take(&self, key: &PoolKey) -> Option<SendRequest<Body>> {
        let mut pool = self.lock();
        let kept = pool.get_mut(key)?;
        kept.iter().rposition(SendRequest::is_ready).map(|index| kept.remove(index))
    }

    fn keep(&self, key: PoolKey, sender: SendRequest<Body>, response: Response<Incoming>) -> Response<Incoming> {
        let mut pool = self.lock();
        pool.retain(|_, kept| {
            kept.retain(|sender| !sender.is_closed());
            !kept.is_empty()
        });
        let kept = pool.entry(key).or_default();
        if kept.len() < MAX_KEPT_CONNECTIONS {
            kept.push(sender);
        }
        response
    }
}

async fn connect(
    config: &ClientConfig,
    identity: Option<&Identity>,
    host: &str,
    port: u16,
) -> Result<SendRequest<Body>, String> {
    let name = ServerName::try_from(config.server_name()).map_err(|error| error.to_string())?;
    let connector = TlsConnector::from(Arc::new(tls::config(config.trusted.as_deref(), identity)?));
    let stream = match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect((host, port))).await {
        Ok(connected) => connected.and_then(|stream| stream.set_nodelay(true).map(|()| stream)),
        Err(elapsed) => Err(elapsed.into()),
    };
    let stream = stream.map_err(|error| format!("dial tcp {host}:{port}: {}", error.to_string().to_lowercase()))?;
    let stream = connector.connect(name, stream).await.map_err(|error| format!("tls: {}", tls::explain(&error)))?;
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|error| error.to_string())?;
    // It ends when the server closes it, or with its sender.
    tokio::spawn(connection);
    Ok(sender)
}
