//! The proxy that the environment sets for a server.

use super::http::{is_loopback, port};
use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

/// Returns the proxy for a URL. As in Go, an entry of `NO_PROXY` may begin with `*.` and end with a port.
pub(super) fn proxy_for(uri: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<Intercept> {
    let setting = |name: &str| {
        let mut values = [name, &name.to_lowercase()].map(&variable).into_iter().flatten();
        values.find(|value| !value.is_empty()).unwrap_or_default()
    };
    let own_port = format!(":{}", port(uri));
    let exceptions = setting("NO_PROXY");
    let exceptions = exceptions.split(',').map(str::trim);
    if is_loopback(uri.host()?) || exceptions.clone().any(|entry| entry == "*") {
        return None;
    }
    // An entry with another port keeps it, and so matches no host.
    let hosts = exceptions.map(|entry| {
        let is_bare_ipv6 = entry.parse::<std::net::Ipv6Addr>().is_ok();
        let host = entry.strip_suffix(&own_port).filter(|_| !is_bare_ipv6).unwrap_or(entry);
        host.trim_start_matches('*').trim_matches(['[', ']'])
    });
    let proxies =
        Matcher::builder().all(setting("ALL_PROXY")).http(setting("HTTP_PROXY")).https(setting("HTTPS_PROXY"));
    proxies.no(hosts.collect::<Vec<_>>().join(",")).build().intercept(uri)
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
            let proxy = proxy_for(&format!("https://{host}/v2").parse().unwrap(), variable);
            assert_eq!(proxy.is_none(), is_direct, "{host} with {exceptions:?}");
        }
    }
}
