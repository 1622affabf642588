//! The operations on a server's repository: on schedule, and for `steer backup repository`.
//!
//! A backup counts as good only after a check of the repository. restic takes data for stored if its index lists it, so
//! it would go on writing backups around a file that the bucket has lost.

use super::changes;
use super::error::BackupError;
use super::fills::Fills;
use super::images::Images;
use super::repair::{self, Repair};
use super::restore::Restore;
use super::save::{Save, Saved, prune};
use super::schedule::{self, Scheduled};
use super::server::{Log, SavedStates, Server};
use async_trait::async_trait;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use steersman_application::backups::changes::{RETAINED, SERIES as AFTER_CHANGE};
use steersman_application::backups::contents::{Contents, Extent};
use steersman_application::backups::emptied;
use steersman_application::backups::health::{FAILED, Health, ImageRestore, PARTIAL, first_of};
use steersman_application::backups::protocol::RepositoryRequest;
use steersman_application::backups::timetable::Timetable;
use steersman_domain::backups::{BackupRetention, BackupStore, ImageCopy, Report, RepositoryBackup, StoreFailure};
use steersman_domain::cron::Cron;
use steersman_domain::ports::{Consensus, Family, Meter, Page, Task, Value};
use steersman_domain::{Backoff, Str, Time};
use tokio::sync::{Mutex, MutexGuard, RwLock};

/// The series of the backups that are written on schedule.
const SCHEDULED: &str = "scheduled";

/// The pauses before each attempt to restore lost images.
const IMAGE_RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));
/// The attempts during which the diagnosis reports a restore in progress instead of failed pulls. They take about four
/// minutes.
const QUIET_IMAGE_ATTEMPTS: u32 = 8;
/// The longest that one attempt hides failed pulls.
const MAX_IMAGE_RESTORE: Duration = Duration::from_secs(1800);
/// The time that pods get to start after their next pull.
const PULL_MARGIN: Duration = Duration::from_secs(30);
const AFTER_CHANGE_SUBJECT: &str = "the backup after a release or a revoked grant";

/// Why a backup is written.
#[derive(Clone, Copy)]
enum Occasion<'a> {
    Request {
        accepts_empty: bool,
    },
    Schedule(&'a Timetable),
    /// A grant was revoked, or releases finished in these namespaces.
    Change(&'a BTreeSet<Str>),
}

/// Returns the repository for one operation, whose report then gets the messages of the repository too.
pub type Stores = Box<dyn Fn(Arc<dyn Report>) -> Arc<dyn BackupStore> + Send + Sync>;

/// The settings of a server's repository.
#[derive(Clone, Copy, Debug, Default)]
pub struct RepositorySettings {
    /// The schedule, if there is one.
    pub schedule: Option<Cron>,
    /// The backups to keep.
    pub retention: BackupRetention,
    /// Whether backups include the bind mounts of Compose projects. By default they do.
    pub binds: Option<bool>,
}

/// The repository of a running server, and its metrics.
pub struct RepositoryService {
    server: Server,
    consensus: Arc<dyn Consensus>,
    states: Arc<dyn SavedStates>,
    stores: Stores,
    fills: Arc<Fills>,
    settings: RepositorySettings,
    /// Held while this server writes, since restic refuses to remove data beside a backup.
    writing: Mutex<()>,
    /// Shared by restores, and exclusive while old backups are removed. Removal repacks the data that is still needed, so a
    /// reader that has already loaded the index would no longer find it.
    removal: RwLock<()>,
    /// Unix time of the last scheduled backup with all volumes; 0 if there is none.
    last: AtomicI64,
    failures: AtomicU64,
}

impl std::fmt::Debug for RepositoryService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RepositoryService").field("settings", &self.settings).finish_non_exhaustive()
    }
}

/// One operation.
struct Operation<'a> {
    service: &'a RepositoryService,
    store: Arc<dyn BackupStore>,
    report: Arc<dyn Report>,
}

