//! One HTTP/2 connection over mutual TLS to one of the cluster's servers, opened on demand.

use super::servers::{Server, ServerPool};
use super::{ClientError, RemoteConfig};
use crate::auth::pki::{self, Identity};
use crate::wire::body::Body;
use http::uri::Authority;
use http::{HeaderValue, Request, Response, Uri, header};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::RwLock;
use rustls::{CertificateError, Error};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::Str;
use steersman_network::retries::CONNECT_TIMEOUT;
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

/// Interval between pings on an idle connection.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// Number of consecutive failed requests after which the client switches to another server.
const FAILOVER_THRESHOLD: usize = 2;
/// Minimum age of a connection before the client switches servers. If no server is healthy,
/// switching does not help and ends all watches.
const MIN_CONNECTION_AGE: Duration = Duration::from_secs(1);

/// An established connection.
struct OpenConnection {
    sender: SendRequest<Body>,
    opened_at: Instant,
    /// Shutting down the socket ends all requests on the connection.
    socket: std::net::TcpStream,
}

pub(super) struct Connection {
    pub(super) servers: ServerPool,
    /// CA certificate of the servers as PEM; empty while a node joins.
    authority: RwLock<Str>,
    tls: RwLock<Arc<ClientConfig>>,
    token: Option<HeaderValue>,
    open: Mutex<Option<OpenConnection>>,
    /// Number of consecutive requests that the server could not serve.
    failures: AtomicUsize,
    pub(super) omits_node_renewals: bool,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").field("servers", &self.servers).finish_non_exhaustive()
    }
}

pub(super) fn lost(error: impl std::fmt::Display) -> ApiError {
    ApiError::Unavailable(format!("connection to the server lost: {error}"))
}

/// Parses host and port of a single `https://HOST:PORT`.
pub(super) fn parse_address(server: &str) -> Result<Server, ClientError> {
    let bad = || ClientError::Address(server.to_owned());
    let uri: Uri = server.parse().map_err(|_| bad())?;
    if uri.scheme_str() != Some("https") {
        return Err(bad());
    }
    let authority = uri.authority().ok_or_else(bad)?.clone();
    let host = authority.host().trim_start_matches('[').trim_end_matches(']').to_owned();
    Ok((authority, ServerName::try_from(host).map_err(|_| bad())?))
}

