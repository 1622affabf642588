//! A rule: the requests that it matches, their changes, and their backends.

use super::allowance::{Allowance, TooCostly};
use super::entry::ServiceRef;
use super::pattern::Pattern;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Str;

/// The text before the regular expression in a path of an Ingress.
const INGRESS_PATTERN_START: &str = "(?i)^(?:";

/// A rule of a route, or a path of an Ingress.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rule {
    /// The host name of an Ingress's rule. A route has none here, and uses the host names of its attachments.
    pub host: Option<Str>,
    /// The alternatives of which one must match.
    pub matches: Vec<Match>,
    /// The filters, in their order.
    pub filters: Vec<Filter>,
    /// The backends, of which one is chosen by weight.
    pub backends: Vec<Backend>,
    /// The time limits.
    pub timeouts: Timeouts,
    /// The cookie that keeps a client with its pod.
    pub cookie: Option<Box<Cookie>>,
    /// If set, the rule only lends its backends to another one with the same path.
    pub canary: Option<Box<Canary>>,
    /// True for a default backend, which comes after all other rules.
    pub is_default: bool,
}

/// The conditions that a request must all meet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Match {
    /// The path.
    pub path: PathMatch,
    /// The method.
    pub method: Option<Str>,
    /// The headers, with names in lower case.
    pub headers: Vec<Condition>,
    /// The parameters of the query.
    pub query: Vec<Condition>,
}

/// A condition for the path.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PathMatch {
    /// The whole path.
    Exact(Str),
    /// Its first segments.
    Prefix(Str),
    /// A pattern, and the length of the text that its author wrote. The pattern wins over a prefix that is shorter.
    Pattern(Pattern, usize),
}

impl PathMatch {
    /// Returns whether the condition holds only for challenges of ACME. Such a rule needs no authentication, as in
    /// ingress-nginx, because the authority has no credentials.
    pub fn is_for_challenges(&self) -> bool {
        let (PathMatch::Exact(path) | PathMatch::Prefix(path)) = self else { return false };
        path.strip_prefix("/.well-known/acme-challenge").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Returns the condition for a path of an Ingress that is a regular expression. As in ingress-nginx, it matches the
    /// start of a path, in any case.
    pub(crate) fn of_ingress_pattern(path: &str) -> Result<Self, String> {
        let pattern = Pattern::try_from(format!("{INGRESS_PATTERN_START}{path})"))?;
        Ok(PathMatch::Pattern(pattern, path.len()))
    }

    /// Returns the path as the author of an Ingress has written it.
    pub(crate) fn as_written(&self) -> &str {
        match self {
            PathMatch::Exact(path) | PathMatch::Prefix(path) => path,
            PathMatch::Pattern(pattern, _) => {
                let text = pattern.as_str();
                text.strip_prefix(INGRESS_PATTERN_START).and_then(|rest| rest.strip_suffix(')')).unwrap_or(text)
            }
        }
    }

    /// Returns a condition for all paths that an invalid pattern may mean: those with its literal start.
    pub fn around(pattern: &str) -> Self {
        let text = pattern.trim_start_matches('^');
        let first_operator = text.find(|character| "\\.+*?()|[]{}^$".contains(character)).unwrap_or(text.len());
        let (mut start, rest) = text.split_at(first_operator);
        // These operators can make the character before them optional, so a matching path may lack that character.
        if rest.starts_with(['?', '*', '{']) {
            start = &start[..start.floor_char_boundary(start.len().saturating_sub(1))];
        }
        match Pattern::try_from(format!("(?i)^{}", regex::escape(start))) {
            Ok(literal) => PathMatch::Pattern(literal, pattern.len()),
            Err(_) => PathMatch::default(),
        }
    }
}

impl Default for PathMatch {
    fn default() -> Self {
        PathMatch::Prefix("/".into())
    }
}

/// A condition for a header or a parameter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Condition {
    /// The name, and the value.
    Exact(Str, Str),
    /// The name, and a pattern for the value.
    Pattern(Str, Pattern),
}

impl Condition {
    /// Returns the name of the header or the parameter.
    pub fn name(&self) -> &str {
        let (Condition::Exact(name, _) | Condition::Pattern(name, _)) = self;
        name
    }

    /// Returns whether the condition holds for the value that a request has for its name.
    ///
    /// # Errors
    /// When the pattern takes more than the allowance.
    pub fn holds(&self, value: Option<&[u8]>, allowance: &mut Allowance) -> Result<bool, TooCostly> {
        let Some(value) = value else { return Ok(false) };
        match self {
            Condition::Exact(_, expected) => Ok(value == expected.as_bytes()),
            Condition::Pattern(_, pattern) => pattern.is_match(value, allowance),
        }
    }
}