impl RepositoryService {
    /// Returns the service.
    pub fn new(
        server: Server,
        consensus: Arc<dyn Consensus>,
        states: Arc<dyn SavedStates>,
        stores: Stores,
        fills: Arc<Fills>,
        settings: RepositorySettings,
    ) -> Self {
        let writing = Mutex::new(());
        RepositoryService {
            server,
            consensus,
            states,
            stores,
            fills,
            settings,
            writing,
            removal: RwLock::new(()),
            last: 0.into(),
            failures: 0.into(),
        }
    }

    /// Returns the task that writes a backup whenever one is due and this server is the leader.
    pub fn run(self: Arc<Self>) -> Task {
        Box::pin(async move {
            match self.settings.schedule {
                Some(cron) => {
                    let schedule = schedule::run(&*self, cron, &*self.server.clock);
                    tokio::join!(biased; schedule, changes::run(&*self, &self.server), self.restore_lost_images());
                }
                None => {
                    self.server.record(&|health| health.repository.end_schedule()).await;
                    self.restore_lost_images().await;
                }
            }
            std::future::pending().await
        })
    }

    /// Uploads the images that the cluster's objects refer to and that only the repository has, as after a restore on a
    /// new machine. Nodes may take a while to connect, so it tries until it succeeds.
    async fn restore_lost_images(&self) {
        let operation = self.operation(Arc::new(Log));
        let started = self.server.clock.now();
        for attempt in 0.. {
            self.server.clock.sleep(IMAGE_RETRY.delay(attempt)).await;
            let Ok(backups) = operation.own_backups().await else { continue };
            let Ok(wanted) = operation.images().in_use(&backups).await else { continue };
            let missing = operation.images().missing(&wanted).await;
            if missing.is_empty() {
                return;
            }
            let began = self.server.clock.now();
            if attempt < QUIET_IMAGE_ATTEMPTS {
                self.record_image_restore(&missing, began.after(MAX_IMAGE_RESTORE)).await;
            }
            if Box::pin(operation.images().restore(&missing)).await == 0 {
                // A pod's pull backoff has grown to about the time that it has waited.
                let now = self.server.clock.now();
                return self.record_image_restore(&missing, now.after(now.since(started) + PULL_MARGIN)).await;
            }
            if attempt + 1 == QUIET_IMAGE_ATTEMPTS {
                self.server.record(&|health| health.images = None).await;
            }
        }
    }

    async fn record_image_restore(&self, images: &[ImageCopy], until: Time) {
        let mut restore = ImageRestore { names: BTreeMap::new(), until };
        for image in images {
            restore.names.entry(image.namespace.clone()).or_default().insert(image.name.clone());
        }
        self.server.record(&|health| health.images = Some(restore.clone())).await;
    }

    fn operation(&self, report: Arc<dyn Report>) -> Operation<'_> {
        Operation { service: self, store: (self.stores)(report.clone()), report }
    }

    /// Carries out a request. Returns the backups if it asks for their list.
    pub fn perform(
        &self,
        request: RepositoryRequest,
        report: Arc<dyn Report>,
    ) -> std::pin::Pin<Box<dyn Future<Output = Result<Vec<RepositoryBackup>, BackupError>> + Send + '_>> {
        Box::pin(async move { self.operation(report).perform(request).await })
    }

    fn overdue_at(&self, backup: Time) -> Option<Time> {
        Timetable::new(self.settings.schedule?, backup).overdue_at(backup)
    }

    async fn record_failure(&self, subject: &str, error: &BackupError) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        // The damage has a record of its own.
        if !matches!(error, BackupError::Store(StoreFailure::Damaged(_))) {
            let message = format!("{subject} failed: {error}");
            self.server.alarm(FAILED, &message).await;
            self.server.record(&|health| health.repository.failure = Some(message.clone())).await;
        }
    }
}

