//! Carries out the decisions of `steersman_application::backups`, with any `BackupStore`.
//!
//! - [`Save`] writes one backup. The server's schedules, `steer backup save` and `steer backup repository save` all use it.
//! - [`RepositoryService`] runs the requests and the schedule of a server's repository, and [`FolderSchedule`] the
//!   schedule of its folder. Both write the record from which `steer why` knows that protection has stopped.
//! - [`Filler`] brings the files of a backup to their nodes, for the restore of a claim as for that of a whole cluster.

mod changes;
mod error;
mod filler;
mod fills;
mod folder;
mod images;
mod nodes;
mod objects;
mod receive;
mod record;
mod recorded_binds;
mod repair;
mod restore;
mod save;
mod schedule;
mod server;
mod service;

pub use error::BackupError;
pub use filler::Filler;
pub use fills::Fills;
pub use folder::{FolderSchedule, FolderSettings};
pub use nodes::Source;
pub use record::report_kept_aside;
pub use recorded_binds::record_bind_mounts;
pub use save::{Save, Saved, prune};
pub use server::{Log, SavedStates, Server, StateWithObjects};
pub use service::{RepositoryService, RepositorySettings, Stores};
