//! `steer token`: join tokens for nodes.

use crate::client::{Api, ApiRequest, ClientFlags};
use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;

/// Subcommands of `token`.
#[derive(Debug, Subcommand)]
pub(crate) enum Token {
    /// Create a join token for one node
    Create(Create),
}

/// The arguments of `token create`.
#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    client: ClientFlags,
    /// Data directory of a server on this machine, to use its kubeconfig
    #[arg(long, value_name = "DIR", conflicts_with_all = ["kubeconfig", "context"])]
    data_dir: Option<PathBuf>,
    /// Lifetime of the token
    #[arg(long, value_name = "SPAN", default_value = "24h", value_parser = steersman::domain::spans::read)]
    ttl: Duration,
}

/// Options for a new token.
#[derive(Debug, Clone)]
pub(crate) struct TokenOptions {
    pub(crate) client: ClientFlags,
    pub(crate) ttl: Duration,
}

impl Create {
    /// Applies the defaults. Without a data directory, the kubeconfig is found as in every client
    /// command.
    ///
    /// # Errors
    /// When the lifetime is zero.
    pub(crate) fn options(self) -> anyhow::Result<TokenOptions> {
        if self.ttl.is_zero() {
            bail!("--ttl 0 would create an expired token");
        }
        let client = match self.data_dir {
            Some(dir) => ClientFlags { kubeconfig: Some(dir.join("kubeconfig")), context: None },
            None => self.client,
        };
        Ok(TokenOptions { client, ttl: self.ttl })
    }
}

/// Creates a token.
///
/// # Errors
/// When the server is unreachable or rejects the request.
pub(crate) fn create_token(options: &TokenOptions) -> anyhow::Result<String> {
    let api = Api::new(&options.client)?;
    let request =
        ApiRequest::post("/apis/steersman.io/v1/jointokens", &json!({"lifetimeSeconds": options.ttl.as_secs().max(1)}));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let response = runtime.block_on(api.json(request))?;
    let token =
        response["token"].as_str().context("the response has no token: does the server run another version?")?;
    Ok(token.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        create: Create,
    }

    fn options(words: &[&str]) -> anyhow::Result<TokenOptions> {
        Line::try_parse_from(std::iter::once(&"create").chain(words))?.create.options()
    }

    #[test]
    fn cluster_is_selected_by_kubeconfig_or_data_dir() {
        let file = |words: &[&str]| options(words).expect("good").client.kubeconfig;
        assert_eq!(file(&["--kubeconfig", "/k"]), Some("/k".into()));
        assert_eq!(file(&["--data-dir", "/d"]), Some("/d/kubeconfig".into()));
        assert_eq!(file(&[]), None, "the environment says");
        assert!(options(&["--kubeconfig", "/k", "--data-dir", "/d"]).is_err(), "one of them is not meant");
        assert!(options(&["--ttl", "0s"]).is_err());
    }
}
