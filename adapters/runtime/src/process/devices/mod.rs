//! The devices that containers get without `privileged`.
//!
//! The `inventory` has the devices that the settings name and the host has now, from paths or from the files of `cdi`,
//! and those that device `plugins` report.
//! A container gets `shares` of them, and their `edits` say what its root and its environment need.
//!
//! No mount of a container allows device files. So a container can open exactly those that are mounted one by one, as
//! `/dev/null` is.

mod cdi;
mod edits;
mod error;
mod files;
mod inventory;
mod plugins;
mod shares;

pub(super) use edits::Edits;
pub(super) use error::DeviceError;
pub(super) use files::SeenFile;
pub(super) use inventory::Inventory;
pub(super) use plugins::{Allocation, Plugins};
pub(super) use shares::{Share, choose};
