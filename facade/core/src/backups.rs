//! The settings of scheduled backups. [`ClusterBuilder::restore_state`](crate::ClusterBuilder::restore_state) restores one.

use std::path::PathBuf;
use steersman_domain::cron::{Cron, CronError};

/// Schedule and retention of backups.
///
/// ```
/// use steersman::{Backups, Cluster};
///
/// let builder = Cluster::builder().data_dir("/var/lib/shop").backups(Backups::at("0 */6 * * *")?.retention(8));
/// # let _ = builder;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backups {
    pub(crate) schedule: Cron,
    /// The text of the schedule.
    pub(crate) line: String,
    pub(crate) retention: usize,
    pub(crate) folder: Option<PathBuf>,
}

impl Backups {
    /// Name of the default directory within the data directory.
    pub const FOLDER: &'static str = "backups";
    /// Default number of backups to keep.
    pub const RETENTION: usize = 5;

    /// Returns backups on a cron schedule in UTC.
    ///
    /// # Errors
    /// When the cron line is invalid.
    pub fn at(line: &str) -> Result<Self, CronError> {
        Ok(Backups {
            schedule: Cron::parse(line)?,
            line: line.trim().to_owned(),
            retention: Self::RETENTION,
            folder: None,
        })
    }

    /// Sets the number of backups to keep, at least one. Default: 5.
    #[must_use]
    pub fn retention(mut self, backups: usize) -> Self {
        self.retention = backups.max(1);
        self
    }

    /// Sets the directory, which servers may share. Default: `backups` in the data directory.
    #[must_use]
    pub fn folder(mut self, dir: impl Into<PathBuf>) -> Self {
        self.folder = Some(dir.into());
        self
    }
}
