//! Requests to registries: TLS, proxies, redirects, timeouts, and the reuse of connections.

use super::dial::dial;
use super::proxy::proxy_for;
use super::trust::{Certificates, explain};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};

/// As in Go's client.
const MAX_REDIRECTS: usize = 10;
/// Maximum size of a token, an error or the text of a redirect.
pub(super) const MAX_MESSAGE_BYTES: usize = 256 * 1024;
/// Time for which a connection is used again. A firewall may forget an idle one without a notice.
const MAX_IDLE: Duration = Duration::from_secs(20);

type Sender = SendRequest<Full<Bytes>>;

/// Scheme, host and port of a server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin(String);

impl Origin {
    pub(super) fn of(uri: &Uri) -> Self {
        Origin(format!("{}://{}:{}", uri.scheme_str().unwrap_or_default(), uri.host().unwrap_or_default(), port(uri)))
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The reason why a request has no response.
#[derive(Debug, thiserror::Error)]
pub(super) enum HttpError {
    #[error("the server does not speak TLS: if it serves plain HTTP, set --insecure-registry")]
    NotTls,
    #[error("{0}")]
    Other(String),
}

fn other(error: impl std::error::Error) -> HttpError {
    // In TLS 1.3, a server refuses a client only after the handshake.
    let inner = error.source().and_then(|source| source.downcast_ref::<std::io::Error>()?.get_ref());
    if let Some(refusal) = inner.and_then(|inner| inner.downcast_ref()) {
        return HttpError::Other(explain(refusal));
    }
    HttpError::Other(error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}")))
}

/// The client of one pull from one server. Certificates are read again for each, and take no memory in between.
pub(super) struct Http {
    certificates: Certificates,
    tls: OnceLock<Result<Arc<rustls::ClientConfig>, String>>,
    timeout: Duration,
    /// For each server, at most as many as it has had requests at the same time.
    idle: Mutex<Vec<(Instant, Connection)>>,
}

struct Connection {
    origin: Origin,
    sender: Sender,
}

/// The body of a response. Once it is read to its end, its connection serves other requests.
pub(super) struct Body {
    incoming: Incoming,
    connection: Option<Connection>,
}

/// Returns whether a host name or address is that of this host's loopback interface.
pub(super) fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

impl Http {
    pub(super) fn new(certificates: Certificates, timeout: Duration) -> Self {
        Http { certificates, tls: OnceLock::new(), timeout, idle: Mutex::default() }
    }

    /// Sends a request and follows redirects. Each server gets only its own authorization. The response
    /// has the [`Origin`] of the last one as an extension.
    pub(super) async fn send(
        &self,
        method: Method,
        mut uri: Uri,
        headers: HeaderMap,
        authorizations: &BTreeMap<Origin, HeaderValue>,
        body: Bytes,
    ) -> Result<Response<Body>, HttpError> {
        for _ in 0..=MAX_REDIRECTS {
            let mut request = Request::new(Full::new(body.clone()));
            let origin = Origin::of(&uri);
            (*request.method_mut(), *request.headers_mut()) = (method.clone(), headers.clone());
            request
                .headers_mut()
                .extend(authorizations.get(&origin).map(|value| (header::AUTHORIZATION, value.clone())));
            let mut response = self.within_timeout(self.exchange(&uri, request)).await?;
            response.extensions_mut().insert(origin);
            let location = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok());
            let Some(location) = location.filter(|_| response.status().is_redirection() && body.is_empty()) else {
                return Ok(response);
            };
            uri = resolve(&uri, location).ok_or_else(|| HttpError::Other("invalid redirect".into()))?;
            self.discard(response).await;
        }
        Err(HttpError::Other(format!("more than {MAX_REDIRECTS} redirects")))
    }

    /// Returns the next part of a body, or `None` at its end.
    pub(super) async fn chunk(&self, body: &mut Body) -> Result<Option<Bytes>, HttpError> {
        let frame = self.within_timeout(async { body.incoming.frame().await.transpose().map_err(other) }).await?;
        if frame.is_none() {
            self.idle.lock().extend(body.connection.take().map(|connection| (Instant::now(), connection)));
        }
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    /// Returns a small body. All of it must arrive within the timeout.
    pub(super) async fn read(&self, mut body: Body, max_bytes: usize) -> Result<Bytes, HttpError> {
        self.within_timeout(async {
            let mut bytes = Vec::new();
            while let Some(chunk) = self.chunk(&mut body).await? {
                bytes.extend_from_slice(&chunk);
                if bytes.len() > max_bytes {
                    return Err(HttpError::Other(format!("cannot read a response of more than {max_bytes} bytes")));
                }
            }
            Ok(bytes.into())
        })
        .await
    }

    /// Frees the connection of a response whose body is of no use.
    pub(super) async fn discard(&self, response: Response<Body>) {
        let _closed_otherwise = self.read(response.into_body(), MAX_MESSAGE_BYTES).await;
    }

    async fn within_timeout<T>(&self, work: impl Future<Output = Result<T, HttpError>>) -> Result<T, HttpError> {
        let timed_out = |_| HttpError::Other(format!("no response within {:?}", self.timeout));
        tokio::time::timeout(self.timeout, work).await.map_err(timed_out)?
    }

    async fn exchange(&self, uri: &Uri, mut request: Request<Full<Bytes>>) -> Result<Response<Body>, HttpError> {
        let proxy = proxy_for(uri, |name| std::env::var(name).ok());
        *request.uri_mut() = uri.path_and_query().map_or("/", |path| path.as_str()).parse().map_err(other)?;
        let headers = request.headers_mut();
        headers
            .insert(header::HOST, uri.authority().map_or("", |authority| authority.as_str()).parse().map_err(other)?);
        headers.insert(header::USER_AGENT, concat!("steersman/", env!("CARGO_PKG_VERSION")).parse().map_err(other)?);
        if let Some(proxy) = proxy.as_ref().filter(|_| !is_tls(uri)) {
            headers.extend(proxy.basic_auth().map(|account| (header::PROXY_AUTHORIZATION, account.clone())));
            *request.uri_mut() = uri.clone();
        }
        let origin = Origin::of(uri);
        // The server may have closed it. No request of a pull changes anything, so it is sent again.
        if let Some(mut connection) = self.take_idle(&origin)
            && connection.sender.ready().await.is_ok()
            && let Ok(response) = connection.send(request.clone()).await
        {
            return Ok(response);
        }
        Connection { origin, sender: self.connect(uri, proxy).await? }.send(request).await
    }

    fn take_idle(&self, origin: &Origin) -> Option<Connection> {
        let mut idle = self.idle.lock();
        idle.retain(|(since, connection)| since.elapsed() < MAX_IDLE && !connection.sender.is_closed());
        let index = idle.iter().rposition(|(_, connection)| connection.origin == *origin)?;
        Some(idle.remove(index).1)
    }

    async fn connect(&self, uri: &Uri, proxy: Option<Intercept>) -> Result<Sender, HttpError> {
        let peer = proxy.as_ref().map_or(uri, Intercept::uri);
        let stream = dial(peer.host().unwrap_or_default(), port(peer)).await.map_err(|error| {
            HttpError::Other(format!("cannot connect{}: {error}", if proxy.is_some() { " to the proxy" } else { "" }))
        })?;
        let mut stream: Box<dyn Stream> = Box::new(stream);
        if is_tls(uri) {
            let host = uri.host().unwrap_or_default();
            if let Some(proxy) = proxy {
                stream = tunnel(stream, &proxy, &format!("{host}:{}", port(uri))).await?;
            }
            stream = self.encrypt(stream, host).await?;
        }
        handshake(stream).await
    }

    async fn encrypt(&self, stream: Box<dyn Stream>, host: &str) -> Result<Box<dyn Stream>, HttpError> {
        let config = self.tls.get_or_init(|| self.certificates.tls_config()).clone().map_err(HttpError::Other)?;
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(other)?;
        match tokio_rustls::TlsConnector::from(config).connect(name, stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(rustls::Error::InvalidMessage(_)) => HttpError::NotTls,
                None if error.kind() == std::io::ErrorKind::UnexpectedEof => HttpError::NotTls,
                Some(error) => HttpError::Other(explain(error)),
                None => HttpError::Other(format!("TLS: {error}")),
            }),
        }
    }
}

