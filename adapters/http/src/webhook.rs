//! Requests to the servers that extend the API: conversion and admission webhooks, OIDC providers, and aggregated
//! servers. They go over HTTP/1.1 and TLS, on connections that are kept for later requests.

mod service;
pub(crate) mod tls;

use crate::auth::pki::Identity;
use bytes::Bytes;
use http::uri::PathAndQuery;
use http::{HeaderValue, Request, Response, Uri, header};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman_apiserver::webhook::{ClientConfig, Destination, WebhookClient, WebhookError};
use steersman_driver::api::Api;
use steersman_network::outbound::{self, Client, IDLE_TIMEOUT, MAX_REDIRECTS, Proxies};

/// Maximum size of a webhook's response: a batch of large converted objects.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// Timeout for connecting to one address, so that there is time to try the next.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for a connection with its TLS handshake. No caller waits longer for a response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for a document of an OIDC provider.
const GET_TIMEOUT: Duration = Duration::from_secs(10);

/// The certificates of both sides. Requests share connections only if they agree in these.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Credentials {
    server_name: String,
    trusted: Option<Arc<[u8]>>,
    /// The certificate that this server presents.
    certificate: Option<String>,
}

struct KeptClient {
    client: Client,
    last_used: Instant,
}

/// The client of one API server for webhooks and aggregated servers. It never uses a proxy.
#[derive(Default)]
pub(crate) struct Webhooks {
    clients: Mutex<BTreeMap<Credentials, KeptClient>>,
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
    async fn post(
        &self,
        api: &Api,
        config: &ClientConfig,
        timeout: Duration,
        review: &Value,
    ) -> Result<Value, WebhookError> {
        let request = Request::post(config.review_path(timeout))
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::ACCEPT, "application/json")
            .body(Bytes::from(review.to_string()))
            .map_err(no_response)?;
        let exchange = async { read_json(self.send(api, config, None, request).await.map_err(no_response)?).await };
        tokio::time::timeout(timeout, exchange).await.unwrap_or(Err(WebhookError::TimedOut))
    }
}

impl Webhooks {
    /// Sends a request, whose URI is a path, and returns once the response headers have arrived.
    pub(crate) async fn send(
        &self,
        api: &Api,
        config: &ClientConfig,
        identity: Option<&Identity>,
        request: Request<Bytes>,
    ) -> Result<Response<Incoming>, SendError> {
        let addresses = match &config.destination {
            Destination::Host(host) => vec![(host.clone(), config.port)],
            Destination::Service { namespace, name } => service::addresses(api, namespace, name, config.port).await?,
        };
        let client = self.client(config, identity);
        let mut first_error = None;
        for (host, port) in addresses {
            let request = addressed(request.clone(), config, &host, port).map_err(|error| error.to_string())?;
            match client.send(request).await {
                Ok(response) => return Ok(response),
                Err(error) if error.may_be_sent() => return Err(error.to_string().into()),
                Err(error) => first_error = first_error.or(Some(error.to_string())),
            }
        }
        Err(first_error.unwrap_or_default().into())
    }

    /// Returns the client for these certificates, and drops the clients whose idle connections have expired.
    fn client(&self, config: &ClientConfig, identity: Option<&Identity>) -> Client {
        let credentials = Credentials {
            server_name: config.server_name(),
            trusted: config.trusted.clone(),
            certificate: identity.map(|identity| identity.certificate.clone()),
        };
        let now = Instant::now();
        let mut clients = self.clients.lock();
        clients.retain(|_, kept| now.duration_since(kept.last_used) < IDLE_TIMEOUT);
        let kept = clients
            .entry(credentials)
            .or_insert_with(|| KeptClient { client: client_builder(config, identity).build(), last_used: now });
        kept.last_used = now;
        kept.client.clone()
    }
}

/// Returns the JSON at a URL of an OIDC provider, and follows redirects to other `https` URLs. `trusted` has
/// certificates as PEM, or is empty for those of the system.
pub(crate) async fn get(url: &str, trusted: &str, proxies: Proxies) -> Result<Value, String> {
    let mut url = url.to_owned();
    let result = tokio::time::timeout(GET_TIMEOUT, follow_redirects(&mut url, trusted, &proxies)).await;
    result.unwrap_or(Err(WebhookError::TimedOut)).map_err(|error| format!("Get {url:?}: {error}"))
}

/// Leaves the last URL that it has asked in `url`.
async fn follow_redirects(url: &mut String, trusted: &str, proxies: &Proxies) -> Result<Value, WebhookError> {
    for _ in 0..=MAX_REDIRECTS {
        let response = get_once(url, trusted, proxies).await?;
        let location = match response.headers().get(header::LOCATION) {
            Some(location) if response.status().is_redirection() => location.to_str().map_err(no_response)?,
            _ => return read_json(response).await,
        };
        let base: Uri = url.parse().map_err(no_response)?;
        let Some(target) = outbound::resolve_redirect(&base, location) else {
            return Err(no_response(format!("invalid redirect to {location:?}")));
        };
        *url = target.to_string();
    }
    Err(no_response(format!("stopped after {MAX_REDIRECTS} redirects")))
}

