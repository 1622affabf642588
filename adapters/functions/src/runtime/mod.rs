//! The runtime of functions: pods that are async functions, or blocking ones with their own thread,
//! in this process.
//!
//! Functions are trusted like the host program, and end with it. Failures look like those of
//! processes: a panic ends with exit code 101, an error with 1, and a kill with 137. The same
//! restart rules apply.

mod meter;
mod port;
#[cfg_attr(not(feature = "network"), path = "no_sockets.rs")]
mod sockets;
mod start;
mod watchdog;

use super::exchange::{PendingRequest, Response};
use super::message::Message;
use super::registry::Registry;
use super::run::{self, RunResult};
use super::state::State;
use super::switchboard::Switchboard;
use parking_lot::Mutex;
pub use port::MAILBOX_PROBE;
use std::any::Any;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use steersman_domain::AddressRange;
use steersman_domain::ports::{
    Clock, Entropy, ExitCause, ExitRecord, HealthCheck, RuntimeError, RuntimeEvent, Spawner, Unhealthy,
};
use steersman_domain::{Str, Uid};

/// The configuration of a function runtime.
#[derive(Clone)]
pub struct TaskConfig {
    /// The functions by name.
    pub registry: Registry,
    /// Routes messages to functions. Shared by all nodes of a process.
    pub switchboard: Switchboard,
    /// Clock of the functions.
    pub clock: Arc<dyn Clock>,
    /// Random number generator of the functions.
    pub entropy: Arc<dyn Entropy>,
    /// Executor of the functions.
    pub spawner: Arc<dyn Spawner>,
    /// The value of [`super::Worker::host`].
    pub host: Arc<dyn Any + Send + Sync>,
    /// Address range of its pods, as first address and count.
    pub addresses: AddressRange,
    /// Parent directory of the pods' empty directories. It belongs to this runtime, which clears it
    /// at the start. `None`: pods cannot have any.
    pub scratch: Option<PathBuf>,
    /// False in a simulation, which has no threads, sockets or files.
    pub live: bool,
}

impl std::fmt::Debug for TaskConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TaskConfig").field("registry", &self.registry).field("live", &self.live).finish_non_exhaustive()
    }
}

struct Inner {
    config: TaskConfig,
    state: Mutex<State>,
}

/// The function runtime. Clones share the same state. Dropping the last one ends all functions.
#[derive(Clone)]
pub struct TaskRuntime(Arc<Inner>);

impl std::fmt::Debug for TaskRuntime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TaskRuntime").field("config", &self.0.config).finish_non_exhaustive()
    }
}

fn unknown_pod(pod: &Uid) -> RuntimeError {
    RuntimeError::NotFound(format!("pod {pod}"))
}

fn unknown_container(pod: &Uid, name: &str) -> RuntimeError {
    RuntimeError::NotFound(format!("container {name} of pod {pod}"))
}

impl TaskRuntime {
    /// Creates a runtime without pods.
    pub fn new(config: TaskConfig) -> Self {
        TaskRuntime(Arc::new(Inner { config, state: Mutex::default() }))
    }

    /// Handles the end of a run.
    fn end(inner: &Inner, pod: &Uid, name: &str, attempt: u32, result: RunResult) {
        let now = inner.config.clock.now();
        inner.config.registry.note_failure(&result.message);
        let mut state = inner.state.lock();
        let Some(sandbox) = state.sandboxes.get_mut(pod) else { return };
        let slot = sandbox.slot.clone();
        let Some(container) = sandbox.find(name).filter(|c| c.record.attempt == attempt && c.record.exit.is_none())
        else {
            return;
        };
        if let Some((_, log)) = container.logs.last() {
            if !result.message.is_empty() {
                log.write(now, &result.message);
            }
            log.close();
        }
        let was_cut_short = container.activity.noticed_stop.load(Ordering::Relaxed);
        container.record.exit = Some(ExitRecord {
            exit_code: result.code,
            signal: match result.code {
                run::KILLED => 9,
                0 if was_cut_short => run::TERMINATED_SIGNAL,
                _ => 0,
            },
            oom_killed: false,
            started_at_micros: container.record.started_at.micros(),
            finished_at_micros: now.micros(),
            message: result.message.into(),
            cause: if was_cut_short { ExitCause::Stopped } else { ExitCause::Program },
        });
        container.stop.send_replace(true);
        container.ended.send_replace(true);
        let task = container.task.take();
        let event = RuntimeEvent::Exited { pod: pod.clone(), container: container.record.clone() };
        let function = container.function.clone();
        let activity = container.activity.clone();
        state.ended_totals.entry(function).or_default().add(&activity);
        state.publish(event);
        drop(state);
        slot.close(&(pod.clone(), attempt));
        // Dropped outside the lock, since it also drops the function's own values.
        drop(task);
    }

