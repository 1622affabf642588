//! Nodes, servers, access control, API extensions and custom resources.

pub(super) mod access;
pub(super) mod conditions;
pub(super) mod deletion;
pub(super) mod extensions;
pub(super) mod limits;
pub(super) mod nodes;
pub(super) mod servers;
pub(super) mod settings;
mod vocabulary;
