//! Runs the operations on a server's repository: on schedule, and for `steer backup repository`.

use super::error::BackupRepositoryError;
use super::protocol::{RepositoryReply, RepositoryRequest};
use super::server::{Report, Server};
use super::settings::BackupRepository;
use super::{restore, save};
use crate::backups::restore_queue::RestoreQueue;
use crate::backups::schedule::next_delay;
use crate::core::Core;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use steersman_application::wall_clock::CHECK_INTERVAL;
use steersman_domain::cron::Cron;
use steersman_domain::ports::{ClusterAdmin, Family, Meter, Page, Value};
use steersman_driver::spawner::Task;
use steersman_http::BackupRequests;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{Mutex, MutexGuard};

/// The series of the backups that are written on schedule.
const SCHEDULED: &str = "scheduled";
/// The cache of restic, within the data directory.
const CACHE: &str = "restic-cache";

/// The repository of a running server.
pub(crate) struct RepositoryService {
    server: Server,
    /// Held while this server writes, since restic refuses to remove data beside a backup.
    writing: Mutex<()>,
    meter: Arc<RepositoryMeter>,
}

impl RepositoryService {
    /// Returns the service, whose metrics it adds to those of the server.
    pub(crate) fn new(
        mut repository: BackupRepository,
        core: Arc<Core>,
        admin: Arc<dyn ClusterAdmin>,
        data_dir: &Path,
        restores: Arc<RestoreQueue>,
    ) -> Self {
        repository.restic.cache = Some(data_dir.join(CACHE));
        let meter = Arc::<RepositoryMeter>::default();
        core.meters.add(meter.clone());
        let server = Server { repository, core, admin, data_dir: data_dir.to_owned(), restores };
        RepositoryService { server, writing: Mutex::new(()), meter }
    }

    /// Returns the task that writes a backup whenever one is due and this server is the leader.
    pub(crate) fn schedule(self: Arc<Self>, schedule: Cron) -> Task {
        Box::pin(async move {
            let clock = self.server.core.clock.clone();
            let mut last = clock.now();
            let mut schedule = schedule.starting(last);
            // Wrong settings show at the start, and not only when the first backup is due.
            if let Err(error) = self.read_last_success().await {
                tracing::error!("the repository for backups cannot be read: {error}");
            }
            while let Some(wait) = next_delay(&mut schedule, &mut last, clock.now()) {
                if wait > Duration::ZERO {
                    clock.sleep(wait.min(CHECK_INTERVAL)).await;
                    continue;
                }
                if self.server.core.consensus.leadership().is_self {
                    Box::pin(self.save_scheduled()).await;
                }
                last = clock.now();
            }
        })
    }

    async fn read_last_success(&self) -> Result<(), BackupRepositoryError> {
        let cluster = self.server.cluster().await?;
        let catalog = self.server.repository.catalog().await?;
        let backups = catalog.of_cluster(&cluster);
        if let Some(last) = backups.iter().rfind(|backup| backup.series == SCHEDULED && backup.gaps() == 0) {
            self.meter.last.store(last.time.secs(), Ordering::Relaxed);
        }
        Ok(())
    }

    async fn save_scheduled(&self) {
        let _only_writer = self.writing.lock().await;
        let began = self.server.core.clock.now();
        let saved = save::save(&self.server, SCHEDULED, &Log).await;
        match &saved {
            Ok(()) => self.meter.last.store(began.secs(), Ordering::Relaxed),
            Err(error) => self.count_failure("the scheduled backup", error),
        }
        // A backup that lacks a volume exists all the same, so an unreachable node does not let the repository grow.
        if matches!(saved, Ok(()) | Err(BackupRepositoryError::Incomplete(_)))
            && let Err(error) = save::prune(&self.server, Some(SCHEDULED), &Log).await
        {
            self.count_failure("the removal of old backups", &error);
        }
    }

    fn count_failure(&self, subject: &str, error: &BackupRepositoryError) {
        self.meter.failures.fetch_add(1, Ordering::Relaxed);
        tracing::error!(
            "{subject} in {} failed, and is retried on schedule: {error}",
            self.server.repository.address()
        );
    }

    async fn lock(&self, report: &dyn Report) -> MutexGuard<'_, ()> {
        if let Ok(guard) = self.writing.try_lock() {
            return guard;
        }
        report.note("waiting for the backup that is running".into());
        self.writing.lock().await
    }

    async fn perform(&self, request: &[u8], report: &dyn Report) -> Result<(), BackupRepositoryError> {
        let request: RepositoryRequest = serde_json::from_slice(request).map_err(|error| {
            BackupRepositoryError::Refused(format!("the server does not know this request: {error}"))
        })?;
        match request {
            RepositoryRequest::Save(series) => {
                let _only_writer = self.lock(report).await;
                Box::pin(save::save(&self.server, &series, report)).await
            }
            RepositoryRequest::Prune => {
                let _only_writer = self.lock(report).await;
                Box::pin(save::prune(&self.server, None, report)).await
            }
            RepositoryRequest::List => {
                for backup in self.server.repository.list().await? {
                    report.reply(RepositoryReply::Backup(backup));
                }
                Ok(())
            }
            RepositoryRequest::Restore(request) => Box::pin(restore::restore(&self.server, &request, report)).await,
        }
    }
}

#[async_trait::async_trait]
impl BackupRequests for RepositoryService {
    async fn serve(&self, request: &[u8], lines: UnboundedSender<String>) {
        let response = Response(lines);
        let end = match self.perform(request, &response).await {
            Ok(()) => RepositoryReply::Done,
            Err(error) => RepositoryReply::Failed(error.to_string()),
        };
        response.reply(end);
    }
}

/// The lines of a response.
struct Response(UnboundedSender<String>);

impl Report for Response {
    fn reply(&self, reply: RepositoryReply) {
        let _client_is_gone = self.0.send(serde_json::json!(reply).to_string());
    }
}

/// The log of the server.
struct Log;

impl Report for Log {
    fn reply(&self, reply: RepositoryReply) {
        match reply {
            RepositoryReply::Note(text) => tracing::info!("{text}"),
            RepositoryReply::Warning(text) | RepositoryReply::Failed(text) => tracing::warn!("{text}"),
            RepositoryReply::Backup(_) | RepositoryReply::Done => {}
        }
    }
}

/// Metrics of the scheduled backups in the repository.
#[derive(Debug, Default)]
struct RepositoryMeter {
    /// Unix time of the last backup with all volumes; 0 if there is none.
    last: AtomicI64,
    failures: AtomicU64,
}

impl Meter for RepositoryMeter {
    fn read(&self, page: &mut dyn Page) {
        const LAST: Family<'_> = Family::gauge(
            "steersman_backup_repository_last_success_timestamp_seconds",
            "Unix time of the last scheduled backup in the repository that has all volumes; 0 if there is none.",
        );
        const FAILURES: Family<'_> = Family::counter(
            "steersman_backup_repository_failures",
            "Scheduled backups in the repository that failed or lack a volume, and failed removals of old ones.",
        );
        let last = self.last.load(Ordering::Relaxed) as f64;
        page.family(&LAST, &mut |series| series.put(&[], Value::Amount(last)));
        page.family(&FAILURES, &mut |series| series.put(&[], Value::Count(self.failures.load(Ordering::Relaxed))));
    }
}
