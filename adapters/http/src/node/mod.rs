//! Connections from node agents: logs, metrics, messages and streams into pods.

pub(crate) mod links;
pub(crate) mod log_relay;
pub(crate) mod node_metrics;
mod outcomes;
pub(crate) mod port_access;
pub(crate) mod request_codec;
pub(crate) mod request_counts;
pub(crate) mod stream_link;
pub(crate) mod stream_relay;
mod unmatched;
