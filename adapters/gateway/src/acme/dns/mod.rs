//! The challenge DNS-01: the names that may use it, and the ways to write its TXT records.

mod error;
mod rfc2136;
#[cfg(test)]
mod tests;
mod tsig;

pub(super) use error::DnsError;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::str::FromStr;
use std::time::Duration;
use steersman_application::gateway::hosts;
use steersman_domain::{Str, names};
use tokio::process::Command;
pub use tsig::{InvalidTsigKey, TsigKey};

/// The time for adding or removing one record. A program may wait for the API of its provider.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);
/// The time for adding all records of an order.
const ORDER_TIMEOUT: Duration = Duration::from_secs(600);

/// A name that one namespace may prove by DNS-01, written as `NAME=NAMESPACE`. A wildcard includes the names that its
/// certificate is valid for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsName {
    name: Str,
    namespace: Str,
}

/// The error for a text that is no [`DnsName`].
#[derive(Debug, thiserror::Error)]
#[error("must be NAME=NAMESPACE in lower case, such as *.example.com=shop")]
#[non_exhaustive]
pub struct InvalidDnsName;

impl FromStr for DnsName {
    type Err = InvalidDnsName;

    fn from_str(text: &str) -> Result<Self, InvalidDnsName> {
        let (name, namespace) = text.split_once('=').ok_or(InvalidDnsName)?;
        let domain = name.strip_prefix("*.").unwrap_or(name);
        if !domain.contains('.') || names::subdomain(domain).is_err() || names::label(namespace).is_err() {
            return Err(InvalidDnsName);
        }
        Ok(DnsName { name: name.into(), namespace: namespace.into() })
    }
}

/// The TXT record for a challenge.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct TxtRecord {
    /// The absolute name, with a final dot.
    pub(super) name: String,
    value: String,
}

impl TxtRecord {
    pub(super) fn new(host: &str, value: String) -> Self {
        TxtRecord { name: format!("_acme-challenge.{}.", host.trim_start_matches("*.")), value }
    }
}

#[derive(Clone, Copy, Debug)]
enum Change {
    Add,
    Remove,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Provider {
    Rfc2136 { server: String, key: TsigKey },
    Program(PathBuf),
}

/// The settings of DNS-01.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dns {
    names: Vec<DnsName>,
    provider: Provider,
    /// The time for a new record to reach all name servers.
    pub(super) wait: Duration,
}

impl Dns {
    /// Writes the records by dynamic updates (RFC 2136) to a server, given as `HOST:PORT`. `wait` is the time for a new
    /// record to reach all name servers.
    pub fn by_updates(server: String, key: TsigKey, names: Vec<DnsName>, wait: Duration) -> Self {
        Dns { names, provider: Provider::Rfc2136 { server, key }, wait }
    }

    /// Writes the records by a program, which gets `present` or `cleanup`, the name and the value as its arguments.
    pub fn by_program(program: PathBuf, names: Vec<DnsName>, wait: Duration) -> Self {
        Dns { names, provider: Provider::Program(program), wait }
    }

    pub(super) fn program(&self) -> Option<&Path> {
        match &self.provider {
            Provider::Rfc2136 { .. } => None,
            Provider::Program(program) => Some(program),
        }
    }

    /// Describes the settings without the key.
    pub(super) fn summary(&self) -> String {
        let names: Vec<String> = self.names.iter().map(|name| format!("{}={}", name.name, name.namespace)).collect();
        let provider = match &self.provider {
            Provider::Rfc2136 { server, .. } => server.clone(),
            Provider::Program(program) => program.display().to_string(),
        };
        format!("DNS-01 through {provider} for {}", names.join(" "))
    }

    pub(super) fn allows(&self, namespace: &str, name: &str) -> bool {
        self.names.iter().any(|allowed| allowed.namespace == namespace && hosts::certifies(&allowed.name, name))
    }

    /// Returns the time that the records of an order may take.
    pub(super) fn timeout(&self) -> Duration {
        ORDER_TIMEOUT + self.wait
    }

    pub(super) async fn add(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.change(Change::Add, record).await
    }

    pub(super) async fn remove(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.change(Change::Remove, record).await
    }

    async fn change(&self, change: Change, record: &TxtRecord) -> Result<(), DnsError> {
        let work = async {
            match &self.provider {
                Provider::Rfc2136 { server, key } => rfc2136::update(server, key, change, record).await,
                Provider::Program(program) => run(program, change, record).await,
            }
        };
        let result = tokio::time::timeout(CHANGE_TIMEOUT, Box::pin(work)).await;
        result.unwrap_or_else(|_| Err(DnsError::TimedOut(record.name.clone())))
    }
}

/// Runs a program as the provider `exec` of lego does. Its output is discarded, since it may show credentials.
async fn run(program: &Path, change: Change, record: &TxtRecord) -> Result<(), DnsError> {
    let action = match change {
        Change::Add => "present",
        Change::Remove => "cleanup",
    };
    let mut command = Command::new(program);
    command.arg(action).arg(&record.name).arg(&record.value);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
    let status = command.status().await.map_err(DnsError::Start)?;
    if status.success() { Ok(()) } else { Err(DnsError::Exit(status)) }
}
