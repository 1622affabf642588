//! The HTTP/1.1 client for the servers of other programs: registries, webhooks, OIDC providers, ACME authorities,
//! probed pods, and the API as `steer` calls it.
//!
//! The protocol, the pool and the race of IPv4 and IPv6 (Happy Eyeballs) are those of hyper-util. Callers bring
//! their certificates, follow redirects, and limit the time and the size of a response, since each has its own rules
//! for these.

mod connection;
mod connector;
mod error;
pub(crate) mod host_addresses;
mod proxies;
#[cfg(test)]
mod tests;

use bytes::Bytes;
pub use connection::Stream;
use connector::Connector;
pub use connector::Dial;
pub use error::Error;
pub use host_addresses::is_host_loopback;
use http::{HeaderValue, Request, Response, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::client::legacy;
use hyper_util::rt::{TokioExecutor, TokioTimer};
pub use proxies::{Proxies, is_loopback, is_tls, port};
use rustls::ClientConfig;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The time for which an idle connection is kept unless the caller sets another, as in Go's client.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// The redirects that a caller follows for one request, as in Go's client.
pub const MAX_REDIRECTS: usize = 10;
/// The idle connections that are kept for one server, as in client-go.
const MAX_IDLE_CONNECTIONS: usize = 25;

/// The settings of a [`Client`].
#[must_use]
pub struct Builder {
    connector: Connector,
    idle_timeout: Duration,
}

impl Builder {
    /// Sends requests through these proxies. Without this call, a client uses none.
    pub fn proxies(mut self, proxies: Proxies) -> Self {
        self.connector.proxies = proxies;
        self
    }

    /// Sets the name that the certificate of a server must have, in place of the host of the URL.
    pub fn server_name(mut self, name: String) -> Self {
        self.connector.server_name = Some(name);
        self
    }

    /// Limits the time for a TCP connection. The addresses of one family share this time.
    pub fn dial_timeout(mut self, timeout: Duration) -> Self {
        self.connector.dial_timeout = Some(timeout);
        self
    }

    /// Limits the time for all steps of a new connection: the lookup, TCP, the tunnel of a proxy, and TLS.
    ///
    /// A client that calls [`Client::send`] needs this limit. If a kept connection becomes free while a new one is
    /// being opened, the new one is completed in the background, where the timeout of the request does not end it.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connector.connect_timeout = Some(timeout);
        self
    }

    /// Sets the time for which an idle connection is kept.
    pub fn idle_timeout(mut self, timeout: Duration) -> Self {
        self.idle_timeout = timeout;
        self
    }

    /// Refuses the servers on the loopback of this host and at link-local addresses, unless `is_exempt` accepts their
    /// URL. It is meant for requests whose target a user has chosen. A proxy resolves names itself, so behind one this
    /// applies only to URLs with an address.
    pub fn avoid_host(mut self, is_exempt: impl Fn(&Uri) -> bool + Send + Sync + 'static) -> Self {
        self.connector.may_reach_host = Box::new(is_exempt);
        self
    }

    /// Takes connections from `dial`, whatever the URL says.
    pub fn dial(mut self, dial: impl Dial + 'static) -> Self {
        self.connector.dial = Some(Arc::new(dial));
        self
    }

    /// Returns the client. It opens no connection yet.
    pub fn build(self) -> Client {
        let connector = Arc::new(self.connector);
        let pooled = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(self.idle_timeout)
            .pool_max_idle_per_host(MAX_IDLE_CONNECTIONS)
            .build(connector::Service { connector: connector.clone(), is_pooled: true });
        let unpooled = legacy::Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(0)
            .build(connector::Service { connector: connector.clone(), is_pooled: false });
        Client(Arc::new(Shared { connector, pooled, unpooled }))
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").finish_non_exhaustive()
    }
}

/// A client with a pool of connections, which its clones share.
#[derive(Clone)]
pub struct Client(Arc<Shared>);

struct Shared {
    connector: Arc<Connector>,
    pooled: legacy::Client<connector::Service, Full<Bytes>>,
    unpooled: legacy::Client<connector::Service, Full<Bytes>>,
}

impl Client {
    /// Begins the settings of a client. `tls` is called for each new connection to an `https` URL, so a client that
    /// needs no TLS reads no certificates.
    pub fn builder(tls: impl Fn() -> Result<Arc<ClientConfig>, Error> + Send + Sync + 'static) -> Builder {
        Builder { connector: Connector::new(Box::new(tls)), idle_timeout: IDLE_TIMEOUT }
    }

    /// Sends a request with an absolute URL, and returns once the headers of the response have arrived. The
    /// connection serves other requests after the body has been read.
    ///
    /// # Errors
    /// When no response arrives. A request that a server may have received is never sent again.
    pub async fn send(&self, request: Request<Bytes>) -> Result<Response<Incoming>, Error> {
        // A task of its own returns a connection to the pool. If the caller has just read a response to its end, that
        // task must run first, or this request would open a second connection.
        tokio::task::yield_now().await;
        let response = self.0.pooled.request(self.complete(request));
        Ok(response.await?)
    }

    /// Like [`Client::send`], on a connection that serves only this request.
    ///
    /// # Errors
    /// When no response arrives.
    pub async fn send_on_new_connection(&self, request: Request<Bytes>) -> Result<Response<Incoming>, Error> {
        let response = self.0.unpooled.request(self.complete(request));
        Ok(response.await?)
    }

    /// Adds the headers that follow from the URL.
    fn complete(&self, request: Request<Bytes>) -> Request<Full<Bytes>> {
        let (mut head, body) = request.into_parts();
        // hyper-util would leave out a default port, which may be part of the signature of a URL.
        let host = head.uri.authority().and_then(|authority| authority.as_str().rsplit('@').next());
        if let Some(host) = host.and_then(|host| HeaderValue::from_str(host).ok()) {
            head.headers.entry(header::HOST).or_insert(host);
        }
        // With TLS, the proxy gets the account when the tunnel is opened, and the server must not see it.
        if !is_tls(&head.uri)
            && let Some(proxy) = self.0.connector.proxies.for_url(&head.uri)
            && let Some(account) = proxy.basic_auth()
        {
            head.headers.insert(header::PROXY_AUTHORIZATION, account.clone());
        }
        Request::from_parts(head, Full::new(body))
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

/// Returns the URL to which the header `Location` of a response for `base` leads.
pub fn resolve_redirect(base: &Uri, location: &str) -> Option<Uri> {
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
