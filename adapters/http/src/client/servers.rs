//! The servers of a cluster that a client knows, and the one that it currently uses. The list
//! starts with the configured servers, and the client can discover more.

use super::connection::parse_address;
use super::{ClientError, RemoteClient};
use bytes::Bytes;
use http::Method;
use http::uri::Authority;
use parking_lot::RwLock;
use rustls_pki_types::ServerName;
use serde_json::Value;
use steersman_application::client::ApiError;
use steersman_domain::{Key, Kind};
use steersman_network::retries::failover_order;

/// Address and TLS name of a server.
pub(super) type Server = (Authority, ServerName<'static>);

/// All servers that a client knows.
#[derive(Debug)]
pub(super) struct ServerPool {
    /// Never changes: all servers accept this name, as the name of the cluster.
    first: Authority,
    known: RwLock<KnownServers>,
}

#[derive(Debug)]
struct KnownServers {
    all: Vec<Server>,
    /// Number of configured servers. They are never removed.
    configured: usize,
    /// Index of the current server.
    current: usize,
}

impl ServerPool {
    /// Parses a comma-separated list.
    pub(super) fn parse(text: &str) -> Result<Self, ClientError> {
        let all = text.split(',').map(parse_address).collect::<Result<Vec<_>, _>>()?;
        let first = all.first().ok_or_else(|| ClientError::Address(text.to_owned()))?.0.clone();
        Ok(ServerPool { first, known: RwLock::new(KnownServers { configured: all.len(), all, current: 0 }) })
    }

    pub(super) fn first(&self) -> &Authority {
        &self.first
    }

    /// Returns all servers, starting with the current one.
    pub(super) fn failover_order(&self) -> Vec<Server> {
        let known = self.known.read();
        failover_order(known.current, known.all.len()).map(|index| known.all[index].clone()).collect()
    }

    /// Returns the current server.
    pub(super) fn current(&self) -> Authority {
        let known = self.known.read();
        known.all[known.current].0.clone()
    }

    /// Makes a server the current one.
    pub(super) fn set_current(&self, server: &Authority) {
        let mut known = self.known.write();
        known.current = known.all.iter().position(|(authority, _)| authority == server).unwrap_or(0);
    }

    /// Replaces the discovered servers. Configured servers stay. Invalid addresses are skipped.
    fn set_discovered(&self, servers: &[String]) {
        let mut known = self.known.write();
        let current = known.all[known.current].0.clone();
        let configured = known.configured;
        known.all.truncate(configured);
        for server in servers.iter().filter_map(|server| parse_address(server).ok()) {
            if !known.all.iter().any(|(authority, _)| *authority == server.0) {
                known.all.push(server);
            }
        }
        known.current = known.all.iter().position(|(authority, _)| *authority == current).unwrap_or(0);
    }
}

impl RemoteClient {
    /// Fetches the addresses of all servers of the cluster, for failover if the current one is
    /// unreachable, and returns them.
    ///
    /// # Errors
    /// `NotSupported` if the servers do not replicate their store, `Unavailable` if none can be
    /// reached.
    pub async fn learn_servers(&self) -> Result<Vec<String>, ApiError> {
        let path = "/apis/steersman.io/v1/servers";
        let key = Key::cluster(Kind::Node, "");
        let response = self.exchange(Method::GET, path, Bytes::new(), &key).await?;
        let response: Value = serde_json::from_slice(&response).map_err(super::connection::lost)?;
        let servers = response["servers"].as_array().into_iter().flatten();
        let addresses = servers.filter_map(|server| server["address"].as_str()).filter(|address| !address.is_empty());
        let addresses: Vec<String> = addresses.map(str::to_owned).collect();
        self.0.servers.set_discovered(&addresses);
        Ok(addresses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discovery_replaces_only_discovered_servers() {
        let servers = ServerPool::parse("https://a:1,https://b:2").expect("addresses");
        let names = || servers.failover_order().iter().map(|(authority, _)| authority.to_string()).collect::<Vec<_>>();
        let set_discovered = |all: &[&str]| {
            servers.set_discovered(&all.iter().map(|authority| format!("https://{authority}")).collect::<Vec<_>>())
        };
        set_discovered(&["b:2", "c:3", "d:4"]);
        assert_eq!(names(), ["a:1", "b:2", "c:3", "d:4"]);
        servers.set_current(&"d:4".parse().expect("an address"));
        set_discovered(&["d:4", "no address"]);
        assert_eq!((names(), servers.current().as_str()), (vec!["d:4".into(), "a:1".into(), "b:2".into()], "d:4"));
        set_discovered(&[]);
        assert_eq!((names(), servers.first().as_str()), (vec!["a:1".into(), "b:2".into()], "a:1"));
    }
}
