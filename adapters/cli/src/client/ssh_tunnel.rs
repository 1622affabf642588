//! The part of a kubeconfig that sends its requests through SSH.

use super::extensions::{SERVERS, SSH_TUNNEL};
use crate::environments::is_same_server;
use anyhow::{Context as _, ensure};
use hyper::Uri;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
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
        let mut file: Value = serde_saphyr::from_str(kubeconfig).ok().context("the kubeconfig is malformed")?;
        let mut is_found = false;
        for entry in file.get_mut("clusters").and_then(Value::as_array_mut).into_iter().flatten() {
            if entry["cluster"]["server"].as_str().is_some_and(|url| is_same_server(url, server)) {
                let mut extensions = entry["cluster"]["extensions"].as_array().cloned().unwrap_or_default();
                extensions.retain(|extension| extension["name"] != SSH_TUNNEL && extension["name"] != SERVERS);
                extensions.push(json!({"name": SSH_TUNNEL, "extension": self}));
                entry["cluster"]["extensions"] = extensions.into();
                is_found = true;
            }
        }
        ensure!(is_found, "the kubeconfig has no cluster at {server}");
        crate::out::yaml(&file)
    }
}
