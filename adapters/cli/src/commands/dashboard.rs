//! `steer dashboard`: prints a link that signs in to the dashboard.

use crate::client::{Api, ApiRequest, ClientFlags};
use crate::out;
use anyhow::Context as _;
use clap::Args;
use serde_json::json;

/// The arguments of `dashboard`.
#[derive(Debug, Args)]
pub struct Dashboard {
    /// Create a read-only link
    #[arg(long)]
    view: bool,
    /// Show the output of `kubectl get -o yaml` or `kubectl cluster-info dump` instead of a cluster; can be repeated
    #[arg(short, long = "filename", value_name = "FILE|DIR|-", conflicts_with_all = ["kubeconfig", "context"])]
    pub files: Vec<std::path::PathBuf>,
    #[command(flatten)]
    pub client: ClientFlags,
}

impl Dashboard {
    /// Prints a link to the dashboard of a Steersman server or a running mirror. Returns `false` if there is neither.
    ///
    /// # Errors
    /// When the server rejects the request, or has its dashboard turned off.
    pub async fn print_link(&self) -> anyhow::Result<bool> {
        if !self.files.is_empty() {
            return Ok(false);
        }
        let api = Api::mirror(&self.client).await.map_or_else(|| Api::new(&self.client), Ok)?;
        if !api.has_history().await? {
            return Ok(false);
        }
        // A cluster that the user has not named is only read.
        let view = self.view || self.client.falls_back();
        let request = ApiRequest::post("/apis/steersman.io/v1/dashboardlinks", &json!({"view": view}));
        let response = api.json(request).await?;
        out::println(
            response["url"].as_str().context("the response has no link: does the server run another version?")?,
        )?;
        Ok(true)
    }
}
