//! A machine that has been logged in to and surveyed.

use crate::facts::{Facts, SURVEY};
use crate::ports::{Input, Shell};
use crate::settings::{self, Role, Settings};
use std::net::{IpAddr, Ipv4Addr};
use steersman_projects::servers::Server;
use steersman_projects::{Error, Result};

/// Starts every script. sudo may leave `/usr/local/bin` out of `PATH`, and root may have a cluster of its own.
const PRELUDE: &str = "set -eu; umask 022; cd /
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C KUBECONFIG=/var/lib/steersman/kubeconfig
";

/// The machine that a command sets up, as the user described it.
#[derive(Clone, Debug, Default)]
pub struct Target {
    /// Anything that `ssh` accepts, such as `root@203.0.113.7`.
    pub destination: String,
    /// Where visitors reach the machine. The default is the address that `ssh` connects to.
    pub public_address: Option<Ipv4Addr>,
    /// Where the cluster's other machines reach it. The default is the public address.
    pub private_address: Option<Ipv4Addr>,
    pub node_name: Option<String>,
}

pub(crate) struct Machine {
    pub(crate) destination: String,
    pub(crate) shell: Box<dyn Shell>,
    pub(crate) facts: Facts,
    /// The settings that it has now.
    pub(crate) settings: Settings,
}

impl Machine {
    /// Surveys a machine that has, or will get, a role.
    pub(crate) async fn survey(destination: &str, shell: Box<dyn Shell>, role: Role) -> Result<Self> {
        let output = shell.run(&format!("{PRELUDE}{SURVEY}"), &Input::None).await;
        let facts = Facts::parse(&output.map_err(|error| error.context(format!("cannot inspect {destination}")))?);
        if let Some(obstacle) = facts.obstacle() {
            return Err(Error::Refused(format!("cannot use {destination}: {obstacle}")));
        }
        // The parser's own message would quote the line, which may have a token.
        let settings = Settings::parse(&facts.settings, role).map_err(|error| {
            Error::Invalid(format!("{} on {destination} is not valid: {}", settings::PATH, error.message()))
        })?;
        Ok(Machine { destination: destination.to_owned(), shell, facts, settings })
    }

    pub(crate) async fn run(&self, script: &str, input: &Input) -> Result<String> {
        self.shell.run(&format!("{PRELUDE}{script}"), input).await
    }

    pub(crate) fn role(&self) -> Role {
        self.settings.role
    }

    pub(crate) fn is_new(&self) -> bool {
        self.facts.role.is_none()
    }

    pub(crate) fn node_name(&self) -> String {
        self.settings.get("node-name").map_or_else(|| node_name_for(&self.facts.hostname), str::to_owned)
    }

    /// Returns the address at which the cluster's other machines reach this one.
    pub(crate) fn cluster_address(&self) -> Option<IpAddr> {
        let configured = self.settings.get(self.role().address_key()).and_then(|text| text.parse().ok());
        let listen = Some(self.settings.listen().ip()).filter(|ip| !ip.is_loopback() && !ip.is_unspecified());
        configured.or(listen).or_else(|| self.facts.addresses.iter().copied().find(IpAddr::is_ipv4))
    }

    pub(crate) fn runs(&self, server: &Server) -> bool {
        let urls = self.cluster_address().zip(server.address.as_ref());
        urls.is_some_and(|(own, url)| url.starts_with(&format!("https://{own}:")))
    }

    /// Fails unless the machine has the role that the environment's file says.
    pub(crate) fn require_role(&self) -> Result<()> {
        if self.facts.role == Some(self.role()) {
            return Ok(());
        }
        Err(Error::Refused(format!(
            "{} is not a {} of a cluster: if it was replaced, remove it from steersman-environments.toml",
            self.destination,
            self.role()
        )))
    }
}

fn node_name_for(hostname: &str) -> String {
    let name = hostname.to_ascii_lowercase().replace(|char: char| !char.is_ascii_alphanumeric() && char != '.', "-");
    if steersman_domain::names::subdomain(&name).is_ok() { name } else { "node".to_owned() }
}
