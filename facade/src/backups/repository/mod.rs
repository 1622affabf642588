//! Backups in a restic repository: the objects, the authority and the volumes of a cluster, encrypted and incremental.
//!
//! Only servers run `restic`, so nodes get neither the key nor the credentials. ADR 0048 has the reasons.
//!
//! - [`settings`], [`restic`]: the repository, and the program that reads and writes it.
//! - [`catalog`], [`cluster_archive`], [`retention`]: the snapshots that make up a backup, and how long they stay.
//! - [`save`], [`restore`]: the operations of a running server. [`claims`] and [`objects`] are the halves of a restore.
//! - [`service`], [`protocol`]: the schedule, and the requests of `steer backup repository`.

mod catalog;
mod claims;
mod cluster_archive;
mod error;
mod objects;
mod protocol;
mod restic;
mod restore;
mod retention;
mod save;
mod server;
mod service;
mod settings;
mod volume_stream;

pub use catalog::{RepositoryBackup, VolumeCopy};
pub use cluster_archive::ClusterArchive;
pub use error::BackupRepositoryError;
pub use protocol::{RepositoryReply, RepositoryRequest, RestoreRequest};
pub use retention::{BackupRetention, InvalidBackupRetention};
pub(crate) use service::RepositoryService;
pub use settings::BackupRepository;
pub(super) use volume_stream::{SnapshotReader, SnapshotSource};
