//! `steer dashboard`: prints a link that signs in to the dashboard, or finds that this machine has to serve one.

use crate::client::{Api, ApiRequest, ClientFlags, has_status, is_loopback};
use crate::out;
use anyhow::Context as _;
use clap::Args;
use serde::Deserialize;
use serde_json::json;
use steersman_domain::views::{decode, if_valid};

/// The arguments of `dashboard`.
#[derive(Debug, Args)]
pub struct Dashboard {
    /// Create a read-only link
    #[arg(long)]
    view: bool,
    /// Serve the dashboard from this machine until you press Ctrl-C, calling the API with your kubeconfig's
    /// permissions. This is the default if the server does not provide a link, for example when you use a grant
    #[arg(long)]
    serve: bool,
    /// Show the output of `kubectl get -o yaml` or `kubectl cluster-info dump` instead of a cluster; can be repeated
    #[arg(short, long = "filename", value_name = "FILE|DIR|-", conflicts_with_all = ["kubeconfig", "context", "serve"])]
    pub files: Vec<std::path::PathBuf>,
    #[command(flatten)]
    pub client: ClientFlags,
}

/// The response to a request for a link.
#[derive(Default, Deserialize)]
#[serde(default)]
struct DashboardLink {
    #[serde(deserialize_with = "if_valid")]
    url: Option<String>,
}

/// The origin of the dashboard that the user gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A server or a running mirror has a dashboard, and its link is printed.
    Linked,
    /// This process has to serve the pages, and to pass their requests on to the API.
    ThisProcess,
    /// This process has to start a mirror: the source is Kubernetes or a dump.
    NewMirror,
}

impl Dashboard {
    /// Returns whether the session may only read. A cluster that the user has not named is only read.
    pub fn is_read_only(&self) -> bool {
        self.view || self.client.falls_back()
    }

    /// Prints a link to the dashboard of a Steersman server or a running mirror, if one gives a link.
    ///
    /// # Errors
    /// When the server rejects the credentials, or runs on this machine with its dashboard turned off.
    pub async fn print_link(&self) -> anyhow::Result<Origin> {
        if !self.files.is_empty() {
            return Ok(Origin::NewMirror);
        }
        let mirror = if self.serve { None } else { Api::mirror(&self.client).await };
        let api = mirror.map_or_else(|| Api::new(&self.client), Ok)?;
        if !api.has_history().await? {
            return Ok(Origin::NewMirror);
        }
        if self.serve {
            return Ok(Origin::ThisProcess);
        }
        let is_remote = !is_loopback(api.server());
        let request = ApiRequest::post("/apis/steersman.io/v1/dashboardlinks", &json!({"view": self.is_read_only()}));
        let response = match api.json(request).await {
            // A user with roles gets no link, and a server with `--dashboard off` has none.
            Err(error) if has_status(&error, 403) || is_remote && has_status(&error, 501) => {
                return Ok(Origin::ThisProcess);
            }
            response => response?,
        };
        let link = decode::<DashboardLink>(&response)
            .url
            .context("the response has no link: the server may be running a different version")?;
        out::println(link.as_str())?;
        if is_remote && is_loopback(&link) {
            out::eprintln("note: this link works only on the server's host: elsewhere, run `steer dashboard --serve`");
        }
        Ok(Origin::Linked)
    }
}
