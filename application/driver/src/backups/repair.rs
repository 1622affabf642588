//! Checks a repository, records the damage that it finds, and repairs it.

use super::error::BackupError;
use super::server::Server;
use steersman_application::backups::emptied::title;
use steersman_application::backups::health::{DAMAGED, Damage, Health};
use steersman_domain::backups::{BackupStore, DataPart, Report, RepositoryBackup, StoreFailure};

/// The most damaged snapshots that the health record lists. It lives in a ConfigMap.
const MAX_RECORDED_SNAPSHOTS: usize = 1000;

pub(super) struct Repair<'a> {
    pub(super) server: &'a Server,
    pub(super) store: &'a dyn BackupStore,
    pub(super) report: &'a dyn Report,
}

/// Returns whether a backup needs any of the `damaged` snapshots.
pub(super) fn is_affected(backup: &RepositoryBackup, damaged: &[String]) -> bool {
    backup.snapshots().any(|snapshot| damaged.iter().any(|other| other == snapshot))
}

/// Returns the parts of a backup that are in `damaged` snapshots.
fn lost_parts(backup: &RepositoryBackup, damaged: &[String]) -> Vec<String> {
    if damaged.contains(&backup.snapshot) {
        return vec!["the whole backup".to_owned()];
    }
    let copies = backup.copies.iter().filter(|copy| damaged.contains(&copy.snapshot)).map(title);
    let images = backup.images.iter().filter(|image| damaged.contains(&image.snapshot));
    copies.chain(images.map(|image| format!("image {}", image.name))).collect()
}

impl Repair<'_> {
    /// Checks the repository's structure, reads a part of its data, and records the result.
    pub(super) async fn check(&self, part: Option<DataPart>) -> Result<(), StoreFailure> {
        let result = self.store.check(part).await;
        let damage = match &result {
            Ok(()) => None,
            Err(StoreFailure::Damaged(message)) => {
                self.server.alarm(DAMAGED, message).await;
                Some(Damage { message: message.clone(), part })
            }
            Err(_) => return result,
        };
        self.server.record(&|health| set_damage(health, damage.as_ref())).await;
        result
    }

    /// Reads all data. If any is damaged, reports which backups can no longer be restored.
    pub(super) async fn check_all(&self) -> Result<(), BackupError> {
        match self.check(Some(DataPart::ALL)).await {
            Ok(()) => {
                self.report.note("read all repository data: nothing is missing or corrupted".into());
                Ok(())
            }
            Err(damage @ StoreFailure::Damaged(_)) => {
                if let Err(error) = self.find_damaged().await {
                    self.report.warn(format!("cannot tell which backups are affected: {error}"));
                }
                self.report.warn("to remove the damaged data, run `steer backup repository repair`".into());
                Err(damage.into())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Removes the snapshots that cannot be read, and all damaged data. Everything that can still be restored stays.
    pub(super) async fn run(&self) -> Result<(), BackupError> {
        self.store.reindex().await?;
        let damaged = self.find_damaged().await?;
        self.store.discard(&damaged).await?;
        self.report.note(format!("removed {} damaged snapshots", damaged.len()));
        match self.check(Some(DataPart::ALL)).await {
            Err(StoreFailure::Damaged(cause)) => Err(BackupError::Incomplete(format!(
                "{cause}. The remaining damage is outside Steersman's backups: run `restic check --read-data` to find it, \
                 or switch to a new repository"
            ))),
            checked => Ok(checked?),
        }
    }

    /// Finds, reports and records the snapshots that cannot be read.
    async fn find_damaged(&self) -> Result<Vec<String>, StoreFailure> {
        self.report.note("reading every backup to find the damaged ones".into());
        let damaged = self.store.damaged_snapshots().await?;
        for backup in self.store.list().await?.iter().filter(|backup| is_affected(backup, &damaged)) {
            self.report.warn(format!("{}: cannot restore {}", backup.name, lost_parts(backup, &damaged).join(", ")));
        }
        let recorded = &damaged[..damaged.len().min(MAX_RECORDED_SNAPSHOTS)];
        self.server.record(&|health| health.repository.damaged_snapshots = recorded.to_vec()).await;
        Ok(damaged)
    }
}

/// Records the result of a check. An intact repository has no damaged snapshots either.
fn set_damage(health: &mut Health, damage: Option<&Damage>) {
    health.repository.damage = damage.cloned();
    if damage.is_none() {
        health.repository.damaged_snapshots.clear();
    }
}
