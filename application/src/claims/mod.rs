//! Decisions about the content of claims, which controllers, node agents and the diagnosis share.

pub mod consistency_groups;
pub mod last_backup;
pub mod source;
pub mod usage;
