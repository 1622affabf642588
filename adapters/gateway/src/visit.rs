//! Runs a [`Visit`] on a gateway of its own, so that it sees only the entries that it brings, and counts in no metric.

use crate::client::Client;
use crate::download::ResponseBody;
use crate::failure::Failure;
use crate::gateway::{Gateway, PinnedPod, Published};
use crate::request::reroute;
use crate::upload::RequestBody;
use crate::upstream::Scratch;
use http::header::{
    ACCEPT, CONNECTION, COOKIE, HOST, LOCATION, ORIGIN, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, SET_COOKIE, UPGRADE,
    USER_AGENT,
};
use http::uri::Authority;
use http::{Request, StatusCode, Uri};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use steersman_application::gateway::visit::{HANDSHAKE_TIMEOUT, RESPONSE_TIMEOUT, Response, Visit, VisitResult};
use steersman_application::gateway::{Entry, Listener, Options, ServiceRef, hosts};
use steersman_network::proxy::Proxy;
use tokio::time::timeout;

/// The redirects that a visit follows. Browsers give up after 20.
const MAX_REDIRECTS: usize = 20;
/// The cookies that a visit keeps. Some sites redirect until their cookie comes back.
const MAX_COOKIES: usize = 50;
const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Requests a site as a browser would.
pub async fn visit(proxy: Arc<Proxy>, visit: Visit) -> VisitResult {
    let pinned = PinnedPod { service: visit.service.clone(), pod: visit.pod.clone(), address: visit.address };
    let gateway = Arc::new(Gateway::for_visit(proxy, pinned));
    let entries = visit.entries.iter().filter_map(|json| serde_json::from_str::<Entry>(json).ok());
    let published =
        entries.map(|entry| (entry.source.name.clone(), Some(Published { entry, options: Options::default() })));
    gateway.apply(published.collect());

    let start = Url { is_secure: visit.is_secure, host: visit.host.to_string(), target: visit.path.to_string() };
    let mut browser = Browser { gateway, cookies: BTreeMap::new(), left_for: None };
    let response = timeout(RESPONSE_TIMEOUT, browser.browse(start.clone())).await.unwrap_or(Response::TimedOut);
    let may_be_websocket = !response.is_success() && !matches!(response, Response::Refused { .. });
    let accepts_websocket =
        may_be_websocket && timeout(HANDSHAKE_TIMEOUT, browser.shake_hands(&start)).await == Ok(true);
    let internal_redirect = browser.left_for.and_then(|location| internal_origin(&visit, &location));
    VisitResult { response, accepts_websocket, internal_redirect }
}

/// Returns the origin of a `Location` header if visitors cannot reach it. The rest of the URL may hold a token.
fn internal_origin(visit: &Visit, location: &str) -> Option<String> {
    let (scheme, rest) = location.split_once("//")?;
    let scheme = scheme.to_ascii_lowercase();
    let authority: Authority = rest.split(['/', '?', '#']).next()?.parse().ok()?;
    let host = authority.host().to_ascii_lowercase();
    let port = authority.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
    let is_web = matches!(scheme.as_str(), "" | "http:" | "https:");
    (is_web && visit.is_internal(&host)).then(|| format!("{scheme}//{host}{port}"))
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Url {
    is_secure: bool,
    host: String,
    /// The path with the query.
    target: String,
}

impl Url {
    fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or_default()
    }

    fn is_directory(&self) -> bool {
        self.path().ends_with('/')
    }

    /// Resolves a `Location` header. Returns `None` if it leaves the gateway's ports or is malformed.
    fn join(&self, location: &str) -> Option<Url> {
        let location = location.split('#').next().unwrap_or_default();
        let path = self.path();
        let scheme = if self.is_secure { "https" } else { "http" };
        let absolute = match location.as_bytes() {
            [b'/', b'/', ..] => format!("{scheme}:{location}"),
            [b'/', ..] => format!("{scheme}://{}{location}", self.host),
            [] | [b'?', ..] => format!("{scheme}://{}{path}{location}", self.host),
            _ if location.split(['/', '?']).next().is_some_and(|first| first.contains(':')) => location.to_owned(),
            _ => format!("{scheme}://{}{}/{location}", self.host, path.rsplit_once('/')?.0),
        };
        let uri: Uri = absolute.parse().ok()?;
        let is_web = matches!(uri.scheme_str()?, "http" | "https") && matches!(uri.port_u16(), None | Some(80 | 443));
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        is_web.then_some(Url {
            // The gateway would send a plain request for a site with TLS back to HTTPS.
            is_secure: self.is_secure || uri.scheme_str() == Some("https"),
            host: uri.host()?.to_ascii_lowercase(),
            target: without_dot_segments(uri.path()) + &query,
        })
    }
}

