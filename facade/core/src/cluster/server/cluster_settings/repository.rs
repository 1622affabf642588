//! The setting for backups in a repository.

use super::{ClusterBuilder, decode, set};
use crate::Backups;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use steersman_application::cluster_settings::{Lack, Setting};
use steersman_backup::{BackupRepository, BackupRepositoryError, SharedRepository};
use steersman_driver::cluster_settings::LocalSetting;
use tokio::sync::watch;

/// The folder of the data directory with the key and the variables that another server has handed over.
const FOLDER: &str = "backup-credentials";

/// A repository with its schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster::server) struct RepositoryPlan {
    pub(in crate::cluster::server) repository: BackupRepository,
    /// Only its schedule counts here.
    pub(in crate::cluster::server) backups: Option<Backups>,
}

impl RepositoryPlan {
    pub(super) fn of(options: &ClusterBuilder) -> Option<Self> {
        let repository = options.server.backup_repository.clone()?;
        Some(RepositoryPlan { repository, backups: options.server.backups.clone() })
    }

    fn cron_line(&self) -> Option<String> {
        self.backups.as_ref().map(|backups| backups.line.clone())
    }
}

/// A plan as other servers read it.
#[derive(Serialize, Deserialize)]
struct SharedPlan {
    repository: SharedRepository,
    schedule: Option<String>,
}

pub(super) struct Repository {
    own: Option<RepositoryPlan>,
    current: watch::Sender<Option<RepositoryPlan>>,
    data_dir: Option<PathBuf>,
}

impl Repository {
    /// Takes the value in effect, which is still that of the server's flags.
    pub(super) fn new(current: watch::Sender<Option<RepositoryPlan>>, data_dir: Option<&Path>) -> Self {
        let own = current.borrow().clone();
        Repository { own, current, data_dir: data_dir.map(Path::to_owned) }
    }

    fn install(&self, shared: &SharedPlan) -> Result<RepositoryPlan, Lack> {
        let Some(data_dir) = &self.data_dir else {
            return Err(Lack {
                cause: "it has no data directory".into(),
                remedy: "Start that server with a data directory.".into(),
            });
        };
        let backups = shared.schedule.as_deref().map(Backups::at).transpose().map_err(|error| Lack {
            cause: error.to_string(),
            remedy: "Upgrade that server to the same release as the others.".into(),
        })?;
        let repository = shared.repository.install(&data_dir.join(FOLDER)).map_err(|error| lack(&error))?;
        Ok(RepositoryPlan { repository, backups })
    }
}

fn lack(error: &BackupRepositoryError) -> Lack {
    let remedy = match error {
        BackupRepositoryError::NoProgram(_) => "Install restic on that server. It needs no restart.",
        BackupRepositoryError::File { .. } | BackupRepositoryError::Variable { .. } => {
            "Correct that file on that server."
        }
        BackupRepositoryError::Refused(_) => "Upgrade that server to the same release as the others.",
        _ => {
            "Give that server access to the same repository. For a directory, mount it at the same path. For a bucket, \
             put the credentials in the --backup-env-file file, which is shared with all servers."
        }
    };
    Lack { cause: error.to_string(), remedy: remedy.into() }
}

#[async_trait]
impl LocalSetting for Repository {
    fn setting(&self) -> Setting {
        Setting::Backups
    }

    fn summary(&self) -> Option<String> {
        let plan = self.own.as_ref()?;
        let (retention, binds) = plan.repository.policy();
        let schedule = plan.cron_line().unwrap_or_else(|| "off".into());
        let binds = binds.map(|are_saved| format!(", bind mounts {are_saved}")).unwrap_or_default();
        Some(format!("{}, schedule {schedule}, keep {retention}{binds}", plan.repository.address()))
    }

    fn share(&self) -> Option<String> {
        let plan = self.own.as_ref()?;
        let repository = SharedRepository::of(&plan.repository).ok()?;
        serde_json::to_string(&SharedPlan { repository, schedule: plan.cron_line() }).ok()
    }

    fn adopt(&self, value: Option<&str>) -> Result<(), Lack> {
        let Some(value) = value else {
            set(&self.current, None);
            if let Some(data_dir) = &self.data_dir {
                let _usually_absent = std::fs::remove_dir_all(data_dir.join(FOLDER));
            }
            return Ok(());
        };
        set(&self.current, Some(self.install(&decode(value)?)?));
        Ok(())
    }

    /// Opens the repository, which needs the program, the key, the credentials and the way to it.
    async fn check(&self) -> Result<(), Lack> {
        let plan = self.current.borrow().clone();
        let (Some(plan), Some(data_dir)) = (plan, &self.data_dir) else { return Ok(()) };
        SharedRepository::of(&plan.repository).map_err(|error| lack(&error))?;
        plan.repository.of_server(data_dir).list().await.map(drop).map_err(|error| lack(&error))
    }
}
