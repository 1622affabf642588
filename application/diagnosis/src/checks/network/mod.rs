//! Services, ports, names and NetworkPolicies, and the connections that they prevent.

pub(super) mod compose_projects;
pub(super) mod connections;
pub(super) mod isolation;
mod listening;
pub(super) mod localhost;
pub(super) mod neighbours;
pub(super) mod network_policies;
pub(super) mod pod_network;
pub(super) mod reachability;
pub(super) mod services;
pub(super) mod sockets;
mod target_ports;
