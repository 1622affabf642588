//! The connections to the authority, and lookups of host names.

use super::periods::WEEK;
use bytes::Bytes;
use http::header::{RETRY_AFTER, USER_AGENT};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use instant_acme::{BodyWrapper, BytesResponse, HttpClient, Problem};
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use steersman_network::outbound::{self, Proxies};
use steersman_network::tls::{self, Trust};

/// The size of a response of the authority.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// The time for one lookup. All other orders wait for it.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The servers outside of the cluster.
#[async_trait::async_trait]
pub(super) trait Network: Send + Sync {
    /// Returns a client for the authority.
    fn authority(&self) -> Box<dyn HttpClient>;

    /// Returns whether the resolver of this host finds an address for a name.
    async fn has_address(&self, name: &str) -> bool;
}

/// The network of this host.
pub(super) struct HostNetwork;

#[async_trait::async_trait]
impl Network for HostNetwork {
    /// Each client reads the system's certificates again.
    fn authority(&self) -> Box<dyn HttpClient> {
        Box::new(Https::new(Trust::SystemAnd(Vec::new()), Proxies::from_environment()))
    }

    async fn has_address(&self, name: &str) -> bool {
        let lookup = tokio::net::lookup_host((name, 80));
        matches!(tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await, Ok(Ok(_)))
    }
}

/// The client for the authority.
#[derive(Clone)]
pub(super) struct Https(outbound::Client);

impl Https {
    pub(super) fn new(trust: Trust, proxies: Proxies) -> Self {
        let config = Arc::new(tls::client(trust).with_no_client_auth());
        Https(outbound::Client::builder(move || Ok(config.clone())).proxies(proxies).build())
    }

    async fn exchange(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, BoxError> {
        let (mut head, body) = request.into_parts();
        if !outbound::is_tls(&head.uri) {
            return Err("the URL must use https".into());
        }
        head.headers.insert(USER_AGENT, HeaderValue::from_static("steersman"));
        let request = Request::from_parts(head, body.collect().await?.to_bytes());
        // A request has a nonce, so it could not be repeated if the authority had just closed a kept connection.
        let (head, body) = self.0.send_on_new_connection(request).await?.into_parts();
        let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await?.to_bytes();
        unless_throttled(Response::from_parts(head, body))
    }
}

/// A refusal with the header `Retry-After`.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(super) struct Throttled {
    reason: String,
    pub(super) wait: Duration,
    /// True if the authority is unavailable, whatever the order.
    pub(super) is_outage: bool,
}

/// Turns a refusal with `Retry-After` into [`Throttled`], since the errors of instant-acme lack that header.
/// The wait is a week at most, which is the longest period of a limit of Let's Encrypt.
pub(super) fn unless_throttled(response: Response<Bytes>) -> Result<BytesResponse, BoxError> {
    let status = response.status();
    if matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE)
        && let Some(wait) = response.headers().get(RETRY_AFTER).and_then(parse_retry_after)
    {
        let reason = match serde_json::from_slice::<Problem>(response.body()) {
            Ok(problem) => problem.to_string(),
            Err(_) => format!("the certificate authority responded with {status}"),
        };
        let is_outage = status == StatusCode::SERVICE_UNAVAILABLE;
        return Err(Throttled { reason, wait: wait.min(WEEK), is_outage }.into());
    }
    Ok(response.map(Full::new).into())
}

/// Reads a number of seconds or a date (RFC 9110, section 10.2.3).
fn parse_retry_after(value: &HeaderValue) -> Option<Duration> {
    let text = value.to_str().ok()?;
    match text.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok(),
    }
}

impl HttpClient for Https {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let client = self.clone();
        Box::pin(async { client.exchange(request).await.map_err(instant_acme::Error::Other) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use instant_acme::{Account, NewAccount};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn the_authority_is_reached_through_the_proxy() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let proxy = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap().into());
            }
            stream.write_all(b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            head
        });
        let proxies = Proxies::from_variables(|name| (name == "HTTPS_PROXY").then(|| address.to_string()));
        let builder = Account::builder_with_http(Box::new(Https::new(Trust::Only(Vec::new()), proxies)));
        let new = NewAccount { contact: &[], terms_of_service_agreed: true, only_return_existing: false };
        let Err(error) = builder.create(&new, "https://acme.test/directory".into(), None).await else {
            panic!("the proxy refuses the tunnel");
        };
        assert!(error.to_string().contains("the proxy responded with 403 Forbidden"), "{error}");
        assert!(proxy.await.unwrap().starts_with("CONNECT acme.test:443 HTTP/1.1\r\n"));
    }
}
