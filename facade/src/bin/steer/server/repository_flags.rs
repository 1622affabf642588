//! The flags that name the repository for backups, for servers and for `steer backup repository`.

use crate::config::server_setting;
use anyhow::{Context as _, ensure};
use clap::Args;
use std::path::PathBuf;
use steersman::BackupRepository;
use steersman_cli::{local, settings};

/// A restic repository, and the means to open it.
#[derive(Debug, Args)]
pub(crate) struct RepositoryFlags {
    /// Restic repository for encrypted backups that include volumes: a directory or `s3:URL/BUCKET`
    #[arg(long, value_name = "ADDRESS", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    backup_repository: Option<String>,
    /// File containing the repository key. Keep a copy somewhere else, because you cannot restore anything without it
    #[arg(long, value_name = "FILE")]
    backup_key_file: Option<PathBuf>,
    /// File of NAME=VALUE environment variables for restic, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
    #[arg(long, value_name = "FILE")]
    backup_env_file: Option<PathBuf>,
}

impl RepositoryFlags {
    /// Returns whether any of the flags is set.
    pub(crate) fn is_set(&self) -> bool {
        self.backup_repository.is_some() || self.backup_key_file.is_some() || self.backup_env_file.is_some()
    }

    /// Returns the repository, if the flags name one.
    ///
    /// # Errors
    /// When a flag lacks another one, or the address is invalid.
    pub(crate) fn repository(&self) -> anyhow::Result<Option<BackupRepository>> {
        let Some(address) = &self.backup_repository else {
            ensure!(!self.is_set(), "--backup-key-file and --backup-env-file need --backup-repository");
            return Ok(None);
        };
        let key_file = self.backup_key_file.as_ref().context("--backup-repository needs --backup-key-file")?;
        let mut repository = BackupRepository::new(address, key_file)?;
        if let Some(file) = &self.backup_env_file {
            repository = repository.env_file(std::path::absolute(file)?);
        }
        Ok(Some(repository))
    }

    /// Returns the repository of a command other than a server. Missing flags default to the settings of the server
    /// in `data_dir`, or of this machine's server.
    ///
    /// # Errors
    /// As [`RepositoryFlags::repository`], and when there is none.
    pub(crate) fn or_settings(self, data_dir: Option<PathBuf>) -> anyhow::Result<BackupRepository> {
        let data_dir = local::data_dir(data_dir).ok();
        let setting =
            |key: &str| data_dir.as_ref().map_or_else(|| settings::setting(key), |dir| server_setting(dir, key));
        let flags = RepositoryFlags {
            backup_repository: self.backup_repository.or(setting("backup-repository")?),
            backup_key_file: self.backup_key_file.or(setting("backup-key-file")?.map(PathBuf::from)),
            backup_env_file: self.backup_env_file.or(setting("backup-env-file")?.map(PathBuf::from)),
        };
        flags.repository()?.context("no repository is set: add --backup-repository and --backup-key-file")
    }
}
