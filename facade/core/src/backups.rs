//! Settings for scheduled backups. Use [`ClusterBuilder::restore_state`](crate::ClusterBuilder::restore_state) to
//! restore a backup.

use std::path::PathBuf;
use steersman_domain::cron::{Cron, CronError};

/// The backup schedule and retention policy.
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
    pub(crate) volume_retention: usize,
    pub(crate) has_binds: bool,
    pub(crate) folder: Option<PathBuf>,
}

impl Backups {
    /// Name of the default directory within the data directory.
    pub const FOLDER: &'static str = "backups";
    /// Default number of backups to keep.
    pub const RETENTION: usize = 5;
    /// Default number of copies to keep of each volume.
    pub const VOLUME_RETENTION: usize = 2;

    /// Schedules backups with a cron expression, evaluated in UTC.
    ///
    /// # Errors
    /// Fails if the cron expression is invalid.
    pub fn at(line: &str) -> Result<Self, CronError> {
        Ok(Backups {
            schedule: Cron::parse(line)?,
            line: line.trim().to_owned(),
            retention: Self::RETENTION,
            volume_retention: Self::VOLUME_RETENTION,
            has_binds: true,
            folder: None,
        })
    }

    /// Sets how many backups to keep. The minimum is one, and the default is 5.
    #[must_use]
    pub fn retention(mut self, backups: usize) -> Self {
        self.retention = backups.max(1);
        self
    }

    /// Sets how many copies of each volume to keep in the backup directory. The default is 2, and 0 leaves volumes out.
    #[must_use]
    pub fn volume_retention(mut self, copies: usize) -> Self {
        self.volume_retention = copies;
        self
    }

    /// Sets whether the backups in the backup directory include Compose projects' writable bind mounts. By default they
    /// do.
    #[must_use]
    pub fn bind_mounts(mut self, are_saved: bool) -> Self {
        self.has_binds = are_saved;
        self
    }

    /// Sets the backup directory, which servers may share. Defaults to `backups` in the data directory.
    #[must_use]
    pub fn folder(mut self, dir: impl Into<PathBuf>) -> Self {
        self.folder = Some(dir.into());
        self
    }
}
