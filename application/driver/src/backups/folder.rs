//! The scheduled backups of the objects and volumes in a folder.
//!
//! Every server writes its own, not just the leader. All have the same objects, a copy on each disk survives the loss of
//! the others, and no backup depends on an election.

use super::changes;
use super::error::BackupError;
use super::save::{Save, Saved, prune};
use super::schedule::{self, Scheduled};
use super::server::{Log, SavedStates, Server};
use async_trait::async_trait;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use steersman_application::backups::changes::SERIES as AFTER_CHANGE;
use steersman_application::backups::contents::{Contents, Extent};
use steersman_application::backups::folder::{ArchiveFolder, Expired, last_copies, replaced_by_repository};
use steersman_application::backups::health::{FAILED, Health, PARTIAL, ServerTrouble};
use steersman_application::backups::timetable::Timetable;
use steersman_domain::Str;
use steersman_domain::Time;
use steersman_domain::backups::{BackupRetention, RepositoryBackup, StoreFailure, sanitize};
use steersman_domain::cron::Cron;
use steersman_domain::ports::{ClusterAdmin, Family, Meter, Page, SavedSecrets, Task, Value};

/// The time for which a failure counts beyond two periods of the schedule.
const FAILURE_VALIDITY: Duration = Duration::from_secs(600);

/// What a server's scheduled backups contain, and how many it keeps.
#[allow(missing_debug_implementations, reason = "it has a closure")]
pub struct FolderSettings {
    /// The backups to keep.
    pub retention: BackupRetention,
    /// The number of copies to keep of each volume. With 0, backups contain only the objects.
    pub volume_copies: usize,
    /// Whether backups include the bind mounts of Compose projects.
    pub has_binds: bool,
    /// Returns whether scheduled backups to a repository save the volumes, so that the folder does not have to.
    pub has_repository: Box<dyn Fn() -> bool + Send + Sync>,
}

/// The schedule of one server, and its metrics.
pub struct FolderSchedule {
    server: Server,
    admin: Arc<dyn ClusterAdmin>,
    states: Arc<dyn SavedStates>,
    store: Arc<dyn ArchiveFolder>,
    settings: FolderSettings,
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
    /// Returns the schedule. The Secrets in `states` must be encrypted.
    pub fn new(
        server: Server,
        admin: Arc<dyn ClusterAdmin>,
        states: Arc<dyn SavedStates>,
        store: Arc<dyn ArchiveFolder>,
        settings: FolderSettings,
    ) -> Self {
        FolderSchedule { server, admin, states, store, settings, last: 0.into(), size: 0.into(), failures: 0.into() }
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

    /// Writes a backup without volumes, and removes the expired ones in its series.
    async fn save_objects(&self, series: &str) -> Result<Saved, BackupError> {
        let server = &self.server;
        let state = self.admin.save(SavedSecrets::Encrypted).await?;
        let backup = RepositoryBackup::new(series, server.clock.now(), "");
        let store = &*self.store;
        let saved = Save::new(server, store, &*server.clock, &Log).run(backup, &Contents::default(), state).await?;
        let mut backups = self.own_backups(series).await?;
        if self.settings.volume_copies > 0 {
            // If the record is unreadable, the last volume copies stay.
            let last_complete = server.health().await.ok().and_then(|health| health.repository.last_whole);
            backups = replaced_by_repository(&backups, last_complete);
        }
        prune(store, "", &backups, &self.settings.retention, server.clock.now(), true).await?;
        Ok(saved)
    }

    /// Writes a scheduled backup with volumes.
    async fn save_volumes(&self) -> Result<Saved, BackupError> {
        let server = &self.server;
        let state = self.states.save().await?;
        let extent = if self.settings.has_binds { Extent::VolumesAndBinds } else { Extent::Volumes };
        let contents = Contents::of(&state.objects, extent, &self.store.location());
        drop(state.objects);
        self.trim(&contents).await?;
        let backup = RepositoryBackup::new(&self.series(), server.clock.now(), "");
        let saved = Save::new(server, &*self.store, &*server.clock, &Log).run(backup, &contents, state.text).await?;
        self.trim(&contents).await?;
        Ok(saved)
    }

    /// Removes expired backups and archives. If disk space is short, only the last good copy of each volume stays.
    async fn trim(&self, contents: &Contents) -> Result<(), StoreFailure> {
        let series = self.series();
        let backups = self.own_backups(&series).await?;
        let has_space = self.store.has_space_for(&last_copies(backups.iter().flat_map(|backup| &backup.copies)));
        let max_copies = if has_space { self.settings.volume_copies } else { 1 };
        let existing: BTreeSet<&str> = contents.items().map(|item| item.name.as_str()).collect();
        let now = self.server.clock.now();
        let expired = Expired::of(&backups, &self.settings.retention, max_copies, &|it| existing.contains(it), now);
        self.store.remove_archives(&expired.copies).await?;
        self.store.remove_leftovers(&series, max_copies).await?;
        self.store.remove("", &expired.backups, now, true).await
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
        let has_volumes = self.settings.volume_copies > 0 && !(self.settings.has_repository)();
        let result = if has_volumes { self.save_volumes().await } else { self.save_objects(&self.series()).await };
        let now = self.server.clock.now();
        let until = timetable.overdue_at(now).unwrap_or(now).after(FAILURE_VALIDITY);
        let saved = match result {
            Ok(saved) => saved,
            Err(error) => {
                let message = self.report_failure(&error).await;
                self.server.record_trouble(FAILED, Some(ServerTrouble { reason: FAILED.into(), message, until })).await;
                return false;
            }
        };
        self.set_last(saved.backup.time, saved.state_bytes);
        let problem = saved.problem(&format!("{} on {}", self.store.location(), self.server.name));
        if let Some(message) = &problem {
            self.failures.fetch_add(1, Ordering::Relaxed);
            self.server.alarm(PARTIAL, message).await;
        }
        let gaps = problem.map(|message| ServerTrouble { reason: PARTIAL.into(), message, until });
        let record = |health: &mut Health| {
            health.set_trouble(&self.server.name, FAILED, None, now);
            health.set_trouble(&self.server.name, PARTIAL, gaps.clone(), now);
            if has_volumes && gaps.is_none() {
                health.clear_on_demand_gaps(now);
            }
        };
        self.server.record(&record).await;
        true
    }

    async fn back_up_changes(&self, _: &BTreeSet<Str>) {
        if let Err(error) = self.save_objects(&sanitize(&format!("{AFTER_CHANGE}-{}", self.server.name))).await {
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
        const FAILURES: Family<'_> =
            Family::counter("steersman_backup_failures", "Scheduled backups that failed or missed a volume.");
        let last = self.last.load(Ordering::Relaxed) as f64;
        page.family(&LAST, &mut |series| series.put(&[], Value::Amount(last)));
        page.family(&SIZE, &mut |series| series.put(&[], Value::Count(self.size.load(Ordering::Relaxed))));
        page.family(&FAILURES, &mut |series| series.put(&[], Value::Count(self.failures.load(Ordering::Relaxed))));
    }
}
