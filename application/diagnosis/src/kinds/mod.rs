//! Structs for the fields that only the checks read. The views of the kinds that other parts read too are in
//! [`steersman_domain::views`].
//!
//! The objects may come from Kubernetes, from another version, or from a dump that nothing has validated, and a custom
//! resource may use a familiar name for a field of any type. So the checks use the decoder of those views, which never
//! fails.

pub(crate) mod conventions;
pub(crate) mod embedded;
pub(crate) mod network_policy;
