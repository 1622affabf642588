//! Nodes: in this process, joined from other hosts, and provisioned.

pub(crate) mod adapters;
pub(crate) mod declared;
pub(crate) mod host_address;
pub(crate) mod leftovers;
pub(crate) mod local;
pub(crate) mod machine;
pub(crate) mod names;
pub(crate) mod provisioned;
pub(crate) mod remote;
