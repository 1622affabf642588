//! The keys `build` and `develop` of a Compose file, for `apply` and `up` (ADR 0056).
//!
//! `build` has a `builder` make each image, and loads the result into the `node_images`. With `--watch`, the
//! `watcher` compares the `tree` of files of each of the `rules`, and sends the `changes` to the running
//! `containers`, or as a layer to new ones. The `engine` of a builder may also have images that no file builds.

mod build;
mod builder;
mod changes;
mod containers;
mod engine;
mod node_images;
mod patterns;
mod plan;
mod rules;
mod synced;
mod tree;
mod watcher;

pub(crate) use build::{Builds, build_images, build_services, find_images, reference};
pub(crate) use engine::from_builder;
pub use node_images::{NodeImages, node_dir_of};
pub use watcher::{Watcher, prepare};
