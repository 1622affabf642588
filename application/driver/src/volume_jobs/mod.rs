//! Runs the jobs of `steersman_application::volume_jobs` on the leader: rounds to the standbys on other nodes, and the
//! steps of moves and promotions. Each job is a task, which is aborted when the records no longer ask for it.

mod perform;

use crate::api::Api;
use crate::supervision::Supervisor;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Part, Selection, Write, WriteOptions};
use steersman_application::volume_jobs::{Job, JobResult, Record, Work, jobs, next_round};
use steersman_domain::ports::{Change, Clock, Scope, SpawnHandle, Spawner, Task};
use steersman_domain::volume_copies::{Copies, Failure, FailureKind};
use steersman_domain::{Backoff, Key, Kind, Object, PersistentVolume, Stored, Str};
use tokio::sync::Semaphore;

/// Delay before a failed job is tried again.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// Maximum number of periodic rounds at a time, since all their data passes through the leader. Moves do not wait.
const MAX_PERIODIC_ROUNDS: usize = 16;
/// Maximum number of attempts to record a result in volumes that change concurrently.
const MAX_ATTEMPTS: usize = 5;

/// The ports of the jobs.
#[derive(Clone)]
pub struct VolumeJobs {
    /// Opens the streams to nodes.
    pub api: Arc<Api>,
    /// Reads and writes the volumes, in the term of the leader.
    pub client: Arc<dyn Client>,
    /// Clock.
    pub clock: Arc<dyn Clock>,
    /// Spawner for the jobs.
    pub spawner: Arc<dyn Spawner>,
    /// Restarts a job that has panicked.
    pub supervisor: Supervisor,
}

impl std::fmt::Debug for VolumeJobs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VolumeJobs").finish_non_exhaustive()
    }
}

/// The jobs that run. They outlast a new list of the volumes, which must not abort a long copy.
struct Running {
    tasks: BTreeMap<Job, SpawnHandle>,
    permits: Arc<Semaphore>,
}

/// Updates the record of a volume, and returns whether it has changed.
fn track(records: &mut BTreeMap<Str, Record>, stored: &Stored) -> bool {
    let name = &stored.key.name;
    match stored.typed::<PersistentVolume>().and_then(|volume| Record::of(volume)) {
        Some(record) => records.insert(name.clone(), record.clone()) != Some(record),
        None => records.remove(name).is_some(),
    }
}

impl VolumeJobs {
    /// Returns the task that runs all jobs until it is dropped.
    pub fn run(self) -> Task {
        Box::pin(async move {
            let permits = Arc::new(Semaphore::new(MAX_PERIODIC_ROUNDS));
            let mut running = Running { tasks: BTreeMap::new(), permits };
            loop {
                if let Err(error) = self.list_and_watch(&mut running).await {
                    tracing::debug!(%error, "relisting the volumes for their jobs");
                }
                self.clock.sleep(RETRY.first).await;
            }
        })
    }

    /// Lists and watches until an error occurs.
    async fn list_and_watch(&self, running: &mut Running) -> Result<(), ApiError> {
        let selection = Selection { scope: Scope::kind(Kind::PersistentVolume), ..Selection::default() };
        let page = self.client.list(&selection).await?;
        let mut records = BTreeMap::new();
        for stored in &page.items {
            track(&mut records, stored);
        }
        let mut watch = self.client.watch(&selection, page.revision).await?;
        drop(page);
        let mut has_changed = true;
        loop {
            if std::mem::take(&mut has_changed) {
                self.start_and_abort(running, &records);
            }
            for change in watch.next().await? {
                has_changed |= match &change {
                    Change::Put { after, .. } => track(&mut records, after),
                    Change::Delete { before, .. } => records.remove(&before.key.name).is_some(),
                };
            }
        }
    }

    fn start_and_abort(&self, running: &mut Running, records: &BTreeMap<Str, Record>) {
        let wanted = jobs(records);
        running.tasks.retain(|job, _| wanted.contains(job));
        for job in wanted {
            running.tasks.entry(job).or_insert_with_key(|job| self.spawn(job.clone(), running.permits.clone()));
        }
    }

