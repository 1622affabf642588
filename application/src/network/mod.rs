//! Decisions about the network of pods.

pub(crate) mod attachment;
pub mod connection;
pub mod link;
pub mod node_addresses;
pub(crate) mod pod_ranges;
pub mod policy;
pub mod services;
pub mod trace;
pub mod trial;