/// A step that changes a request or its response, or responds itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Filter {
    /// Responds with a status and a reason.
    Fail(u16, String),
    /// Admits only the clients in these ranges, or with `false` all others.
    Clients(bool, Vec<RangeInclusive<Ipv4Addr>>),
    /// Redirects HTTP to HTTPS: always, or if an Ingress asks for TLS for the host.
    RequireTls(bool),
    /// Asks for a password: the realm, and the hash of each user.
    BasicAuth(Str, BTreeMap<Str, Str>),
    /// Asks a server whether the request may pass.
    ExternalAuth(Box<ExternalAuth>),
    /// Limits the bytes of the request's body.
    BodyLimit(u64),
    /// Changes the headers of the request.
    RequestHeaders(HeaderChanges),
    /// Changes the headers of the response.
    ResponseHeaders(HeaderChanges),
    /// Redirects to a changed form of the URL.
    Redirect(Box<Redirect>),
    /// Redirects with a status to a URL, which may have nginx's variables.
    RedirectTo(u16, String),
    /// Changes the host of the request.
    RewriteHost(Str),
    /// Changes the path of the request.
    RewritePath(PathChange),
    /// Sends a copy of a fraction of the requests to a backend.
    Mirror(Box<Target>, [u32; 2]),
    /// Responds to preflight requests, and adds the headers of CORS.
    Cors(Box<Cors>),
}

/// Changes of headers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HeaderChanges {
    /// The headers that replace those of their name.
    pub set: Vec<(Str, Str)>,
    /// The headers to append.
    pub add: Vec<(Str, Str)>,
    /// The names to remove.
    pub remove: Vec<Str>,
}

/// A change of a path.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PathChange {
    /// Replaces the whole path.
    Full(Str),
    /// Replaces the prefix that has matched.
    Prefix(Str),
    /// Replaces the whole path, with `$1` to `$9` for the groups of the pattern that has matched, and with
    /// nginx's variables. A URL in place of a path redirects the client.
    Template(Str),
}

/// A redirect. Parts that are not set stay.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Redirect {
    /// The status.
    pub status: u16,
    /// `http` or `https`.
    pub scheme: Option<Str>,
    /// The host name.
    pub host: Option<Str>,
    /// The port. If only the scheme is set, the port is the default port of that scheme.
    pub port: Option<u16>,
    /// The change of the path.
    pub path: Option<PathChange>,
}

/// The requests that pages of other origins may make. `*` stands for all.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cors {
    /// The origins, whose hosts may start with a wildcard.
    pub origins: Vec<Str>,
    /// The methods, separated by commas.
    pub methods: Str,
    /// The headers of requests.
    pub headers: Str,
    /// The headers of responses that scripts may read.
    pub exposed: Str,
    /// True if requests may have cookies.
    pub allows_credentials: bool,
    /// The seconds for which browsers keep the result.
    pub max_age: u64,
}

/// A server that decides about each request, by a status of 2xx, 401 or 403.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExternalAuth {
    /// Its URL, which may have nginx's variables.
    pub url: String,
    /// Its Service. Without one, the URL is that of a route.
    pub target: Option<Target>,
    /// The method.
    pub method: Str,
    /// The URL to which a 401 redirects.
    pub sign_in: Option<String>,
    /// The headers of its response that go to the backend.
    pub headers: Vec<Str>,
}

/// A backend of a rule.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Backend {
    /// Its share of the requests.
    pub weight: u32,
    /// The Service, or the status and the reason with which its requests fail.
    pub target: Result<Target, (u16, String)>,
    /// The filters for its requests, after those of the rule.
    pub filters: Vec<Filter>,
}

/// A port of a Service, and the protocol of its pods.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Target {
    /// The port.
    pub service: ServiceRef,
    /// True for HTTP/2.
    pub is_http2: bool,
    /// The settings for TLS, if the pods need it.
    pub tls: Option<Arc<BackendTls>>,
}

/// The verification of a backend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackendTls {
    /// The server name. If it is empty, nothing is verified.
    pub host: Str,
    /// The authorities in PEM. `None`: those of the system.
    pub authorities: Option<String>,
    /// The DNS names or URIs of which the certificate needs one, in place of the server name.
    pub names: Vec<Str>,
}

/// The time limits of a rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Timeouts {
    /// The time until the response is complete.
    pub total: Option<Duration>,
    /// The longest silence of the backend.
    pub silence: Option<Duration>,
}

/// A cookie that names a pod.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cookie {
    /// Its name.
    pub name: Str,
    /// Its attributes, each after a semicolon.
    pub attributes: String,
}

/// The requests that a canary gets. The first of its conditions that applies decides.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Canary {
    /// A condition for a header.
    pub condition: Option<Condition>,
    /// A header with the value `always` or `never`.
    pub header: Option<Str>,
    /// A cookie with one of those values.
    pub cookie: Option<Str>,
    /// The fraction of the other requests.
    pub share: [u32; 2],
}
