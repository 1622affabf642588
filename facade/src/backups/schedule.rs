//! The task that writes scheduled backups, and its metrics.

use super::{Backup, BackupFolder, Backups};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use steersman_application::wall_clock::CHECK_INTERVAL;
use steersman_domain::Time;
use steersman_domain::cron::{Cron, TimeZone};
use steersman_domain::ports::{Clock, ClusterAdmin, ClusterAdminError, Family, Meter, Page, SavedSecrets, Value};

/// Errors of a backup.
#[derive(Debug, thiserror::Error)]
enum BackupError {
    #[error(transparent)]
    Admin(#[from] ClusterAdminError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Metrics of the backups of this server.
#[derive(Debug, Default)]
pub(crate) struct BackupMeter {
    /// Unix time of the last backup; 0 if there is none.
    last: AtomicI64,
    size: AtomicU64,
    failures: AtomicU64,
}

impl BackupMeter {
    fn record(&self, backup: &Backup) {
        self.last.store(backup.time.secs(), Ordering::Relaxed);
        self.size.store(backup.size, Ordering::Relaxed);
    }
}

impl Meter for BackupMeter {
    fn read(&self, page: &mut dyn Page) {
        const LAST: Family<'_> = Family::gauge(
            "steersman_backup_last_success_timestamp_seconds",
            "Unix time of the last scheduled backup of this server; 0 if there is none.",
        );
        const SIZE: Family<'_> = Family::gauge("steersman_backup_size_bytes", "Size of the last scheduled backup.");
        const FAILURES: Family<'_> = Family::counter("steersman_backup_failures", "Scheduled backups that failed.");
        let last = self.last.load(Ordering::Relaxed) as f64;
        page.family(&LAST, &mut |series| series.put(&[], Value::Amount(last)));
        page.family(&SIZE, &mut |series| series.put(&[], Value::Count(self.size.load(Ordering::Relaxed))));
        page.family(&FAILURES, &mut |series| series.put(&[], Value::Count(self.failures.load(Ordering::Relaxed))));
    }
}

/// Writes scheduled backups.
pub(crate) struct BackupTask {
    dir: BackupFolder,
    series: String,
    options: Backups,
    admin: Arc<dyn ClusterAdmin>,
    clock: Arc<dyn Clock>,
    meter: Arc<BackupMeter>,
}

impl BackupTask {
    /// Returns the task of a server.
    pub(crate) fn new(
        options: Backups,
        dir: BackupFolder,
        server: &str,
        admin: Arc<dyn ClusterAdmin>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let series = format!("scheduled-{server}");
        let meter = Arc::<BackupMeter>::default();
        // The metrics begin with the last backup in the directory, so that they survive a restart. An unreadable
        // directory is ignored here, because the next backup reports that error.
        let before = dir.list().unwrap_or_default();
        if let Some(last) = before.iter().rfind(|backup| backup.series == super::folder::sanitize(&series)) {
            meter.record(last);
        }
        BackupTask { dir, series, options, admin, clock, meter }
    }

    pub(crate) fn meter(&self) -> Arc<dyn Meter> {
        self.meter.clone()
    }

    /// Writes a backup whenever one is due. Skips those that were due while no server ran.
    pub(crate) async fn run(self) {
        let mut schedule = self.options.schedule.starting(self.clock.now());
        let mut last = self.clock.now();
        while let Some(wait) = next_delay(&mut schedule, &mut last, self.clock.now()) {
            if wait > Duration::ZERO {
                self.clock.sleep(wait.min(CHECK_INTERVAL)).await;
                continue;
            }
            if let Err(error) = self.back_up().await {
                self.meter.failures.fetch_add(1, Ordering::Relaxed);
                tracing::error!(
                    "backup to {} failed: {error}; it is retried on schedule, or now with `steer backup save`",
                    self.dir.path().display()
                );
            }
            last = self.clock.now();
        }
    }

