//! Decisions about the network of pods.

pub mod policy;
