//! Runs the functions of jobs: async ones as tasks, and blocking ones on threads of their own.

use crate::context::{PodIdentity, Run, Worker};
use crate::log::Log;
use crate::run::{Setting, panicked};
use crate::runtime::TaskConfig;
use crate::slot::Slot;
use crate::typed::{JobContext, JobFunction, JobRun, Returned, message_of};
use parking_lot::Mutex;
use std::any::Any;
use std::error::Error;
use std::future::{pending, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use steersman_domain::jobs::{JobFunctions, JobLog, OnOutcome, Progress, RunOutcome, RunSpec, RunningJob};
use steersman_domain::ports::{Recipient, SpawnHandle};
use steersman_domain::{Map, Str, Uid};
use tokio::sync::watch;
use tracing::{Instrument as _, Span};

/// The most log that one run keeps.
const MAX_LOG_BYTES: usize = 1 << 20;

/// An async function that keeps its thread for longer than this gets a warning.
const MAX_POLL_TIME: Duration = Duration::from_millis(500);

/// Says whether an error means that the cluster's own API is unavailable.
type IsClusterError = fn(&(dyn Error + 'static)) -> bool;

struct Shared {
    config: TaskConfig,
    is_cluster_error: IsClusterError,
    /// A job has no mailbox, so all jobs share one that is never opened.
    slot: Arc<Slot>,
}

/// The job functions of a host program.
#[derive(Clone)]
pub struct JobRuntime(Arc<Shared>);

impl std::fmt::Debug for JobRuntime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JobRuntime").field("config", &self.0.config).finish_non_exhaustive()
    }
}

impl JobRuntime {
    /// Creates a runtime for the job types in the configuration's registry.
    pub fn new(config: TaskConfig, is_cluster_error: IsClusterError) -> Self {
        JobRuntime(Arc::new(Shared { config, is_cluster_error, slot: Arc::new(Slot::new(Recipient::pod("", ""))) }))
    }

    /// A job has no pod, so it stands in for one: its ID is the pod's name and UID.
    fn context(&self, spec: &RunSpec) -> JobContext {
        let config = &self.0.config;
        let identity = PodIdentity {
            uid: Uid(spec.id.clone()),
            namespace: spec.queue.namespace.clone(),
            name: spec.id.clone(),
            labels: Map::default(),
            container: spec.queue.name.clone(),
            attempt: spec.attempt.saturating_sub(1),
            ip: config.addresses.first,
        };
        let worker = Worker(Arc::new(Run {
            identity,
            env: Vec::new(),
            log: Arc::new(Log::new(MAX_LOG_BYTES)),
            stop: watch::Sender::new(false),
            activity: Arc::default(),
            slot: self.0.slot.clone(),
            volumes: Default::default(),
            switchboard: config.switchboard.clone(),
            clock: config.clock.clone(),
            entropy: config.entropy.clone(),
            host: config.host.clone(),
        }));
        JobContext(Arc::new(JobRun { worker, progress: Mutex::default() }))
    }
}

impl JobFunctions for JobRuntime {
    fn start(&self, spec: RunSpec, on_outcome: OnOutcome) -> Box<dyn RunningJob> {
        let config = &self.0.config;
        let job = self.context(&spec);
        let end = RunEnd { runtime: self.clone(), job: job.clone(), on_outcome: Some(on_outcome) };
        let function = config.registry.job_function(&spec.queue.name);
        let needs_thread = config.live && matches!(function.as_deref(), Some(JobFunction::Blocking(_)));
        let mut running =
            Running { runtime: self.clone(), job, task: Arc::default(), timer: Mutex::default(), _timeout: None };
        match function {
            None => end.finish(RunOutcome::Unreadable("this host has not registered the job type".into())),
            Some(function) if needs_thread => running._timeout = end.start_thread(function, spec),
            Some(function) => {
                let task = async move {
                    let span = span(&spec);
                    end.run_async(&function, spec).instrument(span).await;
                };
                *running.task.lock() = Some(config.spawner.spawn("job", Box::pin(task)));
            }
        }
        Box::new(running)
    }
}

fn span(spec: &RunSpec) -> Span {
    let RunSpec { queue, id, attempt, .. } = spec;
    tracing::info_span!(parent: None, "function", name = &*queue.name, namespace = &*queue.namespace, pod = &**id, job = &**id, attempt)
}

fn timed_out(timeout: Duration) -> RunOutcome {
    RunOutcome::TimedOut(format!("timed out after {timeout:?}").into())
}

/// Reports the end of a run. If it is dropped first, along with the function, the run was interrupted.
struct RunEnd {
    runtime: JobRuntime,
    job: JobContext,
    on_outcome: Option<OnOutcome>,
}

impl Drop for RunEnd {
    fn drop(&mut self) {
        self.on_outcome.take().into_iter().for_each(|report| report(RunOutcome::Interrupted));
    }
}

impl RunEnd {
    async fn run_async(self, function: &JobFunction, spec: RunSpec) {
        let clock = &self.runtime.0.config.clock;
        let outcome = {
            let call = async {
                match function {
                    JobFunction::Async(function) => function(self.job.clone(), spec.parameters).await,
                    // Virtual time has no threads, so the function takes no time.
                    JobFunction::Blocking(function) => function(self.job.clone(), spec.parameters),
                }
            };
            let timer = async {
                let Some(timeout) = spec.timeout else { return pending().await };
                clock.sleep(timeout).await;
                timeout
            };
            let mut run = pin!(async {
                tokio::select! {
                    biased;
                    returned = call => self.classify(returned),
                    timeout = timer => timed_out(timeout),
                }
            });
            let mut has_warned = false;
            poll_fn(|context| {
                let started = clock.monotonic();
                let polled = catch_unwind(AssertUnwindSafe(|| run.as_mut().poll(context)));
                let took = clock.monotonic().saturating_sub(started);
                if took > MAX_POLL_TIME && !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(?took, "the job blocked an executor thread: register it with register_blocking_job");
                }
                polled.unwrap_or_else(|panic| Poll::Ready(self.panicked(&*panic)))
            })
            .await
        };
        self.finish(outcome);
    }

    /// Runs a blocking function. Returns the task that sends the stop signal when its time is up.
    fn start_thread(self, function: Arc<JobFunction>, spec: RunSpec) -> Option<SpawnHandle> {
        let config = self.runtime.0.config.clone();
        let started = config.clock.monotonic();
        let timeout = spec.timeout.map(|timeout| {
            let job = self.job.clone();
            let signal = async move {
                job.clock().sleep(timeout).await;
                job.signal_stop();
            };
            config.spawner.spawn("job-timeout", Box::pin(signal))
        });
        // If the thread cannot be started, this is how the run is still reported as failed.
        let end = Arc::new(Mutex::new(Some(self)));
        let own_end = end.clone();
        let body = move || {
            let (Some(end), JobFunction::Blocking(function)) = (own_end.lock().take(), &*function) else { return };
            let _span = span(&spec).entered();
            let returned = catch_unwind(AssertUnwindSafe(|| function(end.job.clone(), spec.parameters)));
            let outcome = returned.map_or_else(|panic| end.panicked(&*panic), |returned| end.classify(returned));
            let took = config.clock.monotonic().saturating_sub(started);
            end.finish(spec.timeout.filter(|timeout| took >= *timeout).map_or(outcome, timed_out));
        };
        if let Err(error) = std::thread::Builder::new().name("job".into()).spawn(body)
            && let Some(end) = end.lock().take()
        {
            end.finish(RunOutcome::Failed {
                message: format!("cannot start a thread: {error}").into(),
                retry_after: None,
            });
        }
        timeout
    }

    fn classify(&self, returned: Returned) -> RunOutcome {
        let (error, retry_after) = match returned {
            Returned::Outcome(outcome) => return outcome,
            Returned::Error { error, retry_after } => (error, retry_after),
        };
        if self.job.is_stopping() {
            self.job.log(message_of(error));
            return RunOutcome::Interrupted;
        }
        let first: &(dyn Error + 'static) = &*error;
        if std::iter::successors(Some(first), |error| (*error).source()).any(self.runtime.0.is_cluster_error) {
            return RunOutcome::ClusterUnavailable(message_of(error));
        }
        RunOutcome::Failed { message: message_of(error), retry_after }
    }

    fn panicked(&self, panic: &(dyn Any + Send)) -> RunOutcome {
        let config = &self.runtime.0.config;
        let setting = if config.live { Setting::Live } else { Setting::StrictVirtualTime };
        let result = panicked(panic, setting, &format!("job {}", self.job.id()));
        config.registry.note_failure(&result.message);
        RunOutcome::Failed { message: result.message.into(), retry_after: None }
    }

    fn finish(mut self, outcome: RunOutcome) {
        let error: Option<&Str> = match &outcome {
            RunOutcome::Succeeded(_) => None,
            RunOutcome::Interrupted => {
                tracing::info!("job was interrupted");
                None
            }
            RunOutcome::Rejected(message)
            | RunOutcome::InvalidResult(message)
            | RunOutcome::Failed { message, .. }
            | RunOutcome::TimedOut(message)
            | RunOutcome::ClusterUnavailable(message)
            | RunOutcome::Unreadable(message) => Some(message),
        };
        if let Some(error) = error {
            tracing::warn!(error = error.as_str(), "job failed");
            self.job.0.worker.0.log.write(self.job.clock().now(), error);
        }
        if let Some(report) = self.on_outcome.take() {
            report(outcome);
        }
    }
}

/// The runner's handle on a run.
struct Running {
    runtime: JobRuntime,
    job: JobContext,
    /// The task of an async function.
    task: Arc<Mutex<Option<SpawnHandle>>>,
    /// The task that drops the function, and when it does so.
    timer: Mutex<Option<(Duration, SpawnHandle)>>,
    _timeout: Option<SpawnHandle>,
}

impl RunningJob for Running {
    fn stop(&self, grace: Duration) {
        self.job.signal_stop();
        if grace.is_zero() {
            let task = self.task.lock().take();
            return drop(task);
        }
        let TaskConfig { clock, spawner, .. } = &self.runtime.0.config;
        let deadline = clock.monotonic().saturating_add(grace);
        let mut timer = self.timer.lock();
        if timer.as_ref().is_none_or(|(earlier, _)| deadline < *earlier) {
            let task = self.task.clone();
            let clock = clock.clone();
            let kill = async move {
                clock.sleep(deadline.saturating_sub(clock.monotonic())).await;
                let task = task.lock().take();
                drop(task);
            };
            *timer = Some((deadline, spawner.spawn("job-stop", Box::pin(kill))));
        }
    }

    fn progress(&self) -> Option<Progress> {
        *self.job.0.progress.lock()
    }

    fn log(&self) -> Arc<dyn JobLog> {
        self.job.0.worker.0.log.clone()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.stop(Duration::ZERO);
    }
}
