//! `steer secrets`: manages the encryption keys of Secrets.

use crate::client::{Api, ApiRequest, ClientFlags};
use crate::out;
use clap::Subcommand;
use serde_json::json;

/// Subcommands of `secrets`.
#[derive(Debug, Subcommand)]
pub enum Secrets {
    /// Re-encrypt all Secrets in the running cluster with a new key, including their history
    Rotate(ClientFlags),
}

/// Runs `secrets`.
///
/// # Errors
/// When the server rejects the request.
pub async fn run(command: Secrets) -> anyhow::Result<()> {
    let Secrets::Rotate(client) = command;
    Api::new(&client)?.json(ApiRequest::post("/apis/steersman.io/v1/encryptionkeys", &json!({}))).await?;
    out::println("all Secrets are encrypted with a new key, the first in the key file: keep a backup of this file")
}