    async fn back_up(&self) -> Result<(), BackupError> {
        let state = self.admin.save(SavedSecrets::Encrypted).await?;
        let dir = self.dir.clone();
        let series = self.series.clone();
        let time = self.clock.now();
        let retention = self.options.retention;
        let backup = blocking(move || {
            let backup = dir.save(&series, time, state)?;
            dir.prune_as_of(&series, retention, time).map(|_| backup)
        });
        self.meter.record(&backup.await?);
        Ok(())
    }
}

/// Returns the time until the next backup after `last`. A clock that was set back starts the schedule again.
pub(super) fn next_delay(schedule: &mut Cron, last: &mut Time, now: Time) -> Option<Duration> {
    if now < *last {
        *last = now;
        *schedule = schedule.starting(now);
    }
    Some(schedule.next(*last, &TimeZone::UTC)?.since(now))
}

/// Runs blocking work on a thread for it, or directly in virtual time.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    match tokio::runtime::Handle::try_current() {
        Ok(runtime) => runtime.spawn_blocking(work).await.map_err(io::Error::other)?,
        Err(_) => work(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicBool;
    use steersman_domain::ports::SavedState;
    use steersman_domain::testing::ManualClock;
    use steersman_driver::virtual_time::{Executor, Order};

    /// A cluster with a fixed state, which may be unavailable.
    #[derive(Debug, Default)]
    struct FakeAdmin {
        is_away: AtomicBool,
    }

    #[async_trait::async_trait]
    impl ClusterAdmin for FakeAdmin {
        async fn save(&self, _: SavedSecrets) -> Result<SavedState, ClusterAdminError> {
            match self.is_away.load(Ordering::Relaxed) {
                true => Err(ClusterAdminError::Unavailable("the store is away".into())),
                false => {
                    let piece: <SavedState as Iterator>::Item = "a state".into();
                    Ok(Box::new(std::iter::once(piece)))
                }
            }
        }

        async fn rotate_keys(&self) -> Result<(), ClusterAdminError> {
            Ok(())
        }

        async fn move_to(&self, _: &str) -> Result<(), ClusterAdminError> {
            Ok(())
        }

        async fn learn_key(&self, _: &str) -> Result<(), ClusterAdminError> {
            Ok(())
        }
    }

    #[test]
    fn backups_are_written_when_due_and_the_oldest_are_pruned() {
        let home = tempfile::tempdir().expect("a folder");
        let dir = BackupFolder::new(home.path());
        let cluster = Arc::new(FakeAdmin::default());
        let mut executor = Executor::new(Order::Arrival);
        let clock = executor.clock().clone();
        let begin = clock.now();
        let options = Backups::at("0 */12 * * *").expect("a line").retention(3);
        let task = BackupTask::new(options.clone(), dir.clone(), "a:6443", cluster.clone(), Arc::new(clock.clone()));
        let meter = task.meter.clone();
        let days = |count: u64| Duration::from_secs(count * 86_400);
        let life = async {
            let work = task.run();
            let observed = async {
                clock.sleep(days(3)).await;
                let written = dir.list().expect("legible");
                cluster.is_away.store(true, Ordering::Relaxed);
                clock.sleep(days(1)).await;
                (written, dir.list().expect("legible"))
            };
            tokio::select! {
                biased;
                observed = observed => observed,
                () = work => panic!("it ends only with the server"),
            }
        };
        let (written, later) = executor.run(life).expect("it does not stall");
        assert_eq!(written.len(), 3, "{written:?}");
        let twelve = 12 * 3600;
        assert!(written.iter().all(|backup| backup.time.secs() % twelve == 0 && backup.time > begin), "{written:?}");
        assert!(written.windows(2).all(|two| two[1].time.secs() - two[0].time.secs() == twelve), "{written:?}");
        assert_eq!(later, written, "when the state cannot be saved, the backups that there are stay");
        assert_eq!(
            (meter.failures.load(Ordering::Relaxed), meter.last.load(Ordering::Relaxed)),
            (2, written[2].time.secs())
        );
        let again = BackupTask::new(options, dir, "a:6443", cluster.clone(), Arc::new(clock.clone()));
        assert_eq!(again.meter.last.load(Ordering::Relaxed), written[2].time.secs(), "a restart forgets nothing");
    }

    #[test]
    fn setting_the_clock_back_does_not_delay_backups() {
        for line in ["@hourly", "@every 1h"] {
            let mut last = Time::from_secs(1_700_000_000);
            let mut hourly = Cron::parse(line).expect("a line").starting(last);
            let year_before = Time::from_secs(1_700_000_000 - 365 * 86_400);
            let next = next_delay(&mut hourly, &mut last, year_before).expect("it comes");
            assert!(next <= Duration::from_secs(3600), "{line}: {next:?}");
        }
    }

    #[test]
    fn a_backup_after_the_clock_was_set_back_replaces_the_oldest_one() {
        let home = tempfile::tempdir().expect("a folder");
        let dir = BackupFolder::new(home.path());
        let clock = Arc::new(ManualClock::default());
        let options = Backups::at("@hourly").expect("a line").retention(2);
        let task = BackupTask::new(options, dir.clone(), "a", Arc::new(FakeAdmin::default()), clock.clone());
        let mut times = Vec::new();
        for seconds in [0, 3600, -365 * 86_400] {
            clock.set(seconds);
            times.push(clock.now());
            Executor::new(Order::Arrival).run(task.back_up()).expect("it ends").expect("it is written");
        }
        let kept: Vec<Time> = dir.list().expect("legible").iter().map(|backup| backup.time).collect();
        assert_eq!(kept, [times[2], times[1]]);
    }
}
