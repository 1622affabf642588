//! Container images on a node's disk, and their way there.
//!
//! A pull resolves a name at its `registry`, which is reached by `http` with the accounts of `auth`.
//! `download` fetches the layers in parallel and verifies their digests. A helper process then
//! `unpack`s the `entries` of each layer once, into a directory that all containers share through
//! overlayfs. The name is recorded last, so an image is either complete or absent. `archive` loads and
//! saves images without a registry, `copies` exchanges them with other nodes, and `collection` removes
//! unused ones. The images of namespaces come from the `spool` of their sender, as `uploads`.
//!
//! Several processes may use one store: nodes, and `steer image`. `disk` describes its files and
//! locks.

mod any_case;
mod archive;
mod auth;
mod collection;
mod compression;
mod confinement;
mod copies;
mod details;
mod digest;
mod disk;
mod download;
mod entries;
mod http;
mod layer;
mod lock;
pub(crate) mod manifest;
mod pull;
mod registry;
mod retry;
mod settings;
mod spool;
mod store;
mod trust;
pub(crate) mod unpack;
mod uploads;

pub use settings::{ImageSettings, RegistryMirror};
pub use spool::spool_archive;
pub use store::LocalImages;
