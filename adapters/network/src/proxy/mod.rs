//! The userspace Service proxy. Every Service has a loopback virtual IP, and each TCP connection or
//! UDP client is assigned to one ready endpoint. One [`Proxy`] serves one cluster on one host.
//!
//! - **Input** is plain data ([`ServiceSpec`]), which the caller computes from Services and
//!   EndpointSlices. [`Proxy::apply`] applies only the differences, so unrelated connections
//!   survive.
//! - **Retries:** a failed connect is retried on another endpoint before any byte is sent.
//! - **Draining:** a connection is counted on its endpoint before the connect starts, so a
//!   [`Drain`] misses none. On HTTP ports, a draining endpoint closes keep-alive connections after
//!   a complete response. [`Drain::quiet`] waits for requests in flight, and not for idle connections.
//! - **Other nodes:** their pods are reached through a [`Tunnel`], and [`Proxy::accept_inbound`] accepts
//!   connections from their proxies. Routed containers are reached directly instead, so their host announces each
//!   drain to the other hosts, which call [`Proxy::withdraw`].
//!
//! The proxy does not terminate TLS, and inspects only ports that are declared as HTTP. It does not
//! know the addresses or keys of other nodes. It reports problems as [`PortReport`], and the caller
//! writes the Events.

mod activity;
mod backend;
mod balance;
mod bind;
mod budget;
mod claims;
mod clients;
mod config;
mod connection;
mod drain;
mod exchange;
mod handler;
mod http;
mod inbound;
mod listener;
mod metrics;
mod outside;
mod pods;
mod port;
mod relay;
mod routed;
mod server;
mod services;
mod shared;
mod spec;
mod splice;
mod targets;
mod tunnel;
mod udp;

#[cfg(test)]
mod tests;

pub use bind::{PortProblem, PortReport, PortState, ProblemKind};
pub use budget::raise_descriptor_limit;
pub use claims::Claim;
pub use clients::Clients;
pub use config::ProxyConfig;
pub use drain::{Drain, StillActive};
pub use exchange::{EndpointHandle, Exchange};
pub use handler::Handler;
pub use inbound::{InboundConnection, InboundError};
pub use metrics::ServiceMetrics;
pub use server::Proxy;
pub use spec::{
    AppProtocol, ApplyError, Endpoint, EndpointState, Exposure, PodUid, PortSpec, Protocol, ServiceKey, ServiceSpec,
    SessionAffinity,
};
pub use tunnel::{PodStream, Target, Tunnel, TunnelError};
