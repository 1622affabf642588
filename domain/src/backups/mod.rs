//! Backups with the files of volumes: what a backup consists of, and the ports of the places that keep backups.
//!
//! `steersman_application::backups` has the decisions, `steersman_driver::backups` the operations, and the crate
//! `steersman-backup` the adapters for restic and for a folder.

mod backup;
mod files;
mod queue;
mod retention;
mod store;

pub use backup::{Bind, RepositoryBackup, VolumeCopy, join_name, sanitize, split_name};
pub use files::{Inventory, Place, PlaceState, StandbyMoment, Swap};
pub use queue::{Fill, FillStage, RestoreQueue};
pub use retention::{BackupRetention, InvalidBackupRetention};
pub use store::{ArchiveReader, ArchiveWriter, BackupStore, DataPart, Report, StoreFailure, Written};
