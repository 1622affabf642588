//! The start of a function: checks its container, and runs it as a task or on its own thread.

use super::super::activity::Activity;
use super::super::context::{Context, PodIdentity, Run, Worker};
use super::super::log::Log;
use super::super::message::Message;
use super::super::registry::Prepared;
use super::super::run::{self, RunResult, Setting, StartAsync, StartBlocking};
use super::super::settings::{hang_after, mailbox_capacity};
use super::super::state::{Container, Sandbox};
use super::{Inner, TaskRuntime, unknown_pod};
use std::sync::{Arc, Weak};
use steersman_domain::ports::{ContainerRecord, ContainerSpec, RuntimeError, RuntimeEvent, SpawnHandle};
use steersman_domain::{JOB_NAME, Str, Uid};
use tokio::sync::{mpsc, watch};
use tracing::{Instrument as _, Span};

/// Maximum log size per run, in bytes.
const MAX_LOG_BYTES: usize = 1 << 20;

/// Identifies a run.
#[derive(Clone)]
struct RunId {
    inner: Weak<Inner>,
    pod: Uid,
    name: Str,
    attempt: u32,
    function: Str,
}

impl RunId {
    /// Records the end of the run, unless the runtime is gone.
    fn end(&self, result: RunResult) {
        if result.code != 0 {
            tracing::warn!(exit_code = result.code, error = result.message, "function failed");
        }
        if let Some(inner) = self.inner.upgrade() {
            TaskRuntime::end(&inner, &self.pod, &self.name, self.attempt, result);
        }
    }

    /// Runs a blocking function on its own thread.
    fn start_thread(self, start: StartBlocking, context: Context) -> Result<(), RuntimeError> {
        let name: String = format!("fn-{}", self.name).chars().take(15).collect();
        let run = self.clone();
        let span = span(&self.function, &context);
        let body = move || span.in_scope(|| run.end(run::blocking(start, context)));
        if let Err(error) = std::thread::Builder::new().name(name).spawn(body) {
            let message = format!("cannot start a thread: {error}");
            self.end(RunResult::failed(message.clone()));
            return Err(RuntimeError::Unavailable(message));
        }
        Ok(())
    }
}

/// Returns the span of a run. Its attempt starts at 1, and counts the container's restarts.
fn span(function: &str, worker: &Worker) -> Span {
    let pod = worker.pod();
    tracing::info_span!(
        parent: None,
        "function",
        name = function,
        namespace = pod.namespace.as_str(),
        pod = pod.name.as_str(),
        job = pod.labels.get(JOB_NAME).map(Str::as_str),
        attempt = pod.attempt.saturating_add(1),
    )
}

impl TaskRuntime {
    pub(super) fn prepare(&self, spec: &ContainerSpec) -> Result<Prepared, RuntimeError> {
        let refused = |problem: &str| {
            let reason = format!("container {}: {problem}", spec.name);
            Err(RuntimeError::Refused(reason))
        };
        let identity = &spec.identity;
        if identity.user.is_some() || identity.group.is_some() || !identity.supplemental_groups.is_empty() {
            return refused("functions always run as the host program's user: remove runAsUser and runAsGroup");
        }
        if !spec.mounts.is_empty() || spec.working_dir.is_some() {
            return refused(
                "functions share the host program's file system: remove volumeMounts and workingDir, and look up the \
                 pod's volumes by name in the function's context",
            );
        }
        let document = match &spec.command[..] {
            [] => None,
            [one] => Some(one.as_str()),
            _ => return refused("a function has at most one argument, a JSON document with its parameters"),
        };
        match self.0.config.registry.prepare(&spec.image, document) {
            None => Err(RuntimeError::CannotRun {
                reason: "UnknownFunction",
                message: self.unknown_function_message(&spec.image),
                exit_code: 127,
            }),
            Some(Err(message)) => Err(RuntimeError::CannotRun { reason: "InvalidParameters", message, exit_code: 126 }),
            Some(Ok(Prepared::Blocking(_))) if !self.0.config.live => refused(
                "blocking functions need a thread, which is not available in virtual time: register an async \
                    function",
            ),
            Some(Ok(prepared)) => Ok(prepared),
        }
    }

    fn unknown_function_message(&self, name: &str) -> String {
        let names = self.0.config.registry.names();
        if names.is_empty() {
            return format!("unknown function {name:?}: this program has no functions");
        }
        let is_similar = |known: &&String| strsim::levenshtein(known, name) <= 1 + name.len() / 4;
        match names.iter().filter(is_similar).min_by_key(|known| strsim::levenshtein(known, name)) {
            Some(near) => format!("unknown function {name:?}: did you mean {near:?}?"),
            None => format!("unknown function {name:?}: the registered functions are {}", names.join(", ")),
        }
    }

