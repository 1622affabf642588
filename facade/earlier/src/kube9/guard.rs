//! Access control: accepts programs on this machine or clients with the token, and rejects pages of
//! other sites.

use super::route::ErrorResponse;
use hyper::StatusCode;
use hyper::header::{self, HeaderMap, HeaderValue};
use std::net::IpAddr;

/// Access rules of the service.
#[derive(Clone, Debug)]
pub(super) struct Guard {
    /// `None` accepts every program on this machine.
    pub(super) token: Option<String>,
    /// Host names of the service besides `localhost` and IP addresses.
    pub(super) hosts: Vec<String>,
}

/// Compares in constant time.
fn constant_time_eq(a: &str, b: &str) -> bool {
    let differ = a.bytes().zip(b.bytes()).fold(0, |differ, (a, b)| differ | (a ^ b));
    a.len() == b.len() && differ == 0
}

impl Guard {
    /// Rejects requests from pages of other sites, which a user's browser may send here, and
    /// requests without a required token.
    pub(super) fn authorize(&self, headers: &HeaderMap) -> Result<(), ErrorResponse> {
        let forbidden = |error: String| Err(ErrorResponse::new(StatusCode::FORBIDDEN, error));
        let text = |name| headers.get(name).map(|value: &HeaderValue| value.to_str().unwrap_or("?"));
        let Some(host) = text(header::HOST) else {
            return Err(ErrorResponse::bad_request("the Host header is missing"));
        };
        if !self.is_allowed_host(host) {
            return forbidden(format!(
                "unknown host {host:?}: use the IP address of this service, or start it with --allow-host"
            ));
        }
        if let Some(origin) = text(header::ORIGIN)
            && origin.split_once("://").is_none_or(|(_, from)| !from.eq_ignore_ascii_case(host))
        {
            return forbidden(format!("cross-origin requests from {origin:?} are not allowed"));
        }
        let Some(token) = &self.token else { return Ok(()) };
        let given = text(header::AUTHORIZATION).and_then(|given| given.split_once(' '));
        match given.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")) {
            Some((_, given)) if constant_time_eq(given.trim(), token) => Ok(()),
            _ => Err(ErrorResponse::new(
                StatusCode::UNAUTHORIZED,
                "token required: send the header `Authorization: Bearer TOKEN`",
            )),
        }
    }

    /// Returns whether a host belongs to this service. IP addresses do, since DNS rebinding needs a
    /// name. Without a token only loopback addresses do, since no other host can connect.
    fn is_allowed_host(&self, host: &str) -> bool {
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
            _ => host,
        };
        let address = name.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
        match address {
            Ok(address) => address.is_loopback() || self.token.is_some(),
            Err(_) => name.eq_ignore_ascii_case("localhost") || self.hosts.iter().any(|h| h.eq_ignore_ascii_case(name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status_for(guard: &Guard, headers: &[(&'static str, &str)]) -> u16 {
        let value = |text: &str| HeaderValue::from_str(text).expect("a header");
        let headers = headers.iter().map(|(name, text)| (hyper::header::HeaderName::from_static(name), value(text)));
        guard.authorize(&headers.collect()).map_or_else(|refusal| refusal.status.as_u16(), |()| 200)
    }

    #[test]
    fn hosts_and_origins_of_others_are_refused() {
        let guard = Guard { token: None, hosts: vec!["kube9.test".into()] };
        for (host, code) in [
            ("localhost:5000", 200),
            ("127.0.0.1:5000", 200),
            ("127.0.0.1", 200),
            ("[::1]:5000", 200),
            ("Kube9.Test:80", 200),
            ("evil.example:5000", 403),
            ("localhost.evil.example", 403),
            ("10.0.0.7:5000", 403),
        ] {
            assert_eq!(status_for(&guard, &[("host", host)]), code, "{host}");
        }
        assert_eq!(status_for(&guard, &[]), 400);
        let from = |origin| status_for(&guard, &[("host", "localhost:5000"), ("origin", origin)]);
        let codes = ["http://localhost:5000", "http://localhost:8501", "https://evil.example", "null"].map(from);
        assert_eq!(codes, [200, 403, 403, 403]);
    }

    #[test]
    fn a_configured_token_is_required() {
        let guard = Guard { token: Some("secret".into()), hosts: Vec::new() };
        assert_eq!(status_for(&guard, &[("host", "10.0.0.7:5000")]), 401);
        for (given, code) in [("Bearer secret", 200), ("bearer  secret", 200), ("Bearer secre", 401), ("secret", 401)] {
            assert_eq!(status_for(&guard, &[("host", "10.0.0.7:5000"), ("authorization", given)]), code, "{given}");
        }
    }
}
