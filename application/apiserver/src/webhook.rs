//! Port for calls of admission and conversion webhooks.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{StatusCode, Uri};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::views::decode;
use steersman_domain::views::extensions::{ClientConfigSpec, ServiceReference};
use steersman_driver::api::Api;

const HTTPS_PORT: u16 = 443;

/// The way to the servers of webhooks.
#[async_trait::async_trait]
pub trait WebhookClient: Send + Sync {
    /// Posts a review and returns the JSON of the response. `api` has the endpoints of Services.
    ///
    /// # Errors
    /// When there is no successful response with JSON within the timeout.
    async fn post(
        &self,
        api: &Api,
        config: &ClientConfig,
        timeout: Duration,
        review: &Value,
    ) -> Result<Value, WebhookError>;
}

/// The reason why a call has failed, in the words of Go's client where users search for them.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WebhookError {
    /// The server cannot be found or reached, or its response is incomplete.
    #[error("{0}")]
    NoResponse(String),
    #[error("context deadline exceeded")]
    TimedOut,
    /// The response has an error status. `text` is the beginning of its body.
    #[error("the server responded with {status}: {text:?}")]
    Status { status: StatusCode, text: String },
    #[error("the response is not JSON: {0}")]
    NotJson(serde_json::Error),
}

/// The location of a server, and the certificates that identify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConfig {
    pub destination: Destination,
    pub port: u16,
    pub path: String,
    /// Certificates as PEM; empty for those of the system. `None` accepts any server.
    pub trusted: Option<Arc<[u8]>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// A DNS name or an IP address.
    Host(String),
    Service {
        namespace: String,
        name: String,
    },
}

impl ClientConfig {
    /// Parses `url` or `service`, and `caBundle`.
    pub fn parse(config: &Value) -> Result<Self, String> {
        let config: ClientConfigSpec = decode(config);
        let bundle = STANDARD.decode(&config.ca_bundle).map_err(|error| format!("caBundle: {error}"))?;
        let (destination, port, path) = match (config.url, config.service) {
            (Some(url), _) => {
                let uri = url.parse::<Uri>().ok().filter(|uri| uri.scheme_str() == Some("https"));
                let uri = uri.ok_or_else(|| format!("{url:?} is not a URL such as https://host:port/path"))?;
                let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
                (Destination::Host(host), uri.port_u16(), uri.path().to_owned())
            }
            (None, Some(ServiceReference { namespace, name, port, path })) => {
                (Destination::Service { namespace, name }, port, path)
            }
            (None, None) => return Err("exactly one of url or service is required".into()),
        };
        Ok(ClientConfig {
            destination,
            port: port.unwrap_or(HTTPS_PORT),
            path: clean(&path),
            trusted: Some(bundle.into()),
        })
    }

    /// Returns the name that the certificate of the server must have.
    pub fn server_name(&self) -> String {
        match &self.destination {
            Destination::Host(host) => host.clone(),
            Destination::Service { namespace, name } => format!("{name}.{namespace}.svc"),
        }
    }

    /// Returns the path and the query for a review. The query tells the server how long its caller waits.
    pub fn review_path(&self, timeout: Duration) -> String {
        format!("{}?timeout={}s", self.path, timeout.as_secs())
    }

    /// Returns the message for a review that has failed. It names the request, as Go's client does.
    pub(crate) fn describe_failure(&self, timeout: Duration, error: &WebhookError) -> String {
        format!("Post \"https://{}{}\": {error}", self.authority(), self.review_path(timeout))
    }

    pub fn authority(&self) -> String {
        let name = self.server_name();
        if name.contains(':') { format!("[{name}]:{}", self.port) } else { format!("{name}:{}", self.port) }
    }
}

/// Removes empty segments. envtest writes `https://host:port//path`, which Go's servers would redirect.
fn clean(path: &str) -> String {
    let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty() && *segment != ".").collect();
    format!("/{}{}", segments.join("/"), if path.ends_with('/') && !segments.is_empty() { "/" } else { "" })
}
