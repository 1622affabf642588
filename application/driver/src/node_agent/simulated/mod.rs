//! A runtime that pretends to run pods, for simulated nodes and tests.

pub(crate) mod behavior;
pub(crate) mod directories;
pub(crate) mod images;
pub(crate) mod runtime;
mod standbys;