impl Operation<'_> {
    async fn perform(&self, request: RepositoryRequest) -> Result<Vec<RepositoryBackup>, BackupError> {
        let service = self.service;
        match request {
            RepositoryRequest::List => {
                let damaged = service.server.health().await?.repository.damaged_snapshots;
                let mut backups = self.store.list().await?;
                for backup in &mut backups {
                    backup.is_damaged = repair::is_affected(backup, &damaged);
                }
                return Ok(backups);
            }
            RepositoryRequest::Save(series) => self.save_on_request(&series, false).await?,
            RepositoryRequest::SaveAcceptingEmpty(series) => self.save_on_request(&series, true).await?,
            RepositoryRequest::Prune => {
                let _only_writer = self.lock().await;
                self.prune(None, &service.settings.retention).await?;
            }
            RepositoryRequest::Check => {
                let _only_writer = self.lock().await;
                self.repair().check_all().await?;
            }
            RepositoryRequest::Repair => {
                let _only_writer = self.lock().await;
                Box::pin(self.repair().run()).await?;
                // The removed snapshots may have been the only copies of files that still exist.
                self.save("on-demand", Occasion::Request { accepts_empty: false })
                    .await?
                    .incomplete()
                    .map_or(Ok(()), Err)?;
            }
            RepositoryRequest::Restore(request) => {
                let RepositoryService { server, fills, removal, .. } = service;
                let _no_removal = removal.read().await;
                Box::pin(Restore { server, store: &*self.store, fills, report: &*self.report }.run(&request)).await?;
            }
            other => return Err(BackupError::Incomplete(format!("the server does not know the request {other:?}"))),
        }
        Ok(Vec::new())
    }

    async fn lock(&self) -> MutexGuard<'_, ()> {
        if let Ok(guard) = self.service.writing.try_lock() {
            return guard;
        }
        self.report.note("waiting for the running backup to finish".into());
        self.service.writing.lock().await
    }

    /// Returns the backups of this cluster, oldest first.
    async fn own_backups(&self) -> Result<Vec<RepositoryBackup>, BackupError> {
        let (cluster, _) = self.service.server.cluster().await?;
        let mut backups = self.store.list().await?;
        backups.retain(|backup| backup.cluster == cluster);
        Ok(backups)
    }

    fn images(&self) -> Images<'_> {
        Images { server: &self.service.server, store: &*self.store, report: &*self.report }
    }

    fn repair(&self) -> Repair<'_> {
        Repair { server: &self.service.server, store: &*self.store, report: &*self.report }
    }

    async fn save_on_request(&self, series: &str, accepts_empty: bool) -> Result<(), BackupError> {
        let _only_writer = self.lock().await;
        self.save(series, Occasion::Request { accepts_empty }).await?.incomplete().map_or(Ok(()), Err)
    }

    /// Writes a backup, checks the repository, and records the result.
    async fn save(&self, series: &str, occasion: Occasion<'_>) -> Result<Saved, BackupError> {
        let server = &self.service.server;
        // An unreachable repository fails here, before any pod is paused.
        let earlier = self.own_backups().await?;
        let known = server.health().await?.repository;
        let saved = Box::pin(self.write(series, occasion, &earlier, known.damage.is_none())).await?;

        let timetable = if let Occasion::Schedule(timetable) = occasion { Some(timetable) } else { None };
        let is_whole_cluster = !matches!(occasion, Occasion::Change(_));
        let time = saved.backup.time;
        let gaps = first_of(saved.shortfalls());
        let emptied = emptied::describe(&saved.backup, &earlier);
        emptied.iter().for_each(|text| self.report.warn(format!("warning: {text}")));
        let emptied = first_of(emptied);
        let record = |health: &mut Health| {
            health.repository.emptied.clone_from(&emptied);
            if is_whole_cluster || !gaps.is_empty() {
                health.repository.gaps.clone_from(&gaps);
            }
            if is_whole_cluster && gaps.is_empty() {
                health.clear_on_demand_gaps(time);
            }
        };
        server.record(&record).await;

        // Damage ends only with a check of the data in which it was found.
        let scheduled_part = timetable.map(|timetable| timetable.part_to_read(known.checks, time));
        self.repair().check(known.damage.and_then(|damage| damage.part).or(scheduled_part)).await?;
        if is_whole_cluster {
            let overdue_at = self.service.overdue_at(time);
            server.record(&|health| health.repository.add_backup(time, overdue_at, timetable.is_some())).await;
        }
        self.report.note(format!("the objects and {} as {}", saved.count(), saved.backup.name));
        Ok(saved)
    }

    /// Writes the images, the volumes and the objects. Unless the store `is_intact`, no earlier copy is reused.
    async fn write(
        &self,
        series: &str,
        occasion: Occasion<'_>,
        earlier: &[RepositoryBackup],
        is_intact: bool,
    ) -> Result<Saved, BackupError> {
        let RepositoryService { server, settings, .. } = self.service;
        let mut backup = RepositoryBackup::new(series, server.clock.now(), &server.cluster().await?.0);
        backup.has_binds = settings.binds.unwrap_or(true);
        let reusable = earlier.last().filter(|_| is_intact).map_or(&[][..], |last| &last.images);
        let missing_images = self.images().save(&mut backup, reusable).await?;
        missing_images.iter().for_each(|text| self.report.warn(text.clone()));

        let extent = if backup.has_binds { Extent::VolumesAndBinds } else { Extent::Volumes };
        let state = self.service.states.save().await?;
        let mut contents = Contents::of(&state.objects, extent, &self.store.location()).with_images(&backup);
        if let Some(last) = earlier.iter().rfind(|last| last.has_binds && backup.has_binds) {
            contents = contents.with_stopped_binds(last);
        }
        drop(state.objects);
        let save = Save {
            earlier,
            trusts_earlier: is_intact,
            only: if let Occasion::Change(namespaces) = occasion { Some(namespaces) } else { None },
            accepts_empty: matches!(occasion, Occasion::Request { accepts_empty: true }),
            ..Save::new(server, &*self.store, &*server.clock, &*self.report)
        };
        let saved = save.run(backup, &contents, state.text).await?;
        Ok(Saved { missing_images, ..saved })
    }

    /// Removes the expired backups of one series. Without a series, it also frees what interrupted backups have left.
    async fn prune(&self, series: Option<&str>, retention: &BackupRetention) -> Result<(), BackupError> {
        let RepositoryService { server, fills, removal, .. } = self.service;
        // An automatic removal can wait for the next backup. One that the user asked for goes ahead, and the restore retries.
        let exclusive = removal.try_write();
        if exclusive.is_err() && series.is_some() {
            return Ok(());
        }
        let all = self.own_backups().await?;
        let protected = emptied::protected(&all);
        // A backup stays while a restore has yet to read it, however long a node is away.
        let needed = fills.snapshots().await;
        let mut backups = all.clone();
        backups.retain(|backup| {
            series.is_none_or(|series| backup.series == series)
                && !protected.contains(&backup.name.as_str())
                && !backup.copies.iter().any(|copy| needed.contains(&copy.snapshot))
        });
        let (cluster, _) = server.cluster().await?;
        let removed = prune(&*self.store, &cluster, &backups, retention, server.clock.now(), series.is_none()).await?;
        for backup in &removed {
            self.report.note(format!("{} removed", backup.name));
        }
        if removed.is_empty() {
            self.report.note("no backup has expired".into());
        }
        Ok(())
    }
}

