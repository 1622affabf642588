//! Who can reach a hostname, as far as the name itself tells.
//!
//! An application that has lost its public URL falls back on its own address, and redirects its visitors to
//! `http://localhost:8000/login` or `http://web:8000/login`. Such a redirect has a healthy status, but leads nowhere.

use std::net::IpAddr;

/// The domains that resolve only inside a cluster or a container.
const CLUSTER_DOMAINS: [&str; 4] = [".svc", ".cluster.local", ".docker.internal", ".steersman.internal"];
/// The domains that are reserved for private networks, or commonly used for them.
const PRIVATE_DOMAINS: [&str; 5] = [".internal", ".local", ".localdomain", ".lan", ".home.arpa"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Audience {
    /// `localhost`, or an address that always means the client's own machine.
    Loopback,
    /// A name below `localhost`, which the gateway serves to a developer's browser.
    Developer,
    /// A name without a domain, or the name of a Service.
    Cluster,
    PrivateNetwork,
    Public,
}

impl Audience {
    fn of(host: &str) -> Self {
        let host = host.trim_end_matches('.');
        match host.trim_matches(['[', ']']).parse::<IpAddr>().map(|address| address.to_canonical()) {
            Ok(address) if address.is_loopback() || address.is_unspecified() => Audience::Loopback,
            Ok(IpAddr::V4(address)) if address.is_private() || address.is_link_local() => Audience::PrivateNetwork,
            Ok(IpAddr::V6(address)) if address.is_unique_local() || address.is_unicast_link_local() => {
                Audience::PrivateNetwork
            }
            Ok(_) => Audience::Public,
            Err(_) if host == "localhost" => Audience::Loopback,
            Err(_) if host.ends_with(".localhost") => Audience::Developer,
            Err(_) if !host.contains('.') || CLUSTER_DOMAINS.iter().any(|domain| host.ends_with(domain)) => {
                Audience::Cluster
            }
            Err(_) if PRIVATE_DOMAINS.iter().any(|domain| host.ends_with(domain)) => Audience::PrivateNetwork,
            Err(_) => Audience::Public,
        }
    }
}

/// Returns whether the visitors of `site` cannot be expected to reach `target`. Both are hostnames in lower case. For
/// example, `wiki.internal` may send its visitors to `login.internal`, but `shop.example.com` may not.
pub(super) fn is_out_of_reach(target: &str, site: &str) -> bool {
    let visitors = Audience::of(site);
    match Audience::of(target) {
        Audience::Loopback => visitors != Audience::Loopback,
        Audience::Developer => !matches!(visitors, Audience::Loopback | Audience::Developer),
        Audience::Cluster => visitors != Audience::Cluster,
        Audience::PrivateNetwork => visitors == Audience::Public,
        Audience::Public => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_out_of_reach_if_it_is_more_private_than_the_site() {
        for (site, reachable, unreachable) in [
            (
                "shop.example.com",
                "login.example.net 192.0.2.1 localhost.example.com",
                "localhost localhost. 127.0.0.2 0.0.0.0 [::1] [::ffff:127.0.0.1] shop.localhost web web.shop.svc \
                 web.shop.svc.cluster.local host.docker.internal 10.1.0.7 [fd00::1] sso.internal",
            ),
            ("wiki.internal", "sso.internal 10.1.0.7 example.com", "localhost web web.shop.svc.cluster.local"),
            ("shop.localhost", "auth.localhost 192.168.1.2", "localhost 127.0.0.1 web"),
            ("localhost", "127.0.0.1 auth.localhost", "web"),
            ("wiki", "sso", "localhost"),
        ] {
            for (targets, expected) in [(reachable, false), (unreachable, true)] {
                for target in targets.split_whitespace() {
                    assert_eq!(is_out_of_reach(target, site), expected, "{target} from {site}");
                }
            }
        }
    }
}
