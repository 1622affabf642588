//! The commands that can open a data directory.

pub(crate) mod backup;
pub(crate) mod image;
mod image_place;
pub(crate) mod state;
