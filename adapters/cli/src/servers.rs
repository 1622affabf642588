//! The addresses of a cluster's servers.

use crate::client::{Api, ApiRequest};
use serde_json::Value;
use std::net::{Ipv4Addr, SocketAddr};
use steersman_domain::container_network::NODE_LOOPBACK;

/// The endpoint that lists the members of a Raft cluster.
pub(crate) const SERVERS: &str = "/apis/steersman.io/v1/servers";

/// Returns the addresses that the servers advertise, or none if they cannot be read.
pub(crate) async fn advertised_servers(api: &Api) -> Vec<SocketAddr> {
    let endpoints = api.json(ApiRequest::get("/api/v1/namespaces/default/endpoints/kubernetes")).await;
    servers(&endpoints.unwrap_or_default())
}

/// Returns the addresses in the Endpoints of the API.
pub(crate) fn servers(endpoints: &Value) -> Vec<SocketAddr> {
    let mut servers = Vec::new();
    for subset in endpoints["subsets"].as_array().into_iter().flatten() {
        let addresses = subset["addresses"].as_array().into_iter().flatten();
        let port = &subset["ports"][0]["port"];
        servers.extend(addresses.filter_map(|at| format!("{}:{port}", at["ip"].as_str()?).parse::<SocketAddr>().ok()));
    }
    // The address for pods is a second one of the server.
    servers.iter_mut().filter(|at| at.ip() == NODE_LOOPBACK).for_each(|at| at.set_ip(Ipv4Addr::LOCALHOST.into()));
    servers
}
