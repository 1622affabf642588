//! The one place that states the releases of Kubernetes. `cargo xtask` includes this file too.

/// The minor and patch number of each release of Kubernetes 1 that the tables are generated from and
/// tested against, oldest first and without gaps. Clusters serve the last one, test clusters any.
pub(crate) const RELEASES: &[(u16, u16)] = &[(34, 3), (35, 4), (36, 3), (37, 2)];
