//! Requests to registries: redirects, timeouts, and errors that name their remedy.

use super::confinement::TrustedServers;
use super::settings::ImageSettings;
use super::trust::{Certificates, explain};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, header};
use http_body_util::BodyExt as _;
use std::collections::BTreeMap;
use std::error::Error as _;
use std::io::ErrorKind;
use std::sync::OnceLock;
use std::time::Duration;
use steersman_network::outbound::{self, Client, MAX_REDIRECTS, Proxies, port};

/// Maximum size of a token, an error or the text of a redirect.
pub(super) const MAX_MESSAGE_BYTES: usize = 256 * 1024;
/// Time for which a connection is used again. A firewall may forget an idle one without a notice.
const MAX_IDLE: Duration = Duration::from_secs(20);
const USER_AGENT: &str = concat!("steersman/", env!("CARGO_PKG_VERSION"));

/// The body of a response. Once it is read to its end, its connection serves other requests.
pub(super) type Body = hyper::body::Incoming;

/// Scheme, host and port of a server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin(String);

impl Origin {
    pub(super) fn of(uri: &Uri) -> Self {
        Origin(format!("{}://{}:{}", uri.scheme_str().unwrap_or_default(), uri.host().unwrap_or_default(), port(uri)))
    }
}

/// Marks a response whose content no error may show.
#[derive(Clone, Copy, Debug)]
struct Untrusted;

/// Returns whether an error may show the content of a response.
pub(super) fn may_quote(response: &Response<Body>) -> bool {
    response.extensions().get::<Untrusted>().is_none()
}

/// The host and port that a response came from, if a redirect led away from the requested server.
#[derive(Clone, Debug)]
struct RedirectTarget(String);

pub(super) fn redirect_target(response: &Response<Body>) -> Option<&str> {
    response.extensions().get::<RedirectTarget>().map(|target| target.0.as_str())
}

/// The reason why a request has no response.
#[derive(Debug, thiserror::Error)]
pub(super) enum HttpError {
    #[error("the server does not speak TLS: if it serves plain HTTP, set --insecure-registry")]
    NotTls,
    #[error("the connection was closed during the TLS handshake")]
    HandshakeClosed,
    #[error("redirected to {host}, which failed: {reason}")]
    Redirected { host: String, reason: String },
    #[error("{0}")]
    Other(String),
}

impl HttpError {
    fn after_redirect(self, host: String) -> Self {
        let reason = match self {
            // The redirect chose the scheme, so --insecure-registry would not help.
            HttpError::NotTls => "the server does not speak TLS".to_owned(),
            other => other.to_string(),
        };
        HttpError::Redirected { host, reason }
    }

    fn of_body(error: &hyper::Error) -> Self {
        let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
        let is_closed = causes.any(|cause| {
            cause.downcast_ref::<std::io::Error>().is_some_and(|cause| cause.kind() == ErrorKind::UnexpectedEof)
        });
        if is_closed {
            return HttpError::Other("the connection was closed".into());
        }
        outbound::Error::of_exchange(error).into()
    }
}

impl From<outbound::Error> for HttpError {
    fn from(error: outbound::Error) -> Self {
        use outbound::Error::{Dial, Handshake, HostAddress};
        match (&error, error.tls_cause()) {
            (Handshake(_), Some(rustls::Error::InvalidMessage(_))) => HttpError::NotTls,
            (_, Some(cause)) => HttpError::Other(explain(cause)),
            (Handshake(cause), None) if cause.kind() == ErrorKind::UnexpectedEof => HttpError::HandshakeClosed,
            (Handshake(cause), None) => HttpError::Other(format!("TLS: {cause}")),
            (Dial { reason, .. }, None) => HttpError::Other(format!("cannot connect: {reason}")),
            (HostAddress { address }, None) => HttpError::Other(format!(
                "{error}, which is closed to this pod: if a registry runs there, start the node with \
                 --insecure-registry {address}"
            )),
            (_, None) => HttpError::Other(error.to_string()),
        }
    }
}

/// The client of one pull from one server. Certificates are read again for each, and take no memory in between.
pub(super) struct Http {
    client: Client,
    trusted: TrustedServers,
    timeout: Duration,
    layer_timeout: Duration,
}

/// Selects the read timeout for a registry request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Patience {
    Usual,
    /// Until the first byte of a layer has arrived.
    LayerStart,
}

