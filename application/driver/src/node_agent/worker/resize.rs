//! Carries out the resize of a pod, which [`Resize`](steersman_application::pod::Resize) decides.

use super::Worker;
use crate::node_agent::core::{EventRecord, guarded};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::pod::config::has_downward_files;
use steersman_application::pod::{Enactment, Observation};
use steersman_application::sandbox::pod_limits;
use steersman_domain::ports::{Limits, ResizeSpec, RuntimeError};
use steersman_domain::{Pod, Time};

/// Maximum wait for a runtime to change limits. The worker does nothing else meanwhile.
const TIMEOUT: Duration = Duration::from_secs(1);

impl Worker {
    /// Allocates and enacts the desired resources, as far as that is possible now.
    pub(super) async fn resize(&mut self, now: Time) {
        if !self.resize.begin_attempt(now) || self.status.phase.is_terminal() {
            return;
        }
        if let Some(desired) = self.resize.requested(&self.pod) {
            self.allocate(desired, now);
        }
        let mut error = None;
        for (container, enactment) in self.resize.due(&self.pod, &self.state) {
            let name = &container.name;
            let Enactment::InPlace(limits) = enactment else {
                self.state.restart(name);
                continue;
            };
            match self.change_limits(name, &limits).await {
                Ok(()) => {
                    self.resize.record_enacted(&container);
                    let event = EventRecord::normal("ResizeCompleted", name, format!("Resized container {name}"));
                    self.core.record_event(&self.pod, event);
                }
                Err(refusal) => error = Some(format!("container {name}: {refusal}").into()),
            }
        }
        self.resize.record_error(error, now);
    }

    fn allocate(&mut self, desired: Arc<Pod>, now: Time) {
        let allocatable = self.core.config.allocatable();
        let outcome = self.core.registry.allocate(&desired, |others| self.resize.fits(&self.pod, others, &allocatable));
        let is_new = self.resize.record_allocation(outcome.clone(), now);
        match outcome {
            Ok(()) => {
                self.pod = desired;
                if has_downward_files(&self.pod) {
                    self.state.observe(&self.pod, Observation::SourcesChanged, now);
                }
            }
            Err(refusal) if is_new => {
                let reason = if refusal.reason == "Deferred" { "ResizeDeferred" } else { "ResizeInfeasible" };
                self.core.record_event(&self.pod, EventRecord::warning(reason, "", refusal.message));
            }
            Err(_) => {}
        }
    }

    async fn change_limits(&mut self, container: &str, limits: &Limits) -> Result<(), RuntimeError> {
        let runtime = self.runtime().ok_or_else(|| RuntimeError::NotFound("the sandbox".into()))?;
        let mut spec = ResizeSpec::new(self.inbox.uid().clone(), container, *limits);
        spec.pod_limits = Some(pod_limits(&self.pod));
        tokio::select! {
            biased;
            outcome = guarded(runtime.resize_container(&spec)) => outcome,
            () = self.core.clock.sleep(TIMEOUT) => Err(RuntimeError::Unavailable("the runtime is still busy".into())),
        }
    }
}
