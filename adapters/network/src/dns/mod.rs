//! DNS server of a cluster. It resolves Services and the pods behind headless Services, and
//! forwards all other queries to the resolvers of the host, unless [`CustomNames`] say otherwise.
//! One [`DnsServer`] serves one cluster on
//! one host.
//!
//! Names and records follow the Kubernetes "DNS-Based Service Discovery" specification, version
//! 1.1.0, for IPv4. The server has no cache (the host's resolvers do), no zone transfers and no
//! DNSSEC. The caller must keep its [`Zone`] up to date.

mod custom;
mod projects;
mod resolv_conf;
mod response;
mod server;
mod upstream;
mod zone;

#[cfg(test)]
mod tests;

pub use custom::{CustomNames, InvalidLine};
pub use projects::{ProjectPod, ProjectService, Projects};
pub use resolv_conf::{RESOLV_CONF, is_host_resolver, nameserver};
pub use server::DnsServer;
pub use zone::{NamedEndpoint, NamedPort, NamedService, Zone};
