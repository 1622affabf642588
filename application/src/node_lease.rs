//! The Leases that nodes renew as their heartbeats.

/// Namespace of the node leases; each has the name of its node.
pub const LEASE_NAMESPACE: &str = "kube-node-lease";

/// Number of renewals per lease duration, as in Kubernetes.
pub const RENEWALS_PER_LEASE: u32 = 4;