    pub(super) fn start(&self, spec: &ContainerSpec, prepared: Prepared) -> Result<ContainerRecord, RuntimeError> {
        let config = &self.0.config;
        let mut state = self.0.state.lock();
        let sandbox = state.sandboxes.get_mut(&spec.pod).ok_or_else(|| unknown_pod(&spec.pod))?;
        if sandbox.released {
            return Err(RuntimeError::Refused(format!("pod {} has ended", sandbox.spec.name)));
        }
        if let Some(known) = sandbox.find(&spec.name).filter(|c| c.record.attempt >= spec.attempt) {
            return Ok(known.record.clone());
        }
        let annotations = sandbox.spec.annotations.clone();
        let hang_after = hang_after(&annotations)?;
        let capacity = mailbox_capacity(&annotations)?;
        let stop = watch::Sender::new(false);
        let ended = watch::Sender::new(false);
        let log = Arc::new(Log::new(MAX_LOG_BYTES));
        let activity = Arc::new(Activity::default());
        let (sender, mailbox) = mpsc::channel::<Message>(capacity);
        if sandbox.spec.main_container == spec.name {
            sandbox.slot.open(spec.pod.clone(), spec.attempt, sender, activity.clone());
        }
        let worker = self.worker(spec, sandbox, &log, &activity, &stop);
        let record = ContainerRecord {
            name: spec.name.clone(),
            attempt: spec.attempt,
            id: format!("{}-{}-{}", spec.pod, spec.name, spec.attempt).into(),
            pid: None,
            started_at: config.clock.now(),
            exit: None,
        };
        let container = Container {
            record: record.clone(),
            function: spec.image.clone(),
            activity,
            stop,
            ended,
            hang_after,
            task: None,
            blocking: matches!(prepared, Prepared::Blocking(_)),
            logs: vec![(spec.attempt, log)],
        };
        sandbox.put(container);
        if spec.limits.cpu_limit_milli > 0 || spec.limits.memory_limit_bytes > 0 {
            state.publish(RuntimeEvent::Warned {
                pod: spec.pod.clone(),
                container: spec.name.clone(),
                reason: "LimitsNotEnforced",
                message:
                    "resource limits are not enforced, because functions share the host program's memory and threads; \
                     requests still apply"
                        .into(),
            });
        }
        drop(state);
        let context = Context::new(worker, mailbox);
        let run = RunId {
            inner: Arc::downgrade(&self.0),
            pod: spec.pod.clone(),
            name: spec.name.clone(),
            attempt: spec.attempt,
            function: spec.image.clone(),
        };
        let setting = match &prepared {
            _ if config.live => Setting::Live,
            Prepared::Typed(_) => Setting::StrictVirtualTime,
            Prepared::Async(_) | Prepared::Blocking(_) => Setting::VirtualTime,
        };
        match prepared {
            Prepared::Async(start) | Prepared::Typed(start) => self.spawn(run, start, context, setting),
            Prepared::Blocking(start) => run.start_thread(start, context)?,
        }
        self.start_watchdog();
        Ok(record)
    }

    /// Runs an async function as a task.
    fn spawn(&self, run: RunId, start: StartAsync, context: Context, setting: Setting) {
        let span = span(&run.function, &context);
        let activity = context.worker().0.activity.clone();
        let running = run::asynchronous(start, context, activity, setting);
        let own = run.clone();
        let task = async move { own.end(running.await) }.instrument(span);
        let handle = self.0.config.spawner.spawn("function", Box::pin(task));
        self.store_handle(&run.pod, &run.name, run.attempt, handle);
    }

    /// Creates the worker handle of a run.
    fn worker(
        &self,
        spec: &ContainerSpec,
        sandbox: &Sandbox,
        log: &Arc<Log>,
        activity: &Arc<Activity>,
        stop: &watch::Sender<bool>,
    ) -> Worker {
        let config = &self.0.config;
        let identity = PodIdentity {
            uid: spec.pod.clone(),
            namespace: sandbox.spec.namespace.clone(),
            name: sandbox.spec.name.clone(),
            labels: sandbox.spec.labels.clone(),
            container: spec.name.clone(),
            attempt: spec.attempt,
            ip: sandbox.ip,
        };
        Worker(Arc::new(Run {
            identity,
            env: spec.env.clone(),
            log: log.clone(),
            stop: stop.clone(),
            activity: activity.clone(),
            slot: sandbox.slot.clone(),
            volumes: sandbox.volumes.clone(),
            switchboard: config.switchboard.clone(),
            clock: config.clock.clone(),
            entropy: config.entropy.clone(),
            host: config.host.clone(),
        }))
    }

    /// Stores the handle of a run, unless it has already ended.
    fn store_handle(&self, pod: &Uid, name: &str, attempt: u32, handle: SpawnHandle) {
        let mut handle = Some(handle);
        let mut state = self.0.state.lock();
        let container = state.sandboxes.get_mut(pod).and_then(|s| s.find(name));
        if let Some(container) = container.filter(|c| c.record.attempt == attempt && c.record.exit.is_none()) {
            container.task = handle.take();
        }
        drop(state);
        drop(handle);
    }
}