/// Returns a TLS configuration that trusts these roots and presents this client certificate.
pub(super) fn tls(roots: RootCertStore, identity: Option<&Identity>) -> Result<ClientConfig, ClientError> {
    let fail = |e: &dyn std::fmt::Display| ClientError::Tls(e.to_string());
    let builder = ClientConfig::builder_with_provider(steersman_network::tls::provider())
        .with_safe_default_protocol_versions()
        .map_err(|e| fail(&e))?
        .with_root_certificates(roots);
    let mut config = match identity {
        None => builder.with_no_client_auth(),
        Some(identity) => {
            let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(identity.certificate.as_bytes()).collect();
            let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes()).map_err(|e| fail(&e))?;
            builder.with_client_auth_cert(chain.map_err(|e| fail(&e))?, key).map_err(|e| fail(&e))?
        }
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

impl Connection {
    pub(super) fn new(config: &RemoteConfig) -> Result<Self, ClientError> {
        let roots = pki::roots(&config.authority).map_err(|e| ClientError::Tls(e.to_string()))?;
        let connection =
            Self::with_tls(&config.server, tls(roots, config.identity.as_ref())?, config.token.as_deref())?;
        Ok(Connection { authority: RwLock::new(config.authority.as_str().into()), ..connection })
    }

    pub(super) fn with_tls(server: &str, tls: ClientConfig, token: Option<&str>) -> Result<Self, ClientError> {
        let servers = ServerPool::parse(server)?;
        let token = match token {
            None => None,
            Some(token) => {
                let mut value = HeaderValue::from_str(&format!("Bearer {token}")).map_err(|_| {
                    ClientError::Tls("the token contains characters that are invalid in a header".into())
                })?;
                value.set_sensitive(true);
                Some(value)
            }
        };
        let tls = RwLock::new(Arc::new(tls));
        Ok(Connection {
            servers,
            authority: RwLock::default(),
            tls,
            token,
            open: Mutex::new(None),
            failures: AtomicUsize::new(0),
            omits_node_renewals: false,
        })
    }

    pub(super) fn authority(&self) -> Str {
        self.authority.read().clone()
    }

    /// Uses this TLS configuration, which trusts `authority`, for new connections. An established connection stays open.
    pub(super) fn set_tls(&self, authority: &str, tls: ClientConfig) {
        *self.authority.write() = authority.into();
        *self.tls.write() = Arc::new(tls);
    }

    /// Ends the open connection with all its requests.
    pub(super) async fn close(&self) {
        if let Some(open) = self.open.lock().await.take() {
            let _broken = open.socket.shutdown(Shutdown::Both);
        }
    }

    /// Returns the full URI of a path. All servers accept the name of the first one.
    pub(super) fn uri(&self, path: &str) -> String {
        format!("https://{}{path}", self.servers.first())
    }

    /// Sends a request and returns once the response headers have arrived.
    pub(super) async fn send(&self, mut request: Request<Body>) -> Result<Response<Incoming>, ApiError> {
        if let Some(token) = &self.token {
            request.headers_mut().insert(header::AUTHORIZATION, token.clone());
        }
        let mut sender = self.sender().await?;
        sender.send_request(request).await.map_err(lost)
    }

    /// Records whether a server could serve a request. After repeated failures, such as on a
    /// partitioned server, the client switches to the next server if there is one. Requests on the
    /// old connection end. So do watches, which would deliver only stale data.
    pub(super) async fn record_result(&self, server: &Authority, served: bool) {
        if served {
            self.failures.store(0, Ordering::Relaxed);
            return;
        }
        if self.failures.fetch_add(1, Ordering::Relaxed) + 1 < FAILOVER_THRESHOLD {
            return;
        }
        let mut open = self.open.lock().await;
        if self.servers.current() == *server {
            self.switch_server(&mut open);
        }
    }

    /// Switches from the current server to the next one, if there is one.
    pub(super) async fn fail_over(&self) {
        // Another task holds the lock while it connects to another server.
        if let Ok(mut open) = self.open.try_lock() {
            self.switch_server(&mut open);
        }
    }

    fn switch_server(&self, open: &mut Option<OpenConnection>) {
        if let [(server, _), (next, _), ..] = &self.servers.failover_order()[..]
            && let Some(old) = open.take_if(|open| open.opened_at.elapsed() > MIN_CONNECTION_AGE)
        {
            // A failed shutdown means that the connection is already broken.
            let _broken = old.socket.shutdown(Shutdown::Both);
            self.failures.store(0, Ordering::Relaxed);
            self.servers.set_current(next);
            tracing::warn!(%server, %next, "the server is unavailable: switching to another one");
        }
    }

    /// Connects unless a connection is open.
    pub(super) async fn ready(&self) -> Result<(), ApiError> {
        self.sender().await.map(drop)
    }

    async fn sender(&self) -> Result<SendRequest<Body>, ApiError> {
        let mut open = self.open.lock().await;
        if let Some(open) = open.as_ref().filter(|open| !open.sender.is_closed()) {
            return Ok(open.sender.clone());
        }
        let mut errors = Vec::new();
        for server in &self.servers.failover_order() {
            let timed_out = || {
                ApiError::Unavailable(format!("{} did not respond within {} s", server.0, CONNECT_TIMEOUT.as_secs()))
            };
            match tokio::time::timeout(CONNECT_TIMEOUT, self.connect(server)).await.unwrap_or_else(|_| Err(timed_out()))
            {
                Ok(connected) => {
                    self.servers.set_current(&server.0);
                    return Ok(open.insert(connected).sender.clone());
                }
                Err(error) => errors.push(error.to_string()),
            }
        }
        Err(ApiError::Unavailable(errors.join("; ")))
    }

    async fn connect(&self, (authority, name): &Server) -> Result<OpenConnection, ApiError> {
        let fail = |e: &dyn std::fmt::Display| ApiError::Unavailable(format!("cannot reach {authority}: {e}"));
        let host = authority.host().trim_start_matches('[').trim_end_matches(']');
        let stream = dial(host, authority.port_u16().unwrap_or(443)).await.map_err(|e| fail(&e))?;
        stream.set_nodelay(true).map_err(|e| fail(&e))?;
        let stream = stream.into_std().map_err(|e| fail(&e))?;
        let socket = stream.try_clone().map_err(|e| fail(&e))?;
        let stream = TcpStream::from_std(stream).map_err(|e| fail(&e))?;
        let tls = self.tls.read().clone();
        let stream = TlsConnector::from(tls).connect(name.clone(), stream).await;
        let stream = stream.map_err(|e| ApiError::Unavailable(handshake_message(authority.as_ref(), host, &e)))?;
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_INTERVAL)
            .adaptive_window(true)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(|e| fail(&e))?;
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "connection to the API lost");
            }
        });
        Ok(OpenConnection { sender, opened_at: Instant::now(), socket })
    }
}

/// Resolves a host anew, and connects to one of its addresses. They share the time, since a name may lead to several
/// servers, of which the first may be switched off.
async fn dial(host: &str, port: u16) -> std::io::Result<TcpStream> {
    let addresses: Vec<SocketAddr> = tokio::net::lookup_host((host, port)).await?.collect();
    let (last, others) = addresses.split_last().ok_or(std::io::ErrorKind::AddrNotAvailable)?;
    let share = CONNECT_TIMEOUT / u32::try_from(addresses.len()).unwrap_or(u32::MAX);
    for address in others {
        if let Ok(Ok(stream)) = tokio::time::timeout(share, TcpStream::connect(*address)).await {
            return Ok(stream);
        }
    }
    TcpStream::connect(*last).await
}

/// Returns the message for a failed handshake.
fn handshake_message(server: &str, host: &str, reason: &std::io::Error) -> String {
    match reason.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::General(rejection)) => format!("{server}: {rejection}"),
        Some(Error::InvalidCertificate(CertificateError::BadSignature | CertificateError::UnknownIssuer)) => {
            format!("{server} belongs to another cluster: its certificate is not signed by the expected CA ({reason})")
        }
        Some(Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. })) => format!(
            "{server}: the server's certificate is not valid for this address: start the server with --tls-san {host}, \
                or connect to an address in the certificate ({reason})"
        ),
        _ => format!("cannot reach {server}: {reason}"),
    }
}