#[async_trait]
impl Scheduled for RepositoryService {
    fn is_responsible(&self) -> bool {
        self.consensus.leadership().is_self
    }

    async fn last_backup(&self) -> Option<Time> {
        let listed = async { Ok((self.operation(Arc::new(Log)).own_backups().await?, self.server.cluster().await?.1)) };
        let (backups, created) = match listed.await {
            Ok(listed) => listed,
            Err(error) if self.is_responsible() => {
                self.record_failure("reading the repository", &error).await;
                return None;
            }
            Err(error) => {
                tracing::error!("failed to read the backup repository: {error}");
                return None;
            }
        };
        let scheduled = || backups.iter().rev().filter(|backup| backup.series == SCHEDULED);
        if let Some(whole) = scheduled().find(|backup| backup.gaps() == 0) {
            self.last.store(whole.time.secs(), Ordering::Relaxed);
        }
        if self.is_responsible() {
            let last_whole = backups.iter().rfind(|backup| backup.gaps() == 0).map(|backup| backup.time);
            let overdue_at = self.overdue_at(last_whole.unwrap_or_else(|| self.server.clock.now()));
            self.server.record(&|health| health.repository.resume(last_whole, overdue_at)).await;
        }
        Some(scheduled().next().map_or(created, |last| last.time))
    }