    /// Kills a run: drops its future, or abandons its thread with a warning.
    fn kill(&self, pod: &Uid, name: &str, attempt: u32, message: String) {
        let abandoned = {
            let mut state = self.0.state.lock();
            let container = state.sandboxes.get_mut(pod).and_then(|s| s.find(name));
            let container = container.filter(|c| c.record.attempt == attempt && c.record.exit.is_none());
            container.is_some_and(|c| {
                c.activity.abandoned.store(c.blocking, Ordering::Relaxed);
                c.blocking
            })
        };
        Self::end(&self.0, pod, name, attempt, RunResult::error(run::KILLED, message));
        if abandoned {
            let message = format!(
                "the thread of container {name} is still running after the stop signal, and threads cannot be killed: \
                 call is_stopping() more often in this function"
            );
            let warned =
                RuntimeEvent::Warned { pod: pod.clone(), container: name.into(), reason: "ThreadAbandoned", message };
            self.0.state.lock().publish(warned);
        }
    }

    /// Sends the stop signal to all functions of a pod.
    fn signal_stop(&self, pod: &Uid) {
        if let Some(sandbox) = self.0.state.lock().sandboxes.get(pod) {
            for container in &sandbox.containers {
                container.stop.send_replace(true);
            }
        }
    }

    /// Kills all running functions of a pod.
    fn kill_all(&self, pod: &Uid, reason: &str) {
        let running: Vec<(Str, u32)> = {
            let state = self.0.state.lock();
            let containers = state.sandboxes.get(pod).map_or(&[][..], |s| &s.containers);
            containers
                .iter()
                .filter(|c| c.record.exit.is_none())
                .map(|c| (c.record.name.clone(), c.record.attempt))
                .collect()
        };
        for (name, attempt) in running {
            self.kill(pod, &name, attempt, reason.to_owned());
        }
    }

    /// Sends a ping through the mailbox of a container's function, and waits for the response.
    pub(crate) async fn round_trip(&self, check: &HealthCheck) -> Result<(), Unhealthy> {
        let slot = {
            let state = self.0.state.lock();
            let sandbox =
                state.sandboxes.get(&check.pod).ok_or_else(|| Unhealthy(unknown_pod(&check.pod).to_string()))?;
            if sandbox.spec.main_container != check.container {
                let main = &sandbox.spec.main_container;
                return Err(Unhealthy(format!(
                    "only container {main} has a mailbox in this pod, so container {} cannot use a mailbox probe",
                    check.container
                )));
            }
            sandbox.slot.clone()
        };
        let pending = PendingRequest::<(), ()>::new(());
        slot.ping(&check.pod, Message::ping(pending.responder())).map_err(Unhealthy)?;
        tokio::select! {
            biased;
            response = pending => match response {
                Response::Typed(()) => Ok(()),
                Response::Error(error) => Err(Unhealthy(error.to_string())),
                Response::Json(_) | Response::TimedOut => Err(Unhealthy("no response".to_owned())),
            },
            () = self.0.config.clock.sleep(check.timeout) => {
                let within = check.timeout.as_secs_f64();
                Err(Unhealthy(format!("the function did not check its mailbox within {within} s")))
            }
        }
    }

    fn exit_of(&self, pod: &Uid, name: &str) -> Option<ExitRecord> {
        self.0.state.lock().sandboxes.get_mut(pod)?.find(name)?.record.exit.clone()
    }

    fn from_inner(inner: Arc<Inner>) -> Self {
        TaskRuntime(inner)
    }
}