/// Resolves `.` and `..`, which the gateway refuses in a request (RFC 3986, 5.2.4).
fn without_dot_segments(path: &str) -> String {
    let mut kept = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(kept.pop()),
            _ => kept.push(segment),
        }
    }
    format!("/{}", kept.join("/"))
}

struct Browser {
    gateway: Arc<Gateway>,
    /// The pairs `NAME=VALUE` by their names.
    cookies: BTreeMap<String, String>,
    /// The `Location` of the redirect that left the project.
    left_for: Option<String>,
}

impl Browser {
    async fn browse(&mut self, mut url: Url) -> Response {
        let mut has_added_slash = false;
        for _ in 0..=MAX_REDIRECTS {
            let mut response = self.get(&url, &[]).await;
            if let Some(failure) = response.body_mut().failure.take() {
                // Behind a rewrite of `/catalog` to `/books`, a file server redirects to `/books/`, which has no route.
                // That is one missing page, and says nothing about the pages below `/catalog/`.
                if has_added_slash && response.status() == StatusCode::NOT_FOUND {
                    return Response::Status(StatusCode::NOT_FOUND.as_u16());
                }
                return self.explain(response.status(), failure).await;
            }
            self.keep_cookies(&response);
            let location = if response.status().is_redirection() { response.headers().get(LOCATION) } else { None };
            let location = location.and_then(|location| location.to_str().ok());
            match location.and_then(|location| url.join(location)) {
                Some(next) if next.host == url.host || self.has_rule_for(&next.host) => {
                    has_added_slash = next.is_directory() && !url.is_directory();
                    url = next;
                }
                // Another site, such as a login provider, is not this project's to check.
                Some(_) | None => {
                    self.left_for = location.map(str::to_owned);
                    return Response::Status(response.status().as_u16());
                }
            }
        }
        Response::RedirectLoop
    }

    async fn shake_hands(&self, url: &Url) -> bool {
        let origin = format!("{}://{}", if url.is_secure { "https" } else { "http" }, url.host);
        let headers = [
            (CONNECTION, "upgrade"),
            (UPGRADE, "websocket"),
            (ORIGIN, origin.as_str()),
            (SEC_WEBSOCKET_VERSION, "13"),
            (SEC_WEBSOCKET_KEY, "c3RlZXJzbWFuIGNoZWNrcw=="),
        ];
        self.get(url, &headers).await.status() == StatusCode::SWITCHING_PROTOCOLS
    }

    async fn get(&self, url: &Url, headers: &[(http::HeaderName, &str)]) -> http::Response<ResponseBody> {
        let mut request = Request::get(&url.target)
            .header(HOST, &url.host)
            .header(USER_AGENT, "steersman-site-check")
            .header(ACCEPT, "text/html, */*");
        if !self.cookies.is_empty() {
            request = request.header(COOKIE, Vec::from_iter(self.cookies.values().map(String::as_str)).join("; "));
        }
        let request = headers.iter().fold(request, |request, (name, value)| request.header(name, *value));
        let Ok(mut request) = request.body(RequestBody::Empty) else {
            return Failure::new(StatusCode::BAD_REQUEST, "the path is invalid").into_response();
        };
        let port = if url.is_secure { 443 } else { 80 };
        let mut client = Client::new(self.gateway.clone(), CLIENT, ServiceRef::of_ingresses(port), None);
        client.secured_by = url.is_secure.then(|| Listener::INGRESS.into());
        reroute(&client, &mut request).await.unwrap_or_else(Failure::into_response)
    }