impl Connection {
    async fn send(mut self, request: Request<Full<Bytes>>) -> Result<Response<Body>, HttpError> {
        let response = self.sender.send_request(request).await.map_err(other)?;
        Ok(response.map(|incoming| Body { incoming, connection: Some(self) }))
    }
}

fn is_tls(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

pub(super) fn port(uri: &Uri) -> u16 {
    uri.port_u16().unwrap_or(if is_tls(uri) { 443 } else { 80 })
}

async fn handshake(stream: Box<dyn Stream>) -> Result<Sender, HttpError> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(other)?;
    // It ends when the sender and the last response are dropped.
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}

async fn tunnel(stream: Box<dyn Stream>, proxy: &Intercept, target: &str) -> Result<Box<dyn Stream>, HttpError> {
    let mut request = Request::connect(target).header(header::HOST, target).body(Full::default()).map_err(other)?;
    request.headers_mut().extend(proxy.basic_auth().map(|account| (header::PROXY_AUTHORIZATION, account.clone())));
    let response = handshake(stream).await?.send_request(request).await.map_err(other)?;
    if !response.status().is_success() {
        return Err(HttpError::Other(format!("the proxy responded with {}", response.status())));
    }
    Ok(Box::new(TokioIo::new(hyper::upgrade::on(response).await.map_err(other)?)))
}

/// Resolves the target of a redirect.
fn resolve(base: &Uri, location: &str) -> Option<Uri> {
    let scheme = base.scheme_str()?;
    let authority = base.authority()?;
    let absolute = match location {
        _ if location.starts_with("http://") || location.starts_with("https://") => location.to_owned(),
        _ if location.starts_with("//") => format!("{scheme}:{location}"),
        _ if location.starts_with('/') => format!("{scheme}://{authority}{location}"),
        _ => format!("{scheme}://{authority}{}/{location}", base.path().rsplit_once('/')?.0),
    };
    absolute.parse().ok()
}
