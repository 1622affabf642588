//! Gets certificates by ACME (RFC 8555), for the orders in the routing table.
//!
//! The controller decides which are needed. The `issuer` makes one `attempt` at a time, within the `limits` of the
//! authority, and keeps what the next attempt must know in a `record`, which survives a restart.
//!
//! For HTTP-01, a gateway responds to every challenge for the hosts of a pending order with the thumbprint of the
//! account, so no challenge has to reach the hosts before the authority asks for it. The names that the administrator
//! lists are proved by `dns` instead.

mod attempt;
mod dns;
mod error;
mod events;
mod issuer;
mod limits;
mod network;
mod periods;
mod record;
mod secrets;
mod settings;
#[cfg(test)]
mod tests;

pub use dns::{Dns, DnsName, InvalidDnsName, InvalidTsigKey, TsigKey};
use issuer::Issuer;
use network::HostNetwork;
pub use settings::{
    AcmeSettings, InvalidExternalKey, allows_wildcard, directory, dns_program, summary, with_dns, with_external_account,
};
use std::sync::Arc;
use steersman_application::client::Client;
use steersman_domain::ports::Clock;

/// The path of the challenges.
pub(crate) const CHALLENGES: &str = "/.well-known/acme-challenge/";

/// Serves the orders until its future is dropped. One server of a cluster runs it.
pub async fn run(settings: AcmeSettings, client: Arc<dyn Client>, clock: Arc<dyn Clock>) {
    Issuer::new(settings, client, clock, Box::new(HostNetwork)).run().await;
}
