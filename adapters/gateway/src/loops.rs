//! Recognises a response that redirects a request to its own URL.
//!
//! That is what a program does when it insists on HTTPS and doesn't trust `X-Forwarded-Proto`. A loop through several
//! URLs looks like any other redirect, since the gateway sees one request at a time.

use http::header::{HOST, LOCATION, SET_COOKIE};
use http::{HeaderValue, Method, Request, Response, Uri};

/// The URL that a client asked for, before any filter rewrites it.
pub(crate) struct RequestedUrl {
    scheme: &'static str,
    host: Option<HeaderValue>,
    uri: Uri,
}

impl RequestedUrl {
    /// Returns `None` for a write, since a form usually redirects to its own page.
    pub(crate) fn of<B>(request: &Request<B>, scheme: &'static str) -> Option<Self> {
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        is_read.then(|| RequestedUrl { scheme, host: request.headers().get(HOST).cloned(), uri: request.uri().clone() })
    }

    /// Returns whether a response makes the client repeat the same request. With a new cookie, it is a different request.
    pub(crate) fn is_repeated_by<B>(&self, response: &Response<B>) -> bool {
        let headers = response.headers();
        if !matches!(response.status().as_u16(), 301..=303 | 307 | 308) || headers.contains_key(SET_COOKIE) {
            return false;
        }
        let location = headers.get(LOCATION).and_then(|location| Uri::try_from(location.as_bytes()).ok());
        location.is_some_and(|location| {
            let has_same_target = location.path() == self.uri.path() && location.query() == self.uri.query();
            has_same_target && self.has_origin_of(&location)
        })
    }

    fn has_origin_of(&self, location: &Uri) -> bool {
        let Some(authority) = location.authority() else { return true };
        let host = self.uri.authority().map(|own| own.as_str()).or_else(|| self.host.as_ref()?.to_str().ok());
        location.scheme_str() == Some(self.scheme) && host.is_some_and(|host| authority == host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(method: &str, uri: &str) -> Option<RequestedUrl> {
        let request = Request::builder().method(method).uri(uri).header(HOST, "shop.example");
        RequestedUrl::of(&request.body(()).unwrap(), "https")
    }

    fn redirect(status: u16, location: &str) -> http::response::Builder {
        Response::builder().status(status).header(LOCATION, location)
    }

    #[test]
    fn only_a_redirect_to_the_same_url_is_a_loop() {
        // HTTP/2 has the host in the URI.
        for uri in ["/cart?id=7", "https://shop.example/cart?id=7"] {
            for (status, location, is_loop) in [
                (302, "/cart?id=7", true),
                (308, "https://SHOP.example/cart?id=7#top", true),
                (201, "/cart?id=7", false),
                (302, "/cart", false),
                (302, "/cart/?id=7", false),
                (301, "http://shop.example/cart?id=7", false),
                (301, "https://www.shop.example/cart?id=7", false),
                (301, "https://shop.example:8443/cart?id=7", false),
                (301, "//other.example/cart?id=7", false),
                (302, "", false),
            ] {
                let response = redirect(status, location).body(()).unwrap();
                assert_eq!(url("GET", uri).unwrap().is_repeated_by(&response), is_loop, "{uri} {status} {location}");
            }
        }
    }

    #[test]
    fn a_form_or_a_cookie_check_is_not_a_loop() {
        assert!(url("POST", "/cart").is_none());
        let response = redirect(302, "/cart").header(SET_COOKIE, "visited=1").body(()).unwrap();
        assert!(!url("GET", "/cart").unwrap().is_repeated_by(&response));
    }
}
