//! The proxy that the environment sets for a server.

use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

/// The values of `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`. The default has no proxy.
#[derive(Clone, Default)]
pub struct Proxies {
    https: String,
    http: String,
    all: String,
    exceptions: String,
}

impl Proxies {
    /// Reads the variables of this process.
    pub fn from_environment() -> Self {
        Self::from_variables(|name| std::env::var(name).ok())
    }

    /// Reads the variables from a function. A name in lower case counts if the one in upper case is missing or empty.
    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        Proxies {
            https: setting(&variable, "HTTPS_PROXY"),
            http: setting(&variable, "HTTP_PROXY"),
            all: setting(&variable, "ALL_PROXY"),
            exceptions: setting(&variable, "NO_PROXY"),
        }
    }

    /// Returns the proxy for a URL. As in Go, the loopback interface has none.
    pub(super) fn for_url(&self, url: &Uri) -> Option<Intercept> {
        let mut exceptions = Vec::new();
        for entry in self.exceptions.split(',').map(str::trim) {
            if entry == "*" {
                return None;
            }
            exceptions.push(excepted_host(entry, port(url)));
        }
        if is_loopback(url.host()?) {
            return None;
        }
        let builder = Matcher::builder().all(&self.all).http(&self.http).https(&self.https).no(exceptions.join(","));
        #[allow(deprecated, reason = "hyper-util 0.1.23 renames it to `build_lossy`, which earlier versions lack")]
        let matcher = builder.build();
        matcher.intercept(url)
    }
}

impl fmt::Debug for Proxies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The URL of a proxy may have a password.
        f.debug_struct("Proxies").finish_non_exhaustive()
    }
}

fn setting(variable: &impl Fn(&str) -> Option<String>, name: &str) -> String {
    match variable(name) {
        Some(value) if !value.is_empty() => value,
        _ => variable(&name.to_lowercase()).unwrap_or_default(),
    }
}

/// Converts an entry of `NO_PROXY` to the form of hyper-util. As in Go, an entry may begin with `*.` and end with a
/// port. An entry with another port than that of the request keeps its port, and so matches no host.
fn excepted_host(entry: &str, port: u16) -> &str {
    let is_bare_ipv6 = entry.parse::<Ipv6Addr>().is_ok();
    let host = if is_bare_ipv6 { entry } else { entry.strip_suffix(&format!(":{port}")).unwrap_or(entry) };
    host.trim_start_matches('*').trim_matches(['[', ']'])
}

/// Returns whether a host name or address is that of this host's loopback interface.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Returns whether the scheme of a URL is `https`.
pub fn is_tls(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

/// Returns the port of a URL, or the default of its scheme.
pub fn port(url: &Uri) -> u16 {
    url.port_u16().unwrap_or(if is_tls(url) { 443 } else { 80 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_have_the_forms_of_go() {
        for (exceptions, host, is_direct) in [
            ("", "reg.corp.test", false),
            ("", "localhost:5000", true),
            ("a.test, corp.test", "reg.corp.test", true),
            ("*.corp.test", "reg.corp.test", true),
            ("*.corp.test", "othercorp.test", false),
            ("reg.corp.test:443", "reg.corp.test", true),
            ("reg.corp.test:443", "reg.corp.test:5000", false),
            ("*.corp.test:5000", "reg.corp.test:5000", true),
            ("192.0.2.0/24", "192.0.2.1", true),
            ("192.0.2.1:443", "192.0.2.1", true),
            ("[2001:db8::1]:443", "[2001:db8::1]", true),
            ("2001:db8::1:443", "[2001:db8::1]", false),
            ("*", "192.0.2.1", true),
        ] {
            let variable = |name: &str| match name {
                "HTTPS_PROXY" => Some("http://proxy.test:3128".to_owned()),
                "NO_PROXY" => Some(String::new()),
                "no_proxy" => Some(exceptions.to_owned()),
                _ => None,
            };
            let proxy = Proxies::from_variables(variable).for_url(&format!("https://{host}/v2").parse().unwrap());
            assert_eq!(proxy.is_none(), is_direct, "{host} with {exceptions:?}");
        }
    }
}
