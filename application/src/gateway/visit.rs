//! A visit: one request that a node sends through the gateway's code to a chosen pod, as a visitor's browser would.
//!
//! A visit brings its own routing entries and names its pod. So a release can try a route that is not published yet, on
//! a pod that receives no traffic yet.

use super::audience::is_out_of_reach;
use super::entry::{Entry, ServiceRef};
use super::rule::Filter;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::{SocketAddr, SocketAddrV4};
use std::time::Duration;
use steersman_domain::{Str, Uid};

/// The time limit for the response headers, including all redirects.
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for the WebSocket handshake that follows an unsuccessful request.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest time that a node needs for a visit.
pub const MAX_DURATION: Duration = RESPONSE_TIMEOUT.saturating_add(HANDSHAKE_TIMEOUT);

/// A GET request for a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visit {
    /// The hostname.
    pub host: Str,
    /// The path, which may have a query.
    pub path: Str,
    /// True if visitors use HTTPS.
    pub is_secure: bool,
    /// The routing entries as JSON. They stay text until a node runs the visit, because decoding compiles their
    /// regular expressions, and users can send trials to a server.
    pub entries: Vec<String>,
    /// The Service port whose requests go to `pod`.
    pub service: ServiceRef,
    /// A pod on the node that runs the visit.
    pub pod: Uid,
    /// The pod's address, with the target port of the Service.
    pub address: SocketAddrV4,
}

impl Visit {
    /// Returns whether a redirect to a hostname, in lower case, would send the site's visitors where they cannot go.
    pub fn is_internal(&self, host: &str) -> bool {
        let own_names = [self.address.ip().to_string(), format!("{}.{}", self.service.name, self.service.namespace)];
        self.host != host && (own_names.iter().any(|own| own == host) || is_out_of_reach(host, &self.host))
    }
}

/// What a visitor gets, after following the redirects within the project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Response {
    /// A status from a pod, or a redirect to another site.
    Status(u16),
    /// The gateway's own error message, for example because no rule matches.
    GatewayError(String),
    /// The pod does not accept connections on this port.
    Refused {
        /// The target port of the Service.
        port: u16,
        /// The TCP addresses that the pod listens on instead, if its node reports them.
        listening: Vec<SocketAddr>,
    },
    /// The pod closed the connection, or does not speak HTTP.
    Broken,
    /// No response arrived within [`RESPONSE_TIMEOUT`].
    TimedOut,
    /// The redirects never end.
    RedirectLoop,
}

/// The result of a [`Visit`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VisitResult {
    /// The response to the plain request.
    pub response: Response,
    /// True if the plain request did not succeed, but the same URL accepts a WebSocket handshake.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accepts_websocket: bool,
    /// The origin that the response redirects to, such as `http://localhost:8000`, if visitors cannot reach it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub internal_redirect: Option<String>,
}

impl Response {
    /// Returns whether this is a page or a redirect.
    pub fn is_success(&self) -> bool {
        matches!(self, Response::Status(..400))
    }
}

impl From<Response> for VisitResult {
    fn from(response: Response) -> Self {
        VisitResult { response, accepts_websocket: false, internal_redirect: None }
    }
}

/// Completes a sentence that begins with the request, such as "GET https://shop.example/".
impl fmt::Display for VisitResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(origin) = &self.internal_redirect {
            return write!(f, "redirected to {origin}, which visitors cannot reach");
        }
        match &self.response {
            _ if self.accepts_websocket => write!(f, "accepted a WebSocket"),
            Response::Status(status) => write!(f, "returned {status}"),
            Response::GatewayError(message) => write!(f, "failed at the gateway ({message})"),
            Response::Refused { port, listening } if listening.is_empty() => {
                write!(f, "was refused (nothing listens on port {port})")
            }
            Response::Refused { port, listening } => {
                let addresses = Vec::from_iter(listening.iter().map(SocketAddr::to_string)).join(", ");
                write!(f, "was refused (the pod listens on {addresses}, but has to listen on 0.0.0.0:{port})")
            }
            Response::Broken => write!(f, "got no valid HTTP response"),
            Response::TimedOut => write!(f, "got no response within {}s", RESPONSE_TIMEOUT.as_secs()),
            Response::RedirectLoop => write!(f, "ended in a redirect loop"),
        }
    }
}

/// Returns an entry for [`Visit::entries`].
///
/// It has no private keys or password hashes. It has no access rules either: a visit has no credentials, and the
/// gateway's own 401 would hide whatever the pod does.
pub(crate) fn encode_entry(entry: &Entry) -> String {
    let mut entry = Entry { certificates: Vec::new(), orders: Vec::new(), problems: Vec::new(), ..entry.clone() };
    entry.filters.retain(applies_to_visits);
    for rule in &mut entry.rules {
        rule.filters.retain(applies_to_visits);
        rule.backends.iter_mut().for_each(|backend| backend.filters.retain(applies_to_visits));
    }
    serde_json::to_string(&entry).expect("an entry has only text keys")
}

fn applies_to_visits(filter: &Filter) -> bool {
    !matches!(
        filter,
        Filter::Clients(..)
            | Filter::BasicAuth(..)
            | Filter::ExternalAuth(_)
            | Filter::RequireTls(_)
            | Filter::Mirror(..)
    )
}
