//! Requests to registries: TLS, the proxy in `HTTPS_PROXY`, redirects and timeouts. A pull makes few
//! requests, so each has its own connection.

use super::settings::ImageSettings;
use super::trust::tls_config;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// Has a directory with the authorities of each private registry.
const DOCKER_CERTIFICATES: &str = "/etc/docker/certs.d";
/// As in Go's client.
const MAX_REDIRECTS: usize = 10;
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(300);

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
    HttpError::Other(error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}")))
}

/// The client of one pull. Certificates are read again for each, and take no memory in between.
pub(super) struct Http {
    ca_files: Vec<PathBuf>,
    tls: OnceLock<Result<Arc<rustls::ClientConfig>, String>>,
    proxies: Matcher,
    timeout: Duration,
}

/// Returns whether a host name or address is that of this host's loopback interface.
pub(super) fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

impl Http {
    pub(super) fn new(settings: &ImageSettings, registry: &str) -> Self {
        let docker = std::fs::read_dir(Path::new(DOCKER_CERTIFICATES).join(registry)).into_iter().flatten().flatten();
        let docker = docker.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|end| end == "crt"));
        let ca_files = settings.ca_files.iter().cloned().chain(docker).collect();
        Http { ca_files, tls: OnceLock::new(), proxies: Matcher::from_env(), timeout: settings.timeout }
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
    ) -> Result<Response<Incoming>, HttpError> {
        for _ in 0..=MAX_REDIRECTS {
            let (mut request, origin) = (Request::new(Full::new(body.clone())), Origin::of(&uri));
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
        }
        Err(HttpError::Other(format!("more than {MAX_REDIRECTS} redirects")))
    }

    /// Returns the next part of a body, or `None` at its end.
    pub(super) async fn chunk(&self, body: &mut Incoming) -> Result<Option<Bytes>, HttpError> {
        let frame = self.within_timeout(async { body.frame().await.transpose().map_err(other) }).await?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    /// Returns a small body. All of it must arrive within the timeout.
    pub(super) async fn read(&self, body: Incoming, max_bytes: usize) -> Result<Bytes, HttpError> {
        let collected = async {
            let collected = http_body_util::Limited::new(body, max_bytes).collect().await;
            collected.map_err(|error| {
                HttpError::Other(format!("cannot read a response of up to {max_bytes} bytes: {error}"))
            })
        };
        Ok(self.within_timeout(collected).await?.to_bytes())
    }

    async fn within_timeout<T>(&self, work: impl Future<Output = Result<T, HttpError>>) -> Result<T, HttpError> {
        let timed_out = |_| HttpError::Other(format!("no response within {:?}", self.timeout));
        tokio::time::timeout(self.timeout, work).await.map_err(timed_out)?
    }

    async fn exchange(&self, uri: &Uri, mut request: Request<Full<Bytes>>) -> Result<Response<Incoming>, HttpError> {
        let (host, is_tls) = (uri.host().unwrap_or_default(), uri.scheme_str() == Some("https"));
        let proxy = if is_loopback(host) { None } else { self.proxies.intercept(uri) };
        let mut stream = connect(proxy.as_ref().map_or(uri, Intercept::uri)).await.map_err(|error| {
            HttpError::Other(format!("cannot connect{}: {error}", if proxy.is_some() { " to the proxy" } else { "" }))
        })?;
        *request.uri_mut() = uri.path_and_query().map_or("/", |path| path.as_str()).parse().map_err(other)?;
        let headers = request.headers_mut();
        headers
            .insert(header::HOST, uri.authority().map_or("", |authority| authority.as_str()).parse().map_err(other)?);
        headers.insert(header::USER_AGENT, concat!("steersman/", env!("CARGO_PKG_VERSION")).parse().map_err(other)?);
        match proxy {
            Some(proxy) if is_tls => stream = tunnel(stream, &proxy, &format!("{host}:{}", port(uri))).await?,
            Some(proxy) => {
                headers.extend(proxy.basic_auth().map(|account| (header::PROXY_AUTHORIZATION, account.clone())));
                *request.uri_mut() = uri.clone();
            }
            None => {}
        }
        if is_tls {
            stream = self.encrypt(stream, host).await?;
        }
        send_once(stream, request).await
    }

    async fn encrypt(&self, stream: Box<dyn Stream>, host: &str) -> Result<Box<dyn Stream>, HttpError> {
        let config = self.tls.get_or_init(|| tls_config(&self.ca_files)).clone().map_err(HttpError::Other)?;
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(other)?;
        match tokio_rustls::TlsConnector::from(config).connect(name, stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(match error.get_ref().and_then(|inner| inner.downcast_ref()) {
                Some(rustls::Error::InvalidMessage(_)) => HttpError::NotTls,
                None if error.kind() == std::io::ErrorKind::UnexpectedEof => HttpError::NotTls,
                Some(rustls::Error::InvalidCertificate(_)) => {
                    HttpError::Other(format!("{error}: for a private authority, set --registry-ca"))
                }
                _ => HttpError::Other(format!("TLS: {error}")),
            }),
        }
    }
}

fn port(uri: &Uri) -> u16 {
    uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 })
}

/// Connects to the first address that responds. A route that drops packets only delays the next one.
async fn connect(uri: &Uri) -> std::io::Result<Box<dyn Stream>> {
    let addresses =
        tokio::net::lookup_host((uri.host().unwrap_or_default().trim_matches(['[', ']']), port(uri))).await?;
    let (mut addresses, mut attempts) = (Vec::from_iter(addresses).into_iter(), JoinSet::new());
    let mut failure = std::io::Error::other("the host has no address");
    loop {
        addresses.next().into_iter().for_each(|address| _ = attempts.spawn(TcpStream::connect(address)));
        match tokio::time::timeout(NEXT_ADDRESS_DELAY, attempts.join_next()).await {
            Ok(Some(joined)) => match joined? {
                Ok(stream) => return stream.set_nodelay(true).map(|()| Box::new(stream) as _),
                Err(error) => failure = error,
            },
            Ok(None) => return Err(failure),
            Err(_) => {}
        }
    }
}

async fn send_once(stream: Box<dyn Stream>, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, HttpError> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(other)?;
    // It ends when the response is dropped.
    tokio::spawn(connection.with_upgrades());
    sender.send_request(request).await.map_err(other)
}

async fn tunnel(stream: Box<dyn Stream>, proxy: &Intercept, target: &str) -> Result<Box<dyn Stream>, HttpError> {
    let mut request = Request::connect(target).header(header::HOST, target).body(Full::default()).map_err(other)?;
    request.headers_mut().extend(proxy.basic_auth().map(|account| (header::PROXY_AUTHORIZATION, account.clone())));
    let response = send_once(stream, request).await?;
    if !response.status().is_success() {
        return Err(HttpError::Other(format!("the proxy responded with {}", response.status())));
    }
    Ok(Box::new(TokioIo::new(hyper::upgrade::on(response).await.map_err(other)?)))
}

/// Resolves the target of a redirect.
fn resolve(base: &Uri, location: &str) -> Option<Uri> {
    let (scheme, authority) = (base.scheme_str()?, base.authority()?);
    let absolute = match location {
        _ if location.starts_with("http://") || location.starts_with("https://") => location.to_owned(),
        _ if location.starts_with("//") => format!("{scheme}:{location}"),
        _ if location.starts_with('/') => format!("{scheme}://{authority}{location}"),
        _ => format!("{scheme}://{authority}{}/{location}", base.path().rsplit_once('/')?.0),
    };
    absolute.parse().ok()
}
