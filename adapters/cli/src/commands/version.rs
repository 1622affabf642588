//! `steer version`.

use crate::client::{Api, ApiRequest, ClientFlags};
use crate::out;
use clap::Args;
use serde::Deserialize;
use steersman_domain::views::{decode, if_valid};

/// The arguments of `version`.
#[derive(Debug, Args)]
pub struct Version {
    #[command(flatten)]
    flags: ClientFlags,
    /// Show only the client version, without connecting to a server
    #[arg(long)]
    client: bool,
}

/// The response of `/version`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ServerVersion {
    #[serde(deserialize_with = "if_valid")]
    git_version: Option<String>,
}

/// Runs `version`.
///
/// # Errors
/// When the server is unreachable; the version of this program is printed first.
pub async fn run(version: Version) -> anyhow::Result<()> {
    out::println(concat!("Client Version: v", env!("CARGO_PKG_VERSION")))?;
    if version.client {
        return Ok(());
    }
    let server: ServerVersion = decode(&Api::new(&version.flags)?.json(ApiRequest::get("/version")).await?);
    out::println(format!("Server Version: {}", server.git_version.as_deref().unwrap_or("unknown")))
}
