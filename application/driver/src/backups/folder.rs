//! The scheduled backups of the objects in a folder, like the etcd snapshots of k3s.
//!
//! Every server writes its own, not just the leader. All have the same objects, a copy on each disk survives the loss of
//! the others, and no backup depends on an election.

use super::changes;
use super::error::BackupError;
use super::save::{Save, prune};
use super::schedule::{self, Scheduled};
use super::server::{Log, Server};
use async_trait::async_trait;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use steersman_application::backups::changes::SERIES as AFTER_CHANGE;
use steersman_application::backups::contents::Contents;
use steersman_application::backups::health::{FAILED, ServerTrouble};
use steersman_application::backups::timetable::Timetable;
use steersman_domain::Str;
use steersman_domain::Time;
use steersman_domain::backups::{BackupRetention, BackupStore, RepositoryBackup, StoreFailure, sanitize};
use steersman_domain::cron::Cron;
use steersman_domain::ports::{ClusterAdmin, Family, Meter, Page, SavedSecrets, Task, Value};

/// The time for which a failure counts beyond two periods of the schedule.
const FAILURE_VALIDITY: Duration = Duration::from_secs(600);

/// The schedule of one server, and its metrics.
pub struct FolderSchedule {
    server: Server,
    admin: Arc<dyn ClusterAdmin>,
    store: Arc<dyn BackupStore>,
    retention: BackupRetention,
    /// Unix time of the last backup; 0 if there is none.
    last: AtomicI64,
    size: AtomicU64,
    failures: AtomicU64,
}

impl std::fmt::Debug for FolderSchedule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FolderSchedule").field("last", &self.last).finish_non_exhaustive()
    }
}

impl FolderSchedule {
    /// Returns the schedule that keeps a number of backups.
    pub fn new(server: Server, admin: Arc<dyn ClusterAdmin>, store: Arc<dyn BackupStore>, count: usize) -> Self {
        let retention = BackupRetention::last(count);
        FolderSchedule { server, admin, store, retention, last: 0.into(), size: 0.into(), failures: 0.into() }
    }

    /// Returns the series of this server's backups.
    pub fn series(&self) -> String {
        sanitize(&format!("scheduled-{}", self.server.name))
    }

    /// Sets the metrics of the last backup.
    pub fn set_last(&self, time: Time, size: u64) {
        self.last.store(time.secs(), Ordering::Relaxed);
        self.size.store(size, Ordering::Relaxed);
    }

    /// Returns the task that writes a backup whenever one is due.
    pub fn run(self: Arc<Self>, cron: Cron) -> Task {
        Box::pin(async move {
            tokio::select! {
                biased;
                () = schedule::run(&*self, cron, &*self.server.clock) => {}
                never = changes::run(&*self, &self.server) => match never {},
            }
        })
    }

    async fn own_backups(&self, series: &str) -> Result<Vec<RepositoryBackup>, StoreFailure> {
        let mut backups = self.store.list().await?;
        backups.retain(|backup| backup.series == series);
        Ok(backups)
    }

    async fn save(&self, series: &str) -> Result<(), BackupError> {
        let server = &self.server;
        let state = self.admin.save(SavedSecrets::Encrypted).await?;
        let backup = RepositoryBackup::new(series, server.clock.now(), "");
        let store = &*self.store;
        let save = Save::new(server, store, &*server.clock, &Log);
        let saved = save.run(backup, &Contents::default(), state).await?;
        if series == self.series() {
            self.set_last(saved.backup.time, saved.state_bytes);
        }
        prune(store, "", &self.own_backups(series).await?, &self.retention, server.clock.now(), true).await?;
        Ok(())
    }

    /// Logs a failure, records it as an Event, and returns its message.
    async fn report_failure(&self, error: &BackupError) -> String {
        self.failures.fetch_add(1, Ordering::Relaxed);
        let message = format!("the backup to {} on {} failed: {error}", self.store.location(), self.server.name);
        self.server.alarm(FAILED, &message).await;
        message
    }
}

#[async_trait]
impl Scheduled for FolderSchedule {
    fn is_responsible(&self) -> bool {
        true
    }

    async fn last_backup(&self) -> Option<Time> {
        match self.own_backups(&self.series()).await.ok()?.last() {
            Some(last) => Some(last.time),
            None => self.server.cluster().await.ok().map(|(_, created)| created),
        }
    }

    async fn back_up(&self, timetable: &Timetable) -> bool {
        let Err(error) = self.save(&self.series()).await else {
            self.server.record_trouble(FAILED, None).await;
            return true;
        };
        let message = self.report_failure(&error).await;
        let now = self.server.clock.now();
        let until = timetable.overdue_at(now).unwrap_or(now).after(FAILURE_VALIDITY);
        self.server.record_trouble(FAILED, Some(ServerTrouble { reason: FAILED.into(), message, until })).await;
        false
    }

    async fn back_up_changes(&self, _: &BTreeSet<Str>) {
        if let Err(error) = self.save(&sanitize(&format!("{AFTER_CHANGE}-{}", self.server.name))).await {
            self.report_failure(&error).await;
        }
    }
}

impl Meter for FolderSchedule {
    fn read(&self, page: &mut dyn Page) {
        const LAST: Family<'_> = Family::gauge(
            "steersman_backup_last_success_timestamp_seconds",
            "Unix time of this server's last scheduled backup, or 0 if there is none.",
        );
        const SIZE: Family<'_> = Family::gauge("steersman_backup_size_bytes", "Size of the last scheduled backup.");
        const FAILURES: Family<'_> = Family::counter("steersman_backup_failures", "Scheduled backups that failed.");
        let last = self.last.load(Ordering::Relaxed) as f64;
        page.family(&LAST, &mut |series| series.put(&[], Value::Amount(last)));
        page.family(&SIZE, &mut |series| series.put(&[], Value::Count(self.size.load(Ordering::Relaxed))));
        page.family(&FAILURES, &mut |series| series.put(&[], Value::Count(self.failures.load(Ordering::Relaxed))));
    }
}
