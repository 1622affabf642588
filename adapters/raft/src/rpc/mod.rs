//! Messages between the servers of a cluster, and the connections that carry them.

pub(crate) mod codec;
pub(crate) mod errors;
pub(crate) mod handler;
pub(crate) mod messages;
pub(crate) mod network;
pub(crate) mod payloads;
#[cfg(feature = "tls")]
pub(crate) mod tls;
