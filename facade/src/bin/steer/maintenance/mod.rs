//! The commands that can open a data directory.

pub(crate) mod backup;
pub(crate) mod image;
pub(crate) mod state;
