//! Backups that include volume files: what a backup consists of, and the ports for storing backups.
//!
//! See `steersman_application::backups` for the decisions, `steersman_driver::backups` for the operations, and the
//! `steersman-backup` crate for the restic and folder adapters.

mod backup;
mod queue;
mod retention;
mod store;

pub use crate::volume_files::{Inventory, Place, PlaceState, StandbyMoment, Swap};
pub use backup::{Bind, CopyContent, ImageCopy, RepositoryBackup, VolumeCopy, join_name, sanitize, split_name};
pub use queue::{Fill, FillStage, RestoreQueue};
pub use retention::{BackupRetention, InvalidBackupRetention};
pub use store::{ArchiveReader, ArchiveWriter, BackupStore, DataPart, Report, StoreFailure, Written};
