//! The steps of a new connection: TCP, the tunnel of a proxy, and TLS.

use super::connection::{Connection, Stream};
use super::error::Error;
use super::host_addresses::{is_host_loopback, is_link_local_or_metadata};
use super::proxies::{Proxies, is_tls, port};
use bytes::Bytes;
use http::{Request, Uri, header};
use http_body_util::Empty;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::convert::Infallible;
use std::error::Error as StdError;
use std::future::{Ready, ready};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio_rustls::TlsConnector;
use tower_service::Service as _;

type TlsSource = Box<dyn Fn() -> Result<Arc<ClientConfig>, Error> + Send + Sync>;

/// A source of connections, for a server that the host's own sockets may not reach.
#[async_trait::async_trait]
pub trait Dial: Send + Sync {
    /// Opens a connection to the server.
    async fn dial(&self) -> io::Result<Box<dyn Stream>>;
}

/// The settings for the connections of one client.
pub(super) struct Connector {
    tls: TlsSource,
    pub(super) server_name: Option<String>,
    pub(super) proxies: Proxies,
    pub(super) dial: Option<Arc<dyn Dial>>,
    /// Decides whether the server of a URL may be at a loopback or link-local address.
    pub(super) may_reach_host: Box<dyn Fn(&Uri) -> bool + Send + Sync>,
    pub(super) dial_timeout: Option<Duration>,
    pub(super) connect_timeout: Option<Duration>,
}

impl Connector {
    pub(super) fn new(tls: TlsSource) -> Self {
        Connector {
            tls,
            server_name: None,
            proxies: Proxies::default(),
            dial: None,
            may_reach_host: Box::new(|_| true),
            dial_timeout: None,
            connect_timeout: None,
        }
    }

    async fn connect(&self, url: &Uri, is_pooled: bool) -> Result<Connection, Error> {
        let proxy = self.proxies.for_url(url);
        if !is_tls(url) {
            let stream = self.dial(url, proxy.as_ref()).await?;
            return Ok(Connection::new(stream, proxy.is_some(), is_pooled));
        }
        let name = self.server_name(url)?;
        let tls = TlsConnector::from((self.tls)()?);
        let stream = self.dial(url, proxy.as_ref()).await?;
        let stream = match &proxy {
            Some(proxy) => tunnel(stream, proxy, &address(url)).await?,
            None => stream,
        };
        let stream = tls.connect(name, stream).await.map_err(|error| Error::Handshake(Arc::new(error)))?;
        Ok(Connection::new(Box::new(stream), false, is_pooled))
    }

    fn server_name(&self, url: &Uri) -> Result<ServerName<'static>, Error> {
        let name = self.server_name.as_deref().unwrap_or(host(url));
        ServerName::try_from(name.to_owned()).map_err(|error| Error::Configuration(error.to_string()))
    }

    /// Opens a TCP connection to the proxy if there is one, and otherwise to the server.
    async fn dial(&self, url: &Uri, proxy: Option<&Intercept>) -> Result<Box<dyn Stream>, Error> {
        let failed = |reason: String| Error::Dial { address: address(url), reason };
        match (proxy, &self.dial) {
            (Some(proxy), _) => {
                if let Ok(ip) = host(url).parse() {
                    self.check_address(url, ip)?;
                }
                self.dial_host(proxy.uri()).await.map_err(Error::ProxyUnreachable)
            }
            (None, Some(own)) => own.dial().await.map_err(|error| failed(error.to_string())),
            (None, None) if (self.may_reach_host)(url) => self.dial_host(url).await.map_err(failed),
            (None, None) => {
                let found = tokio::net::lookup_host((host(url), port(url))).await;
                let addresses: Vec<SocketAddr> = found.map_err(|error| failed(error.to_string()))?.collect();
                addresses.iter().try_for_each(|address| self.check_address(url, address.ip()))?;
                // A second lookup could return other addresses than those that were checked.
                let mut tcp = configure(HttpConnector::new_with_resolver(Resolved(addresses)), self.dial_timeout);
                Ok(Box::new(tcp.call(url.clone()).await.map_err(|error| failed(cause(&error)))?.into_inner()))
            }
        }
    }

    fn check_address(&self, url: &Uri, ip: IpAddr) -> Result<(), Error> {
        if (is_host_loopback(ip) || is_link_local_or_metadata(ip)) && !(self.may_reach_host)(url) {
            return Err(Error::HostAddress { address: address(url) });
        }
        Ok(())
    }

    async fn dial_host(&self, url: &Uri) -> Result<Box<dyn Stream>, String> {
        let connecting = configure(HttpConnector::new(), self.dial_timeout).call(url.clone());
        Ok(Box::new(connecting.await.map_err(|error| cause(&error))?.into_inner()))
    }
}

/// Returns the reason for a failed connection. The error itself names only the step, and its source is the error of
/// the system.
fn cause(error: &impl StdError) -> String {
    error.source().map_or_else(|| error.to_string(), ToString::to_string)
}

/// A resolver that returns the same addresses for every name.
#[derive(Clone)]
pub(super) struct Resolved(pub(super) Vec<SocketAddr>);

impl tower_service::Service<Name> for Resolved {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Name) -> Self::Future {
        ready(Ok(self.0.clone().into_iter()))
    }
}

/// Sets the options of TCP connections.
pub(super) fn configure<R>(mut tcp: HttpConnector<R>, timeout: Option<Duration>) -> HttpConnector<R> {
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(timeout);
    tcp
}

/// Returns the host of a URL, without the brackets around an IPv6 address.
fn host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

/// Returns the host and the port of a URL.
fn address(url: &Uri) -> String {
    format!("{}:{}", url.host().unwrap_or_default(), port(url))
}

/// Asks a proxy for a tunnel with CONNECT. hyper-util's `Tunnel` would drop the status of a refusal, by which a user
/// tells a forbidden host from an unreachable one.
async fn tunnel(stream: Box<dyn Stream>, proxy: &Intercept, target: &str) -> Result<Box<dyn Stream>, Error> {
    let mut request = Request::connect(target).header(header::HOST, target);
    if let Some(account) = proxy.basic_auth() {
        request = request.header(header::PROXY_AUTHORIZATION, account);
    }
    let request = request.body(Empty::<Bytes>::new()).map_err(|error| Error::Configuration(error.to_string()))?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(proxy_failed)?;
    // The task ends when it has handed over the tunnel, or when the sender and the response are dropped.
    tokio::spawn(connection.with_upgrades());
    let response = sender.send_request(request).await.map_err(proxy_failed)?;
    if !response.status().is_success() {
        return Err(Error::ProxyRefused(response.status()));
    }
    let tunnel = hyper::upgrade::on(response).await.map_err(proxy_failed)?;
    Ok(Box::new(TokioIo::new(tunnel)))
}

fn proxy_failed(error: hyper::Error) -> Error {
    Error::ProxyUnreachable(Error::of_exchange(&error).to_string())
}

/// A connector in the form that hyper-util's client calls.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) connector: Arc<Connector>,
    pub(super) is_pooled: bool,
}

impl tower_service::Service<Uri> for Service {
    type Response = TokioIo<Connection>;
    type Error = Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let Service { connector, is_pooled } = self.clone();
        Box::pin(async move {
            let connecting = Box::pin(connector.connect(&url, is_pooled));
            let connection = match connector.connect_timeout {
                Some(limit) => {
                    tokio::time::timeout(limit, connecting).await.map_err(|_| Error::ConnectTimeout(limit))?
                }
                None => connecting.await,
            };
            connection.map(TokioIo::new)
        })
    }
}