    /// Tells a closed port from a broken response, both of which the gateway answers with 502.
    async fn explain(&self, status: StatusCode, failure: String) -> Response {
        let Some(pinned) = &self.gateway.pinned else { return Response::GatewayError(failure) };
        match status {
            StatusCode::GATEWAY_TIMEOUT => Response::TimedOut,
            StatusCode::BAD_GATEWAY => {
                match self.gateway.exchange(&pinned.service, &Scratch::default(), CLIENT, &[], None) {
                    Some(exchange) if exchange.connect().await.is_ok() => Response::Broken,
                    Some(_) | None => Response::Refused { port: pinned.address.port(), listening: Vec::new() },
                }
            }
            _ => Response::GatewayError(failure),
        }
    }

    fn keep_cookies(&mut self, response: &http::Response<ResponseBody>) {
        let cookies = response.headers().get_all(SET_COOKIE).iter().filter_map(|value| value.to_str().ok());
        for pair in cookies.filter_map(|cookie| cookie.split(';').next()) {
            if let Some((name, _)) = pair.split_once('=')
                && (self.cookies.len() < MAX_COOKIES || self.cookies.contains_key(name))
            {
                self.cookies.insert(name.to_owned(), pair.to_owned());
            }
        }
    }

    fn has_rule_for(&self, host: &str) -> bool {
        let table = self.gateway.table.read();
        let mut named = table.routes().values().flat_map(|route| &route.entry.rules).flat_map(|rule| &rule.host);
        named.any(|named| !named.is_empty() && hosts::covers(named, host))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_origin_of_an_internal_redirect_is_reported() {
        let visit = Visit {
            host: "shop.example".into(),
            path: "/".into(),
            is_secure: true,
            entries: Vec::new(),
            service: ServiceRef { namespace: "shop".into(), name: "web".into(), port: 80 },
            pod: "pod".into(),
            address: "192.0.2.7:8000".parse().unwrap(),
        };
        for (location, expected) in [
            ("http://localhost:8000/login?token=1", Some("http://localhost:8000")),
            ("HTTPS://user:password@Web?next", Some("https://web")),
            ("//[::1]:8000", Some("//[::1]:8000")),
            ("http://web.shop/", Some("http://web.shop")),
            ("http://192.0.2.7:8000/", Some("http://192.0.2.7:8000")),
            ("https://shop.example:8443/", None),
            ("https://login.example/?next=http://localhost", None),
            ("/login?next=http://localhost", None),
            ("app://open", None),
        ] {
            assert_eq!(internal_origin(&visit, location).as_deref(), expected, "{location}");
        }
    }

    #[test]
    fn a_location_is_resolved_as_a_browser_does() {
        let base = Url { is_secure: false, host: "shop.example".to_owned(), target: "/a/b?c".to_owned() };
        for (location, expected) in [
            ("/login?next=http://x/#top", Some("false shop.example /login?next=http://x/")),
            ("c", Some("false shop.example /a/c")),
            ("./../d", Some("false shop.example /d")),
            ("?e", Some("false shop.example /a/b?e")),
            ("//WWW.example", Some("false www.example /")),
            ("https://shop.example:443/", Some("true shop.example /")),
            ("http://shop.example:8000/", None),
            ("app://open", None),
        ] {
            let joined = base.join(location).map(|url| format!("{} {} {}", url.is_secure, url.host, url.target));
            assert_eq!(joined.as_deref(), expected, "{location}");
        }
    }
}
