//! The gateway of a host: it serves the routing table of [`steersman_application::gateway`].
//!
//! The proxy gives it the connections to the Services of Ingresses and Gateways. `connection` terminates TLS and
//! speaks HTTP. `request` finds the `visitor` behind a trusted proxy and the rule, runs its `filters`, and applies its
//! `rate_limits`. `forward` chooses between the backend and its `canary`. `upstream` takes an endpoint from the proxy,
//! and a connection to it from the `pool`. `sender` sends the request on that connection. hyper speaks the protocol on
//! both sides. Bodies are streamed (`upload`, `download`), and when the response ends, its `record` goes to the metrics
//! and the access log, and `outcomes` tells which requests failed. `unmatched` keeps the sites whose requests find no rule.
//! `visit` sends the requests by which a release checks its sites.
//!
//! It runs on the threads of the proxy and reads no API: `adapters/data-path/src/gateway.rs` gives it the entries. Only
//! [`acme`], which runs on the leader, has a client.

#![warn(missing_docs)]

pub mod acme;
mod canary;
mod client;
mod connection;
mod download;
mod failure;
mod filters;
mod forward;
mod forwarding;
mod gateway;
mod hashes;
mod linger;
mod loops;
mod metrics;
mod outcomes;
mod passwords;
mod paths;
mod pool;
mod proxy_protocol;
mod rate_limits;
mod recent;
mod record;
mod request;
mod sender;
mod streams;
mod tally;
mod tls;
mod unmatched;
mod upload;
mod upstream;
mod visit;
mod visitor;

pub use gateway::{Gateway, Limits, Published};
pub use tls::inspect;
pub use visit::visit;
