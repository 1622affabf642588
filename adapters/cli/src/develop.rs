//! `--watch` for `apply`, `up` and `compose up` (ADR 0056), image uploads, and the `built_in` image builder.
//!
//! The `watcher` compares the `tree` of files for each of the `rules`, and sends the `changes` to the running
//! `containers`, or as a layer to new ones. `watch` applies the project again when a service needs new pods.
//! If this machine has no node, `remote_images` sends each build to the project's namespace as an `upload`.

mod blobs;
mod built_in;
mod changes;
mod containers;
mod download;
mod node_dir;
mod plan;
mod remote_images;
mod rules;
mod synced;
mod tree;
mod upload;
mod watch;
mod watcher;

pub use blobs::{ReaderSource, StoreReader};
pub use built_in::BuiltInBuilder;
pub(crate) use built_in::Request as BuildRequest;
pub use node_dir::node_dir_of;
pub use remote_images::{ReadArchive, RemoteImages};
pub(crate) use watch::watch;
pub use watch::watch_project;
pub use watcher::{Watcher, prepare};
