//! The gateway of a host: it serves the routing table of [`steersman_application::gateway`].
//!
//! The proxy gives it the connections to the Services of Ingresses and Gateways. `connection` terminates TLS and
//! speaks HTTP. `request` finds the rule of each request and runs its `filters`. `upstream` takes an endpoint from the
//! proxy, and a connection to it from the `pool`. `sender` sends the request on that connection. hyper speaks the
//! protocol on both sides. Bodies are streamed (`upload`, `download`), and when the response ends, its `record` goes to
//! the metrics and the access log.
//!
//! It runs on the threads of the proxy and reads no API: `facade/src/network/gateway.rs` gives it the entries. Only
//! [`acme`], which runs on the leader, has a client.

#![warn(missing_docs)]

pub mod acme;
mod client;
mod connection;
mod download;
mod failure;
mod filters;
mod gateway;
mod metrics;
mod passwords;
mod pool;
mod record;
mod request;
mod sender;
mod streams;
mod tls;
mod upload;
mod upstream;

pub use gateway::{Gateway, Limits};
pub use tls::inspect;
