//! `steer token`: join tokens for nodes.

use crate::client::{Api, ClientFlags};
use crate::out;
use crate::servers::{advertised_servers, create_join_token};
use anyhow::bail;
use clap::{Args, Subcommand};
use serde_json::json;
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Subcommands of `token`.
#[derive(Debug, Subcommand)]
pub enum Token {
    /// Create a join token for one node
    Create(Create),
}

/// The arguments of `token create`.
#[derive(Debug, Args)]
pub struct Create {
    #[command(flatten)]
    client: ClientFlags,
    /// Use the kubeconfig from this data directory, which belongs to a server on this machine
    #[arg(long, value_name = "DIR", conflicts_with_all = ["kubeconfig", "context"])]
    data_dir: Option<PathBuf>,
    /// How long the token is valid
    #[arg(long, value_name = "SPAN", default_value = "24h", value_parser = steersman_domain::spans::read)]
    ttl: Duration,
    /// Print only the token, without writing the join command to standard error
    #[arg(long)]
    token_only: bool,
}

/// Options for a new token.
#[derive(Debug, Clone)]
pub struct TokenOptions {
    pub client: ClientFlags,
    pub(crate) ttl: Duration,
    pub(crate) token_only: bool,
}

impl Create {
    /// Applies the defaults. Without a data directory, the kubeconfig is found as in every client
    /// command.
    ///
    /// # Errors
    /// When the lifetime is zero.
    pub fn options(self) -> anyhow::Result<TokenOptions> {
        if self.ttl.is_zero() {
            bail!("--ttl 0 would create an expired token");
        }
        let client = match self.data_dir {
            Some(dir) => ClientFlags::of_file(dir.join("kubeconfig")),
            None => self.client,
        };
        Ok(TokenOptions { client, ttl: self.ttl, token_only: self.token_only })
    }
}

/// Creates a token and prints it. The command to join goes to standard error if that is a terminal, so that
/// scripts get only the token, and their logs do not.
///
/// # Errors
/// When the server is unreachable or rejects the request.
pub async fn create_token(options: TokenOptions) -> anyhow::Result<()> {
    let api = Api::new(&options.client)?;
    let body = json!({"lifetimeSeconds": options.ttl.as_secs().max(1)});
    let token = create_join_token(&api, &body).await?;
    out::println(token.as_str())?;
    if !options.token_only && std::io::stderr().is_terminal() {
        out::eprintln(instructions(&advertised_servers(&api).await, &token));
    }
    Ok(())
}

/// Returns how to join with a token, or what other hosts lack for it.
fn instructions(servers: &[SocketAddr], token: &str) -> String {
    let external = servers.iter().filter(|server| !server.ip().is_loopback());
    let external: Vec<String> = external.map(|server| format!("https://{server}")).collect();
    let (heading, urls) = match servers.first() {
        None => ("Run this on the new host, with the address of a server".to_owned(), "https://HOST:PORT".to_owned()),
        Some(server) if external.is_empty() => {
            let heading = format!(
                "The server advertises {server}, which other hosts cannot use: restart it with --listen \
                    0.0.0.0:{} --advertise-address IP. For another node on this host, run",
                server.port()
            );
            (heading, format!("https://{server} --node-name NAME"))
        }
        Some(_) => ("Run this on the new host".to_owned(), external.join(",")),
    };
    format!("\n{heading}:\n\n  steer agent --server {urls} --token {token}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::servers::servers;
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
    fn the_join_command_names_the_servers_that_other_hosts_reach() {
        let of = |ips: &[&str]| {
            let addresses: Vec<_> = ips.iter().map(|ip| json!({"ip": ip})).collect();
            instructions(&servers(&json!({"subsets": [{"addresses": addresses, "ports": [{"port": 7}]}]})), "t")
        };
        let several = of(&["192.0.2.1", "127.0.0.1", "192.0.2.2"]);
        assert!(several.ends_with(" steer agent --server https://192.0.2.1:7,https://192.0.2.2:7 --token t"));
        assert!(of(&["127.0.0.1"]).contains("The server advertises 127.0.0.1:7, which other hosts cannot use"));
        assert!(of(&[]).contains("--server https://HOST:PORT --token t"));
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