impl Http {
    pub(super) fn new(
        certificates: Certificates,
        proxies: Proxies,
        trusted: TrustedServers,
        settings: &ImageSettings,
    ) -> Self {
        let ImageSettings { timeout, layer_timeout, .. } = *settings;
        let tls = OnceLock::new();
        let client = Client::builder(move || {
            tls.get_or_init(|| certificates.tls_config()).clone().map_err(outbound::Error::Configuration)
        });
        // The timeout of the request is to come first. This one ends a connection that is opened in the background.
        let client = client.connect_timeout(timeout.saturating_mul(2));
        let exempt = trusted.clone();
        let client = client.avoid_host(move |url| exempt.contains(url));
        Http {
            client: client.proxies(proxies).dial_timeout(timeout).idle_timeout(MAX_IDLE).build(),
            trusted,
            timeout,
            layer_timeout,
        }
    }

    /// Returns whether the pull is for a pod that is not trusted with its host.
    pub(super) fn is_confined(&self) -> bool {
        !matches!(self.trusted, TrustedServers::All)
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
        patience: Patience,
    ) -> Result<Response<Body>, HttpError> {
        let requested = Origin::of(&uri);
        for _ in 0..=MAX_REDIRECTS {
            let mut request = Request::new(body.clone());
            let origin = Origin::of(&uri);
            *request.method_mut() = method.clone();
            *request.uri_mut() = uri.clone();
            *request.headers_mut() = headers.clone();
            request.headers_mut().insert(header::USER_AGENT, HeaderValue::from_static(USER_AGENT));
            request
                .headers_mut()
                .extend(authorizations.get(&origin).map(|value| (header::AUTHORIZATION, value.clone())));
            let target = uri.authority().filter(|_| origin != requested).map(ToString::to_string);
            let mut response = match (self.within_timeout(patience, self.exchange(request)).await, &target) {
                (Err(error), Some(host)) => return Err(error.after_redirect(host.clone())),
                (sent, _) => sent?,
            };
            if let Some(host) = target {
                response.extensions_mut().insert(RedirectTarget(host));
            }
            response.extensions_mut().insert(origin);
            if !self.trusted.contains(&uri) {
                response.extensions_mut().insert(Untrusted);
            }
            let location = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok());
            let Some(location) = location.filter(|_| response.status().is_redirection() && body.is_empty()) else {
                return Ok(response);
            };
            uri = outbound::resolve_redirect(&uri, location)
                .ok_or_else(|| HttpError::Other("invalid redirect".into()))?;
            self.discard(response).await;
        }
        Err(HttpError::Other(format!("more than {MAX_REDIRECTS} redirects")))
    }

    /// Returns the next part of a body, or `None` at its end.
    pub(super) async fn chunk(&self, body: &mut Body, patience: Patience) -> Result<Option<Bytes>, HttpError> {
        let frame = self.within_timeout(patience, async { Ok(body.frame().await) }).await?;
        let frame = frame.transpose().map_err(|error| HttpError::of_body(&error))?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    /// Returns a small body. All of it must arrive within the timeout.
    pub(super) async fn read(&self, mut body: Body, max_bytes: usize) -> Result<Bytes, HttpError> {
        self.within_timeout(Patience::Usual, async {
            let mut bytes = Vec::new();
            while let Some(chunk) = self.chunk(&mut body, Patience::Usual).await? {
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

    async fn within_timeout<T>(
        &self,
        patience: Patience,
        work: impl Future<Output = Result<T, HttpError>>,
    ) -> Result<T, HttpError> {
        let timeout = match patience {
            Patience::Usual => self.timeout,
            Patience::LayerStart => self.layer_timeout,
        };
        let timed_out = |_| HttpError::Other(format!("no response within {timeout:?}"));
        tokio::time::timeout(timeout, work).await.map_err(timed_out)?
    }

    async fn exchange(&self, request: Request<Bytes>) -> Result<Response<Body>, HttpError> {
        match self.client.send(request.clone()).await {
            // The server may have closed a kept connection. No request of a pull changes anything, so it is sent again.
            Err(error) if error.may_be_sent() && error.tls_cause().is_none() => {
                Ok(self.client.send_on_new_connection(request).await?)
            }
            sent => Ok(sent?),
        }
    }
}
