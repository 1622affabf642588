//! `steer node`: expels the machine of a node.

use crate::client::{Api, ApiRequest, ClientFlags};
use crate::out;
use anyhow::anyhow;
use clap::Subcommand;
use serde::Deserialize;
use serde_json::json;
use steersman_domain::names;
use steersman_domain::views::decode;

/// Subcommands of `node`.
#[derive(Debug, Subcommand)]
pub enum Node {
    /// Revoke a joined node's certificate. The machine will need a new token to rejoin
    Revoke {
        /// Name of the node, even one that has already been deleted
        name: String,
        #[command(flatten)]
        client: ClientFlags,
    },
}

/// The response to `revoke`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Revocation {
    node_exists: bool,
}

/// Runs `node`.
///
/// # Errors
/// When the name is invalid, or the server rejects the request.
pub async fn run(command: Node) -> anyhow::Result<()> {
    let Node::Revoke { name, client } = command;
    names::subdomain(&name).map_err(|reason| anyhow!("{name:?} is not a valid node name: {reason}"))?;
    let request = ApiRequest::post(format!("/apis/steersman.io/v1/nodes/{name}/revoke"), &json!({}));
    let revocation: Revocation = decode(&Api::new(&client)?.json(request).await?);
    let next = match revocation.node_exists {
        true => format!("once its pods have stopped, remove it with `steer delete node {name}`"),
        false => "the cluster has no node with this name".to_owned(),
    };
    out::println(format!("the certificates of node {name} are revoked; {next}"))
}
