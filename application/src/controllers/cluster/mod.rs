//! Controllers for the cluster itself: namespaces, definitions, API access, tokens, housekeeping.

pub mod api_access;
mod cleanup;
pub mod definitions;
pub mod housekeeping;
pub mod namespace;
pub mod role_aggregation;
pub mod token_secrets;
pub mod tokens;
