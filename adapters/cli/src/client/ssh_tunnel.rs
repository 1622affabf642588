//! The part of a kubeconfig that sends its requests through SSH.

use super::extensions::{SERVERS, SSH_TUNNEL};
use crate::environments::is_same_server;
use anyhow::{Context as _, ensure};
use hyper::Uri;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::net::{Ipv4Addr, SocketAddr};

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct SshTunnel {
    pub(crate) destinations: Vec<String>,
    pub(crate) address: SocketAddr,
}

impl SshTunnel {
    /// Returns a tunnel to a server's loopback interface, at the port of its URL.
    pub(crate) fn to_server(destination: &str, url: &str) -> Self {
        let port = url.parse::<Uri>().ok().and_then(|url| url.port_u16()).unwrap_or(443);
        SshTunnel { destinations: vec![destination.to_owned()], address: (Ipv4Addr::LOCALHOST, port).into() }
    }

    /// Appends the servers that a teammate has added since this tunnel was stored.
    pub(super) fn add_fallbacks(&mut self, servers: &[String]) {
        for server in servers {
            if !self.destinations.contains(server) {
                self.destinations.push(server.clone());
            }
        }
    }

    /// Returns a kubeconfig in which the cluster at `server` uses this tunnel instead of any other addresses.
    pub(crate) fn add_to(&self, kubeconfig: &str, server: &str) -> anyhow::Result<String> {
        // The parser's error could quote a key.
        let mut file: Kubeconfig = serde_saphyr::from_str(kubeconfig).ok().context("the kubeconfig is malformed")?;
        let mut is_found = false;
        for NamedCluster { cluster, .. } in &mut file.clusters {
            if is_same_server(&cluster.server, server) {
                let extensions = cluster.extensions.get_or_insert_default();
                extensions.retain(|extension| extension["name"] != SSH_TUNNEL && extension["name"] != SERVERS);
                extensions.push(json!({"name": SSH_TUNNEL, "extension": self}));
                is_found = true;
            }
        }
        ensure!(is_found, "the kubeconfig has no cluster at {server}");
        crate::out::yaml(&serde_json::to_value(file)?)
    }
}

/// The parts of a kubeconfig that a tunnel changes. The other fields are written back as they were.
#[derive(Deserialize, Serialize)]
struct Kubeconfig {
    #[serde(default)]
    clusters: Vec<NamedCluster>,
    #[serde(flatten)]
    other_fields: Map<String, Value>,
}

#[derive(Deserialize, Serialize)]
struct NamedCluster {
    cluster: Cluster,
    #[serde(flatten)]
    other_fields: Map<String, Value>,
}

#[derive(Deserialize, Serialize)]
struct Cluster {
    #[serde(default)]
    server: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    extensions: Option<Vec<Value>>,
    #[serde(flatten)]
    other_fields: Map<String, Value>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tunnel_replaces_the_other_addresses_and_keeps_everything_else() {
        let url = "https://203.0.113.7:6443";
        let kubeconfig = |extension: Value| {
            let extensions = json!([{"name": "other", "extension": {"a": 1}}, extension]);
            json!({
                "clusters": [
                    {"name": "shop", "cluster": {"server": url, "tls-server-name": "shop", "extensions": extensions}},
                    {"name": "blog", "cluster": {"server": "https://203.0.113.8:6443"}},
                ],
                "users": [{"name": "ann", "user": {"token": "0123"}}],
            })
        };
        let before = kubeconfig(json!({"name": SERVERS, "extension": {"servers": []}})).to_string();
        let tunnel = SshTunnel::to_server("root@shop", url);

        let after: Value = serde_saphyr::from_str(&tunnel.add_to(&before, url).unwrap()).unwrap();
        let extension = json!({"destinations": ["root@shop"], "address": "127.0.0.1:6443"});
        assert_eq!(after, kubeconfig(json!({"name": SSH_TUNNEL, "extension": extension})));

        let error = tunnel.add_to(&before, "https://203.0.113.9:6443").unwrap_err();
        assert_eq!(error.to_string(), "the kubeconfig has no cluster at https://203.0.113.9:6443");
    }
}
