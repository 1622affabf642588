//! Claims, volumes, their standbys and their backups.

pub(super) mod backups;
pub(super) mod claim_usage;
pub(super) mod claims;
mod clones;
pub(super) mod lost_data;
pub(super) mod pod_claims;
pub(super) mod restores;
pub(super) mod standbys;
pub(super) mod unkept_volumes;
