//! The names of the extensions that `steer` adds to a kubeconfig.

/// The kubeconfig cluster extension that lists the cluster's other servers in its `servers` field.
pub(crate) const SERVERS: &str = "steersman.io/servers";

/// The kubeconfig cluster extension that makes `steer` connect through SSH. It tries each of the `destinations` in turn,
/// and connects to the `address` from there.
pub(super) const SSH_TUNNEL: &str = "steersman.io/ssh-tunnel";
