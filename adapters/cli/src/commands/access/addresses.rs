//! The addresses of the API in the kubeconfig of a grant, whose user is usually on another machine.

use crate::client::{Api, ApiRequest, host_of, is_loopback};
use crate::servers::{SERVERS, advertised_servers};
use serde::Deserialize;
use std::net::IpAddr;

/// The remedy for a cluster whose addresses are all loopback addresses.
pub(super) const LISTEN_REMEDY: &str = "restart the server with --listen 0.0.0.0:6443, and add --advertise-address IP \
    if it already listens there. Or specify its address with --server";

#[derive(Deserialize)]
struct ServerList {
    servers: Vec<Server>,
}

#[derive(Deserialize)]
struct Server {
    address: String,
}

/// The URLs of a cluster for the user of a grant.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Addresses {
    /// The URL that every client uses.
    pub(super) first: String,
    /// The URLs to which `steer` goes on.
    pub(super) others: Vec<String>,
}

impl Addresses {
    /// Returns the URLs of the cluster of a client. `requested` comes first, if there is one.
    pub(super) async fn of(api: &Api, requested: Option<String>) -> Self {
        let own = api.servers();
        Self::choose(requested, &own, server_urls(api).await)
    }

    /// `own` are the URLs in the kubeconfig of the caller, and `servers` those that the servers advertise.
    fn choose(requested: Option<String>, own: &[&str], mut servers: Vec<String>) -> Self {
        // The caller's own server comes first. The kubeconfig of a server has the advertised URLs of all but that one.
        servers.sort_by_key(|url| own[1..].contains(&url.as_str()));
        let mut candidates = std::iter::once(own[0]).chain(servers.iter().map(String::as_str));
        let first = requested.unwrap_or_else(|| candidates.find(|url| !is_loopback(url)).unwrap_or(own[0]).to_owned());
        // A second address of the only server would only delay the error when that server is down.
        if servers.len() == 1 {
            servers.clear();
        }
        servers.retain(|url| *url != first && (is_loopback(&first) || !is_loopback(url)));
        Addresses { first, others: servers }
    }

    /// Returns whether the first URL has an address that the internet does not route.
    pub(super) fn is_private(&self) -> bool {
        match host_of(&self.first).unwrap_or_default().parse::<IpAddr>() {
            Ok(IpAddr::V4(address)) => address.is_private(),
            Ok(IpAddr::V6(address)) => address.is_unique_local(),
            Err(_) => false,
        }
    }
}

/// Returns the URLs that the servers advertise. Their certificates name those addresses.
async fn server_urls(api: &Api) -> Vec<String> {
    let listed = api.json(ApiRequest::get(SERVERS)).await.ok();
    match listed.and_then(|list| serde_json::from_value::<ServerList>(list).ok()) {
        Some(list) => list.servers.into_iter().map(|server| server.address).filter(|url| !url.is_empty()).collect(),
        // Only Raft has that list. The Endpoints name a new server some seconds later, and lack IPv6.
        None => advertised_servers(api).await.iter().map(|address| format!("https://{address}")).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: &str = "https://127.0.0.1:6443";
    const A: &str = "https://192.0.2.1:6443";
    const B: &str = "https://192.0.2.2:6443";
    const NAME: &str = "https://k8s.example.com:6443";

    fn chosen(requested: Option<&str>, own: &[&str], servers: &[&str]) -> Vec<String> {
        let servers = servers.iter().map(ToString::to_string).collect();
        let Addresses { first, others } = Addresses::choose(requested.map(str::to_owned), own, servers);
        std::iter::once(first).chain(others).collect()
    }

    #[test]
    fn a_loopback_address_gives_way_to_the_advertised_one_of_the_same_server() {
        assert_eq!(chosen(None, &[LOCAL], &[A]), [A]);
        assert_eq!(chosen(None, &[LOCAL, A], &[A, B]), [B, A]);
        assert_eq!(chosen(None, &[LOCAL], &[LOCAL]), [LOCAL]);
        assert_eq!(chosen(None, &[LOCAL], &[]), [LOCAL]);
    }

    #[test]
    fn a_name_stays_first_and_only_several_servers_follow_it() {
        assert_eq!(chosen(None, &[NAME], &[A]), [NAME]);
        assert_eq!(chosen(Some(NAME), &[LOCAL, B], &[A, B, LOCAL]), [NAME, A, B]);
    }
}
