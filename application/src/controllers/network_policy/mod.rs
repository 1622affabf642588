//! The controllers of NetworkPolicies. Nodes enforce them: see `network::policy`.

mod peers;

pub(crate) use peers::PolicyPeers;
