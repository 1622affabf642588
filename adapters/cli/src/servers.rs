//! The addresses of a cluster's servers, and the tokens for joining them.

use crate::client::{Api, ApiRequest};
use anyhow::Context as _;
use serde::Deserialize;
use serde_json::Value;
use std::net::{Ipv4Addr, SocketAddr};
use steersman_domain::container_network::NODE_LOOPBACK;
use steersman_domain::views::{decode, if_valid};
pub(crate) use steersman_projects::servers::SERVERS;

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

/// The response to a request for a join token.
#[derive(Default, Deserialize)]
#[serde(default)]
struct JoinToken {
    #[serde(deserialize_with = "if_valid")]
    token: Option<String>,
}

/// Creates a join token with the settings in `body`.
///
/// # Errors
/// When the server rejects the request, or its response has no token.
pub(crate) async fn create_join_token(api: &Api, body: &Value) -> anyhow::Result<String> {
    let response: JoinToken = decode(&api.json(ApiRequest::post("/apis/steersman.io/v1/jointokens", body)).await?);
    response.token.context("the response has no token: the server may be running a different version")
}
