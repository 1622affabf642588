//! The pause of all pods that run with some volumes.

use super::RoundError;
use crate::node_agent::core::{Core, Hold, PodFiles, guarded};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{Runtime, RuntimeError};
use steersman_domain::{Pod, Str, Uid};

/// A pod with a running container.
#[derive(Clone)]
pub(crate) struct RunningPod {
    pub(crate) name: Str,
    runtime: Arc<dyn Runtime>,
    uid: Uid,
}

/// Returns the running pods that `has_volume` selects. A pod that a new agent has not adopted yet may have any volume.
pub(crate) async fn running_pods(
    core: &Core,
    has_volume: &(dyn Fn(&Pod) -> bool + Sync),
) -> Result<Vec<RunningPod>, RuntimeError> {
    let mut pods = Vec::new();
    for runtime in core.runtimes.values() {
        for sandbox in guarded(runtime.sandboxes()).await? {
            let view = core.registry.view(&sandbox.spec.uid);
            if view.is_none_or(|view| has_volume(&view.pod))
                && sandbox.containers.iter().any(|container| container.exit.is_none())
            {
                pods.push(RunningPod { name: sandbox.spec.name, runtime: Arc::clone(runtime), uid: sandbox.spec.uid });
            }
        }
    }
    Ok(pods)
}

/// An attempt to pause pods. If it is dropped before its end, a task resumes them.
pub(super) struct Pause<'a> {
    core: &'a Core,
    hold: Option<Hold>,
    limit: Duration,
    /// Start of the pause, by the monotonic clock.
    started: Duration,
    /// The pods that may be paused.
    pods: Vec<RunningPod>,
    /// The reason why the volumes may change nevertheless.
    failure: Option<RoundError>,
}

impl<'a> Pause<'a> {
    /// Pauses the pods for at most `limit`. [`Pause::end`] reports whether that has worked.
    pub(super) async fn begin(core: &'a Core, volumes: &[PodFiles], limit: Duration) -> Self {
        let hold = core.pauses.hold(volumes.to_vec()).await;
        let has_starts = tokio::select! {
            biased;
            () = hold.wait_for_starts() => false,
            () = core.clock.sleep(limit) => true,
        };
        let started = core.clock.monotonic();
        let mut pause = Pause { core, hold: Some(hold), limit, started, pods: Vec::new(), failure: None };
        let paused = if has_starts {
            Err(RuntimeError::Unavailable("a container is still starting".into()))
        } else {
            tokio::select! {
                biased;
                paused = pause.pause_pods(volumes) => paused,
                () = core.clock.sleep(limit) => {
                    Err(RuntimeError::Unavailable(format!("pausing timed out after {limit:?}")))
                }
            }
        };
        pause.failure = match paused {
            Ok(()) if pause.pods.is_empty() => Some(RoundError::UnknownWriter),
            Ok(()) => None,
            Err(error) => Some(RoundError::CannotPause(error)),
        };
        pause
    }

    async fn pause_pods(&mut self, volumes: &[PodFiles]) -> Result<(), RuntimeError> {
        for pod in running_pods(self.core, &|pod| volumes.iter().any(|volume| volume.are_used_by(pod))).await? {
            // The outcome of a call that is dropped is unknown, so the pod is recorded first.
            self.pods.push(pod.clone());
            match guarded(pod.runtime.pause_pod(&pod.uid, self.limit)).await {
                Err(RuntimeError::NotFound(_)) => drop(self.pods.pop()),
                result => result?,
            }
        }
        Ok(())
    }

    /// Returns when the pause must end. A pause that has failed ends at once.
    pub(super) async fn expired(&self) {
        if self.failure.is_none() {
            let elapsed = self.core.clock.monotonic().saturating_sub(self.started);
            self.core.clock.sleep(self.limit.saturating_sub(elapsed)).await;
        }
    }

    /// Resumes the pods. Returns the length of the pause, if all of them have stood still until now.
    pub(super) async fn end(mut self) -> Result<Duration, RoundError> {
        let resumed = tokio::select! {
            biased;
            resumed = resume(&self.pods) => resumed,
            // By then the runtimes have ended the pause themselves.
            () = self.core.clock.sleep(self.limit) => Ok(false),
        };
        self.pods.clear();
        match (self.failure.take(), resumed) {
            (Some(failure), _) => Err(failure),
            (None, Err(error)) => Err(RoundError::CannotPause(error)),
            (None, Ok(false)) => Err(RoundError::PauseTooLong(self.limit)),
            (None, Ok(true)) => Ok(self.core.clock.monotonic().saturating_sub(self.started)),
        }
    }
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        if self.pods.is_empty() {
            return;
        }
        let pods = std::mem::take(&mut self.pods);
        let hold = self.hold.take();
        let clock = Arc::clone(&self.core.clock);
        let limit = self.limit;
        let task = async move {
            tokio::select! {
                biased;
                _ = resume(&pods) => {}
                () = clock.sleep(limit) => {}
            }
            drop(hold);
        };
        self.core.spawner.spawn("agent-resume", Box::pin(task)).detach();
    }
}

/// Resumes all pods, even if one fails. Returns whether each pause has lasted.
async fn resume(pods: &[RunningPod]) -> Result<bool, RuntimeError> {
    let mut all = Ok(true);
    for pod in pods {
        let resumed = guarded(pod.runtime.resume_pod(&pod.uid)).await;
        if all == Ok(true) {
            all = resumed;
        }
    }
    all
}
