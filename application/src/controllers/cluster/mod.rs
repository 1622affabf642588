//! Controllers for the cluster itself: namespaces, definitions, API access, tokens, housekeeping.

pub mod api_access;
pub(super) mod cleanup;
pub mod definitions;
pub mod housekeeping;
pub(super) mod migration;
pub mod namespace;
pub(super) mod pod_certificates;
pub(super) mod quota_status;
pub mod role_aggregation;
pub(super) mod service_cidr;
pub mod token_secrets;
pub mod tokens;