    async fn back_up(&self, timetable: &Timetable) -> bool {
        let operation = self.operation(Arc::new(Log));
        let _only_writer = self.writing.lock().await;
        let saved = match Box::pin(operation.save(SCHEDULED, Occasion::Schedule(timetable))).await {
            Ok(saved) => saved,
            Err(error) => {
                self.record_failure("the last scheduled backup", &error).await;
                // Nothing is removed from a damaged repository, since an older backup may be the only sound one.
                return matches!(error, BackupError::Store(StoreFailure::Damaged(_)));
            }
        };
        if let Some(error) = saved.incomplete() {
            self.failures.fetch_add(1, Ordering::Relaxed);
            self.server.alarm(PARTIAL, &format!("{error}: {}", first_of(saved.shortfalls()).join("; "))).await;
        } else {
            self.last.store(saved.backup.time.secs(), Ordering::Relaxed);
        }
        // A backup that lacks a volume exists all the same, so an unreachable node does not let the repository grow.
        if let Err(error) = operation.prune(Some(SCHEDULED), &self.settings.retention).await {
            self.record_failure("the removal of old backups", &error).await;
        }
        true
    }

    async fn back_up_changes(&self, namespaces: &BTreeSet<Str>) {
        let operation = self.operation(Arc::new(Log));
        let _only_writer = self.writing.lock().await;
        let work = async {
            Box::pin(operation.save(AFTER_CHANGE, Occasion::Change(namespaces))).await?;
            operation.prune(Some(AFTER_CHANGE), &BackupRetention::last(RETAINED)).await
        };
        if let Err(error) = work.await {
            return self.record_failure(AFTER_CHANGE_SUBJECT, &error).await;
        }
        self.server.record(&clear_failure_after_change).await;
    }
}

/// Clears the recorded failure if it came from a backup that a change triggered.
fn clear_failure_after_change(health: &mut Health) {
    health.repository.failure.take_if(|failure| failure.starts_with(AFTER_CHANGE_SUBJECT));
}

impl Meter for RepositoryService {
    fn read(&self, page: &mut dyn Page) {
        const LAST: Family<'_> = Family::gauge(
            "steersman_backup_repository_last_success_timestamp_seconds",
            "Unix time of the last scheduled repository backup that includes all volumes, or 0 if there is none.",
        );
        const FAILURES: Family<'_> = Family::counter(
            "steersman_backup_repository_failures",
            "Scheduled repository backups that failed or missed a volume, plus failures to prune old backups.",
        );
        let last = self.last.load(Ordering::Relaxed) as f64;
        page.family(&LAST, &mut |series| series.put(&[], Value::Amount(last)));
        page.family(&FAILURES, &mut |series| series.put(&[], Value::Count(self.failures.load(Ordering::Relaxed))));
    }
}
