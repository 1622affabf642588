//! The controllers of NetworkPolicies. Nodes enforce them: see `network::policy`.

mod peers;
mod unenforced;

pub(crate) use peers::PolicyPeers;
pub(crate) use unenforced::UnenforcedPolicies;
