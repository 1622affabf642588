//! The decisions about backups. `steersman_driver::backups` carries them out, for a repository and for a folder alike.
//!
//! - [`contents`], [`binds`]: the files that a backup has, and those that it names as left out.
//! - [`recorded_binds`]: the bind mounts of projects whose pods are gone.
//! - [`selection`]: the backup that a name means, and those that have expired.
//! - [`folder`]: how many copies of each volume a folder keeps.
//! - [`restore`]: the plan of a restore.
//! - [`timetable`], [`changes`]: when a backup is due, by the schedule or after a release.
//! - [`emptied`]: the volumes that have lost all their files.
//! - [`health`]: the record from which `steer why` knows that protection has stopped.
//! - [`listing`]: the backups that exist, and the last copy of each volume.
//! - [`protocol`]: the requests of `steer backup repository`.

pub mod binds;
pub mod changes;
pub mod contents;
pub mod emptied;
pub mod folder;
pub mod health;
pub mod listing;
pub mod protocol;
pub mod recorded_binds;
pub mod restore;
pub mod selection;
#[cfg(test)]
mod tests;
pub mod timetable;

/// The reason why a request is not carried out. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// There is no such backup, or the backup lacks what was asked for.
    #[error("{0}: see `steer backup repository list`")]
    NotFound(String),
    /// The request does not fit the cluster. The text says what would.
    #[error("{0}")]
    Impossible(String),
}
