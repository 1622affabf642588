//! The keys `build` and `develop` of a Compose file, for `apply` and `up` (ADR 0056).
//!
//! `build` has a `builder` make each image, and loads the result into the `node_images`. With `--watch`, the
//! `watcher` compares the `tree` of files of each of the `rules`, and sends the `changes` to the running
//! `containers`, or as a layer to new ones. It shows their `logs` meanwhile.

mod build;
mod builder;
mod changes;
mod containers;
pub(crate) mod logs;
mod node_images;
mod patterns;
mod plan;
mod rules;
mod synced;
mod tree;
mod watcher;

pub(crate) use build::find_images;
pub use node_images::{NodeImages, node_dir_of};
pub use watcher::{Watcher, prepare};