    fn spawn(&self, job: Job, permits: Arc<Semaphore>) -> SpawnHandle {
        let this = self.clone();
        let start = move || -> Task { Box::pin(this.clone().repeat(job.clone(), permits.clone())) };
        self.spawner.spawn("volume-job", self.supervisor.restarting("volume-job", start))
    }

    /// Performs a job again and again. A job that is done changes its records, which aborts this task.
    async fn repeat(self, job: Job, permits: Arc<Semaphore>) {
        let interval = match job.work {
            Work::Rounds { interval, .. } => interval,
            Work::Activate { .. } | Work::Tidy(_) => None,
        };
        if let Some(interval) = interval
            && let Ok(Some(volumes)) = self.read(&job).await
        {
            let copies: Vec<Copies> = volumes.iter().filter_map(|volume| Copies::of(volume)).collect();
            self.clock.sleep(next_round(&copies, interval, self.clock.now())).await;
        }
        let mut backoff = RETRY.first;
        loop {
            let permit = if interval.is_some() { permits.acquire().await.ok() } else { None };
            let attempt = self.attempt(&job).await;
            drop(permit);
            let wait = match attempt {
                // Another pause at once would only freeze the pods again.
                Ok(Some(Ok(_) | Err(Failure { kind: FailureKind::Pause, .. }))) => {
                    backoff = RETRY.first;
                    interval.unwrap_or(RETRY.first)
                }
                other => {
                    tracing::debug!(?job, result = ?other, "a volume job did not succeed");
                    let wait = interval.map_or(backoff, |interval| interval.min(backoff));
                    backoff = RETRY.after(backoff);
                    wait
                }
            };
            self.clock.sleep(wait).await;
        }
    }

    /// Performs a job once, and records its result. Returns `None` if the job no longer applies.
    async fn attempt(&self, job: &Job) -> Result<Option<JobResult>, ApiError> {
        let Some(volumes) = self.read(job).await? else { return Ok(None) };
        let started = self.clock.now();
        let result = perform::perform(&self.api, job, &volumes).await;
        // The moment is by the clock of a node, and its age is computed by that of a server.
        let result = result.map(|moment| moment.map(|taken_at| taken_at.max(started).min(self.clock.now())));
        let mut attempts = 1;
        loop {
            match self.record(job, &result).await {
                Err(ApiError::Conflict { .. }) if attempts < MAX_ATTEMPTS => attempts += 1,
                recorded => return recorded.map(|()| Some(result)),
            }
        }
    }

    /// Returns the volumes of a job, or `None` if it no longer applies to all of them.
    async fn read(&self, job: &Job) -> Result<Option<Vec<Arc<PersistentVolume>>>, ApiError> {
        let mut volumes = Vec::new();
        for own in &job.volumes {
            let stored = self.client.get(&Key::cluster(Kind::PersistentVolume, &own.volume)).await?;
            let Some(volume) = stored.typed::<PersistentVolume>() else { return Ok(None) };
            if !Copies::of(volume).is_some_and(|copies| job.applies_to(&own.volume, &copies)) {
                return Ok(None);
            }
            volumes.push(Arc::clone(volume));
        }
        Ok(Some(volumes))
    }

    /// Writes a result to all volumes of a job in one transaction, so that they enter the next stage together.
    async fn record(&self, job: &Job, result: &JobResult) -> Result<(), ApiError> {
        let mut writes = Vec::new();
        for volume in self.read(job).await?.unwrap_or_default() {
            let mut copies = Copies::of(&volume).unwrap_or_default();
            job.record(&mut copies, result);
            let mut changed = PersistentVolume::clone(&volume);
            copies.write_to(&mut changed);
            if changed != *volume {
                writes.push(Write::Update(Object::PersistentVolume(Arc::new(changed)), Part::Main));
            }
        }
        if writes.is_empty() {
            return Ok(());
        }
        let options =
            WriteOptions { field_manager: "volume-jobs".into(), atomic: writes.len() > 1, ..WriteOptions::default() };
        self.client.write(writes, &options).await.into_iter().try_for_each(|written| written.map(drop))
    }
}
