//! The `clientConfig` of a webhook.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Uri;
use serde_json::Value;
use std::sync::Arc;

const HTTPS_PORT: u16 = 443;

/// The location of a server, and the certificates that identify it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClientConfig {
    pub(crate) destination: Destination,
    pub(crate) port: u16,
    pub(crate) path: String,
    /// Certificates as PEM; empty for those of the system. `None` accepts any server.
    pub(crate) trusted: Option<Arc<[u8]>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// A DNS name or an IP address.
    Host(String),
    Service {
        namespace: String,
        name: String,
    },
}

impl ClientConfig {
    /// Parses `url` or `service`, and `caBundle`.
    pub(crate) fn parse(config: &Value) -> Result<Self, String> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let bundle = STANDARD.decode(text(&config["caBundle"])).map_err(|error| format!("caBundle: {error}"))?;
        let (destination, port, path) = match (config["url"].as_str(), &config["service"]) {
            (Some(url), _) => {
                let uri = url.parse::<Uri>().ok().filter(|uri| uri.scheme_str() == Some("https"));
                let uri = uri.ok_or_else(|| format!("{url:?} is not a URL such as https://host:port/path"))?;
                let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
                (Destination::Host(host), uri.port_u16(), uri.path().to_owned())
            }
            (None, service) if service.is_object() => {
                let destination =
                    Destination::Service { namespace: text(&service["namespace"]), name: text(&service["name"]) };
                (destination, service["port"].as_u64().and_then(|port| port.try_into().ok()), text(&service["path"]))
            }
            (None, _) => return Err("exactly one of url or service is required".into()),
        };
        Ok(ClientConfig {
            destination,
            port: port.unwrap_or(HTTPS_PORT),
            path: clean(&path),
            trusted: Some(bundle.into()),
        })
    }

    /// Returns the name that the certificate of the server must have.
    pub(super) fn server_name(&self) -> String {
        match &self.destination {
            Destination::Host(host) => host.clone(),
            Destination::Service { namespace, name } => format!("{name}.{namespace}.svc"),
        }
    }

    pub(crate) fn authority(&self) -> String {
        let name = self.server_name();
        if name.contains(':') { format!("[{name}]:{}", self.port) } else { format!("{name}:{}", self.port) }
    }
}

/// Removes empty segments. envtest writes `https://host:port//path`, which Go's servers would redirect.
fn clean(path: &str) -> String {
    let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty() && *segment != ".").collect();
    format!("/{}{}", segments.join("/"), if path.ends_with('/') && !segments.is_empty() { "/" } else { "" })
}
