//! Reads the logs of the node's pods.

use crate::node_agent::core::{Core, PodView};
use crate::node_agent::features::Features;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::ports::{LogQuery, LogStream, RuntimeError};
use steersman_domain::{ContainerStatus, Key, Pod, Str, Uid};

pub(super) async fn open(
    features: &Features,
    node: &str,
    pod: &Key,
    query: LogQuery,
) -> Result<Box<dyn LogStream>, ApiError> {
    let core = &features.core;
    let not_found = || ApiError::NotFound(pod.clone());
    let view = core.registry.view(&query.pod).ok_or_else(not_found)?;
    let runtime = match view.handler.map(|h| core.runtimes.get(h)) {
        Some(Some(runtime)) => Arc::clone(runtime),
        Some(None) | None => return Err(ApiError::BadRequest(waiting_message(&view, &query))),
    };
    let Some(status) = &view.status.container(&query.container) else {
        let container = &query.container;
        let pod = &pod.name;
        return Err(ApiError::BadRequest(format!("container {container:?} in pod {pod:?} is not available")));
    };
    if !ever_started(status) {
        return Err(ApiError::BadRequest(waiting_message(&view, &query)));
    }
    let container = query.container.clone();
    let previous = query.attempt.is_some();
    let follow = query.follow && !previous;
    let attempt = status.restart_count.0;
    let remaining = query.limit_bytes;
    let uid = query.pod.clone();
    let opened = runtime.logs(query.clone()).await;
    if matches!(opened, Err(RuntimeError::NotFound(_)))
        && let Some(ended) = query.attempt.or_else(|| ended_attempt(status))
        && let Some(log) = features.pod_logs.open_kept(pod, &query, ended).await
    {
        return Ok(log);
    }
    match opened {
        Ok(log) if follow => {
            Ok(Box::new(FollowedLog { log, remaining, core: Arc::clone(core), pod: uid, container, attempt }))
        }
        Ok(log) => Ok(log),
        Err(RuntimeError::NotFound(_)) if start_error(status).is_some() => Err(ApiError::BadRequest(format!(
            "container {container:?} in pod {:?} has no log because it could not be started: {}",
            pod.name,
            start_error(status).unwrap_or_default()
        ))),
        Err(RuntimeError::NotFound(_)) if previous => Err(ApiError::BadRequest(format!(
            "previous terminated container {container:?} in pod {:?} not found",
            pod.name
        ))),
        Err(RuntimeError::NotFound(missing)) => Err(ApiError::BadRequest(format!(
            "the log of container {container:?} is no longer available: the runtime has no record of {missing}"
        ))),
        Err(error @ (RuntimeError::Refused(_) | RuntimeError::CannotRun { .. })) => {
            Err(ApiError::BadRequest(error.to_string()))
        }
        Err(RuntimeError::Unavailable(message)) => {
            Err(ApiError::Unavailable(format!("node {node} failed to read the log: {message}")))
        }
    }
}

/// Returns the number of a container's latest attempt, if that has ended.
fn ended_attempt(status: &ContainerStatus) -> Option<u32> {
    if status.state.running.is_some() { None } else { u32::try_from(status.restart_count.0).ok() }
}

/// Maximum time that a followed log waits for the container's exit to appear in the API.
const EXIT_STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// A followed log. It ends only after the pod status reports the exit, so that a client that then
/// reads the pod does not see it running.
struct FollowedLog {
    log: Box<dyn LogStream>,
    /// Remaining bytes of the limit; `None`: unlimited.
    remaining: Option<u64>,
    core: Arc<Core>,
    pod: Uid,
    container: Str,
    /// Restart count of the container that wrote the log.
    attempt: i32,
}

#[async_trait::async_trait]
impl LogStream for FollowedLog {
    async fn next(&mut self) -> Result<Option<bytes::Bytes>, RuntimeError> {
        let next = self.log.next().await?;
        match &next {
            Some(text) => {
                let length = u64::try_from(text.len()).unwrap_or(u64::MAX);
                self.remaining = self.remaining.map(|remaining| remaining.saturating_sub(length));
            }
            // A log that ends at its byte limit says nothing about the container.
            None if self.remaining == Some(0) => {}
            None => {
                let reports_exit =
                    |pod: &Pod| pod.status.container(&self.container).is_none_or(|s| has_exited(&s, self.attempt));
                tokio::select! {
                    biased;
                    () = self.core.registry.wait_until(&self.pod, reports_exit) => {}
                    () = self.core.clock.sleep(EXIT_STATUS_TIMEOUT) => {}
                }
            }
        }
        Ok(next)
    }
}

/// Returns whether a status reports the exit of this attempt.
fn has_exited(status: &ContainerStatus, attempt: i32) -> bool {
    let state = &status.state;
    let last = &status.last_state;
    let terminated = state.terminated.is_some() || state.waiting.is_some() && last.terminated.is_some();
    status.restart_count.0 > attempt || status.restart_count.0 == attempt && terminated
}

/// Returns why the program of a container never ran.
fn start_error(status: &ContainerStatus) -> Option<&str> {
    let ends = [&status.state.terminated, &status.last_state.terminated];
    let end = ends.into_iter().flatten().next()?;
    (end.container_id.is_empty() && !end.message.is_empty()).then_some(end.message.as_str())
}

fn ever_started(status: &ContainerStatus) -> bool {
    status.state.waiting.is_none() || status.last_state.terminated.is_some()
}

fn waiting_message(view: &PodView, query: &LogQuery) -> String {
    let status = view.status.container(&query.container);
    let reason =
        status.as_ref().and_then(|s| s.state.waiting.as_ref()).map_or("ContainerCreating", |w| w.reason.as_str());
    format!(
        "container {:?} in pod {:?} is waiting to start: {reason}",
        query.container.as_str(),
        view.pod.metadata.name.as_str()
    )
}
