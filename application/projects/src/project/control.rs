//! Stops and starts the containers of services, which keep their pods and their files.

use super::services::{Service, status_of};
use super::stage::Stage;
use super::{Project, ports};
use crate::api::{ApiRequest, LAST_APPLIED, MERGE_PATCH, path_of};
use crate::errors::{Error, Result};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_application::pod::grace;
use steersman_domain::compose::{PAUSED, RUN, RunRequest, SERVICE_LABEL, stop_turns};
use steersman_domain::{Kind, ObjectMeta, Pod, Uid};

/// The time beyond the grace period in which a node has to report a stop.
const REPORT_TIME: Duration = Duration::from_secs(15);
/// The longest wait between two looks at the pods, should their watch fail.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Project {
    /// Asks the node of a pod for something. A pod that has been replaced meanwhile is left alone.
    pub(super) async fn request(&self, pod: &Pod, request: RunRequest) -> Result<()> {
        self.annotate(pod, RUN, Some(&request.to_string())).await
    }

    /// Cancels a stop that a pod's node has not carried out, so that it does not take effect when the node comes back or
    /// is upgraded.
    pub async fn withdraw_stop(&self, pod: &Pod) -> Result<()> {
        let is_pending = matches!(RunRequest::of(pod), Some(RunRequest::Stop { .. })) && !has_stopped(pod);
        if is_pending { self.annotate(pod, RUN, None).await } else { Ok(()) }
    }

    /// Records whether a pod's running container is paused. The record does not apply to the pod's next container.
    pub async fn record_pause(&self, pod: &Pod, is_paused: bool) -> Result<()> {
        let id = if is_paused { status_of(pod).map(|status| status.container_id.as_str()) } else { None };
        self.annotate(pod, PAUSED, id).await
    }

    /// Sets or removes an annotation, unless the pod has been replaced meanwhile.
    pub(super) async fn annotate(&self, pod: &Pod, key: &str, value: Option<&str>) -> Result<()> {
        let patch = json!({"metadata": {"uid": pod.metadata.uid, "annotations": {key: value}}});
        let patched = self.api.json(ApiRequest::patch(self.pod_path(pod), MERGE_PATCH, &patch).idempotent()).await;
        let Err(error) = patched else { return Ok(()) };
        // An admission policy refuses with the same codes as the check of the UID.
        let present = self.api.find(ApiRequest::get(self.pod_path(pod))).await?;
        if present.is_some_and(|present| present["metadata"]["uid"] == pod.metadata.uid.as_str()) {
            return Err(error);
        }
        Ok(())
    }

    /// Starts the container of a pod at once, also if it waits for a dependency.
    pub async fn start(&self, pod: &Pod) -> Result<()> {
        let attempt = status_of(pod).map_or(0, |status| {
            let has_run = status.state.terminated.is_some() || status.last_state.terminated.is_some();
            u32::try_from(status.restart_count.0).unwrap_or(0) + u32::from(has_run)
        });
        let Err(error) = self.request(pod, RunRequest::Start { attempt }).await else { return Ok(()) };
        let service = pod.metadata.labels.get(SERVICE_LABEL).unwrap_or(&pod.metadata.name);
        match ports::conflict(self, pod).await {
            Some(conflict) if error.has_status(403) => {
                Err(Error::NotReady(format!("service {service} cannot start: {conflict}")))
            }
            Some(_) | None => Err(error),
        }
    }

    /// Replaces a Job that has ended by one from the same manifest.
    pub async fn run_again(&self, job: &Service) -> Result<()> {
        let applied = job.annotation(LAST_APPLIED).and_then(|manifest| serde_json::from_str::<Value>(manifest).ok());
        let mut manifest =
            applied.ok_or_else(|| Error::Refused(format!("only `steer compose up` can run {} again", job.key)))?;
        manifest["metadata"]["annotations"][LAST_APPLIED] = json!(job.annotation(LAST_APPLIED));
        let jobs = path_of(Kind::Job, Some(&self.namespace));
        let path = format!("{jobs}/{}", job.name());
        let options = json!({"propagationPolicy": "Background", "preconditions": {"uid": job.metadata.uid}});
        self.api.find(ApiRequest::delete(path, &options).idempotent()).await?;
        self.api.json(ApiRequest::post(jobs, &manifest).idempotent()).await.map(drop)
    }

    /// Stops services, each before those that it depends on. `grace_seconds` replaces their grace periods. `stopped` gets
    /// each service whose containers have ended. Their schedules are suspended first.
    ///
    /// # Errors
    /// [`Error::NotStopped`], after all services have been asked.
    pub async fn stop(
        &self,
        services: &[&Service],
        grace_seconds: Option<u32>,
        stopped: impl Fn(&Service),
    ) -> Result<()> {
        self.suspend_schedules(services).await?;
        self.stop_containers(services, grace_seconds, stopped).await
    }

    /// Like [`stop`](Self::stop), but leaves the services' schedules alone.
    pub async fn stop_containers(
        &self,
        services: &[&Service],
        grace_seconds: Option<u32>,
        stopped: impl Fn(&Service),
    ) -> Result<()> {
        let mut late = Vec::new();
        for turn in turns(services) {
            let pods: Vec<&Pod> = turn.iter().flat_map(|service| service.staying_pods()).collect();
            let unreported = self.stop_together(&pods, grace_seconds).await?;
            if unreported.is_empty() {
                turn.into_iter().for_each(&stopped);
            }
            late.extend(unreported);
        }
        if late.is_empty() { Ok(()) } else { Err(Error::NotStopped(late)) }
    }

    /// Stops services that are about to be deleted, if they depend on each other. A deletion would end them all at once.
    pub async fn stop_before_deletion(&self, services: &[&Service]) -> Result<()> {
        if turns(services).len() < 2 {
            return Ok(());
        }
        match self.stop_containers(services, None, |_| {}).await {
            // The deletion ends the containers of such a node too.
            Err(error) if matches!(error.root(), Error::NotStopped(_)) => Ok(()),
            stopped => stopped,
        }
    }

    /// Returns the names of the pods whose stop has not been reported in time.
    async fn stop_together(&self, pods: &[&Pod], grace_seconds: Option<u32>) -> Result<Vec<String>> {
        let mut waiting: BTreeSet<&Uid> = BTreeSet::new();
        let mut longest_grace = Duration::ZERO;
        for pod in pods.iter().filter(|pod| !pod.is_terminal() && !Stage::of(pod).is_at_rest()) {
            self.request(pod, RunRequest::Stop { grace_seconds }).await?;
            waiting.insert(&pod.metadata.uid);
            longest_grace =
                longest_grace.max(grace_seconds.map_or_else(|| grace(pod), |s| Duration::from_secs(s.into())));
        }
        if waiting.is_empty() {
            return Ok(Vec::new());
        }
        let deadline = self.api.host.monotonic().checked_add(longest_grace.saturating_add(REPORT_TIME));
        let mut changes = self.changes();
        loop {
            let mut remaining: Vec<Pod> = self.list().await?;
            remaining.retain(|pod| waiting.contains(&pod.metadata.uid) && !has_stopped(pod));
            if remaining.is_empty() || deadline.is_some_and(|deadline| self.api.host.monotonic() >= deadline) {
                for pod in &remaining {
                    self.withdraw_stop(pod).await?;
                }
                return Ok(remaining.iter().map(|pod| pod.metadata.name.to_string()).collect());
            }
            changes.wait(POLL_INTERVAL).await;
        }
    }
}

fn has_stopped(pod: &Pod) -> bool {
    pod.is_terminal() || Stage::of(pod).is_at_rest()
}

/// Returns services in the groups in which they stop.
pub(super) fn turns<'a>(services: &[&'a Service]) -> Vec<Vec<&'a Service>> {
    let templates: Vec<&ObjectMeta> = services.iter().map(|service| &service.template.metadata).collect();
    stop_turns(&templates).into_iter().map(|turn| turn.into_iter().map(|index| services[index]).collect()).collect()
}
