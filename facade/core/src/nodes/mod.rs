//! Nodes: in this process, joined from other hosts, and provisioned.

pub(crate) mod adapters;
pub(crate) mod declared;
pub(crate) mod host_address;
#[cfg(feature = "server")]
pub(crate) mod leftovers;
pub(crate) mod local;
pub(crate) mod machine;
pub(crate) mod names;
#[cfg(feature = "server")]
pub(crate) mod provisioned;
pub(crate) mod provisioner;
#[cfg(feature = "server")]
pub(crate) mod remote;