/// Refuses a URL without TLS, since anyone on the way could then replace the keys of the provider.
async fn get_once(url: &str, trusted: &str, proxies: &Proxies) -> Result<Response<Incoming>, WebhookError> {
    let config = ClientConfig::parse(&json!({"url": url})).map_err(no_response)?;
    let config = ClientConfig { trusted: Some(trusted.as_bytes().into()), ..config };
    let query = url.split_once('?').map(|(_, query)| format!("?{query}")).unwrap_or_default();
    let client = client_builder(&config, None).proxies(proxies.clone()).build();
    let request = Request::get(format!("{}{query}", config.path))
        .header(header::ACCEPT, "application/json")
        .body(Bytes::new())
        .and_then(|request| addressed(request, &config, &config.server_name(), config.port))
        .map_err(no_response)?;
    client.send_on_new_connection(request).await.map_err(no_response)
}

/// The certificates are read for each new connection, so a change of the system's authorities needs no restart.
fn client_builder(config: &ClientConfig, identity: Option<&Identity>) -> outbound::Builder {
    let trusted = config.trusted.clone();
    let identity = identity.cloned();
    let builder = Client::builder(move || {
        tls::config(trusted.as_deref(), identity.as_ref()).map(Arc::new).map_err(outbound::Error::Configuration)
    });
    builder.server_name(config.server_name()).dial_timeout(DIAL_TIMEOUT).connect_timeout(CONNECT_TIMEOUT)
}

/// Directs a request, whose URI is a path, to one address of a server.
fn addressed(
    mut request: Request<Bytes>,
    config: &ClientConfig,
    host: &str,
    port: u16,
) -> Result<Request<Bytes>, http::Error> {
    let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let path = request.uri().path_and_query().map_or("/", PathAndQuery::as_str);
    *request.uri_mut() = Uri::builder().scheme("https").authority(address).path_and_query(path).build()?;
    // Providers build their links from it, and virtual hosts may not know the default port.
    let name = HeaderValue::try_from(config.authority().trim_end_matches(":443"))?;
    request.headers_mut().insert(header::HOST, name);
    Ok(request)
}

async fn read_json(response: Response<Incoming>) -> Result<Value, WebhookError> {
    let status = response.status();
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await.map_err(no_response)?.to_bytes();
    if !status.is_success() {
        let text = String::from_utf8_lossy(&body).trim().chars().take(200).collect();
        return Err(WebhookError::Status { status, text });
    }
    serde_json::from_slice(&body).map_err(WebhookError::NotJson)
}

fn no_response(error: impl std::fmt::Display) -> WebhookError {
    WebhookError::NoResponse(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::pki::Authority;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    /// Serves a document at `/old/keys?v=1`, and redirects all other requests.
    async fn serve_redirects(listener: TcpListener, config: rustls::ServerConfig) {
        let address = listener.local_addr().expect("bound");
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        loop {
            let (stream, _) = listener.accept().await.expect("a client");
            let mut stream = acceptor.accept(stream).await.expect("a handshake");
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(stream.read_u8().await.expect("a whole head").into());
            }
            let start = match head.split(' ').nth(1).expect("a target") {
                "/start" => format!("302 Found\r\nlocation: https://{address}/old/start"),
                "/old/start" => "301 Moved Permanently\r\nlocation: keys?v=1".to_owned(),
                "/old/keys?v=1" => "200 OK".to_owned(),
                "/plain" => format!("302 Found\r\nlocation: http://{address}/start"),
                _ => "307 Temporary Redirect\r\nlocation: /loop".to_owned(),
            };
            let response = format!("HTTP/1.1 {start}\r\ncontent-length: 2\r\n\r\n{{}}");
            stream.write_all(response.as_bytes()).await.expect("the client reads");
            stream.flush().await.expect("the client reads");
        }
    }

    #[tokio::test]
    async fn redirects_of_an_oidc_provider_are_followed_only_with_tls_and_not_for_ever() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let authority = Authority::generate().expect("a CA");
        tokio::spawn(serve_redirects(listener, authority.server_config(&[], &[address.ip()]).expect("a certificate")));
        let trusted = authority.certificate();

        assert_eq!(get(&format!("https://{address}/start"), trusted, Proxies::default()).await, Ok(json!({})));
        for (path, reason) in [("plain", "is not a URL such as https://"), ("loop", "stopped after 10 redirects")] {
            let error = get(&format!("https://{address}/{path}"), trusted, Proxies::default()).await.expect_err(path);
            assert!(error.contains(reason), "{error}");
        }
    }

    #[tokio::test]
    async fn an_oidc_provider_is_reached_through_the_proxy() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let proxy = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a client");
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(stream.read_u8().await.expect("a whole head").into());
            }
            stream.write_all(b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n").await.expect("the client reads");
            head
        });
        let proxies = Proxies::from_variables(|name| (name == "HTTPS_PROXY").then(|| address.to_string()));
        let error = get("https://id.test/keys", "", proxies).await.expect_err("the proxy refuses the tunnel");
        assert_eq!(error, "Get \"https://id.test/keys\": the proxy responded with 403 Forbidden");
        assert!(proxy.await.expect("no panic").starts_with("CONNECT id.test:443 HTTP/1.1\r\n"));
    }
}
