//! The single list of supported Kubernetes releases. `cargo xtask` includes this file too.

/// The Kubernetes 1.x releases that the tables are generated from and tested against, as (minor, patch), oldest first
/// and without gaps. Clusters serve the last one. Test clusters can serve any of them.
pub(crate) const RELEASES: &[(u16, u16)] = &[(34, 3), (35, 4), (36, 3), (37, 2)];
