//! Pod logs: the port to the node agents, and validation of log requests.

mod pages;
mod runs;

use super::Api;
use super::node_request::NodeRequest;
pub use pages::{NodePage, PageContent};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use steersman_application::client::{ApiError, Client};
use steersman_domain::pod_logs::last_terminated_attempt;
use steersman_domain::ports::{LogQuery, LogStream, PodStream};
use steersman_domain::{Container, ContainerStatus, Key, Pod, Shared, Str, Time};

/// Reads the logs of the pods on a node, opens streams into them, and reads the node's pages.
#[async_trait::async_trait]
pub trait LogSource: Send + Sync + 'static {
    /// Opens a log. Pod, container and attempt are already validated. Returns `Unavailable` if the
    /// node agent is unreachable. Dropping the stream ends the read.
    async fn logs(&self, node: &str, pod: &Key, query: LogQuery) -> Result<Box<dyn LogStream>, ApiError>;

    /// Sends a request to a node. Returns `Unavailable` if the node agent is unreachable. The default
    /// implementation refuses all requests.
    async fn open_stream(&self, node: &str, _request: &NodeRequest) -> Result<PodStream, ApiError> {
        Err(ApiError::NotSupported(format!("node {node} does not support exec, attach or port-forward")))
    }

    /// Returns a page for monitoring, or `Unavailable` if the node agent is unreachable. The default
    /// implementation has none.
    async fn page(&self, node: &str, _page: NodePage) -> Result<PageContent, ApiError> {
        Err(ApiError::NotSupported(format!("node {node} does not serve metrics")))
    }
}

/// Log sources by node. In-process agents register themselves; remote agents are registered by
/// their connection handler.
#[derive(Default)]
pub struct LogRegistry {
    sources: RwLock<BTreeMap<Str, Arc<dyn LogSource>>>,
}

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for LogRegistry {}
impl RefUnwindSafe for LogRegistry {}

impl std::fmt::Debug for LogRegistry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let sources = self.sources.read();
        f.debug_struct("LogRegistry").field("nodes", &sources.keys().collect::<Vec<_>>()).finish()
    }
}

impl LogRegistry {
    /// Registers the source of a node, replacing an earlier one.
    pub fn register(&self, node: &str, source: Arc<dyn LogSource>) {
        self.sources.write().insert(node.into(), source);
    }

    /// Removes the source of a node, unless it has been replaced.
    pub fn unregister(&self, node: &str, source: &Arc<dyn LogSource>) {
        let mut sources = self.sources.write();
        if sources.get(node).is_some_and(|s| Arc::ptr_eq(s, source)) {
            sources.remove(node);
        }
    }

    /// Removes all sources. Each refers to the API that has this registry, so neither would be freed.
    pub fn clear(&self) {
        let sources = std::mem::take(&mut *self.sources.write());
        // Outside the lock.
        drop(sources);
    }

    fn connected(&self, node: &str) -> Result<Arc<dyn LogSource>, ApiError> {
        let source = self.sources.read().get(node).cloned();
        source.ok_or_else(|| ApiError::Unavailable(format!("the agent of node {node} is not connected")))
    }
}

#[async_trait::async_trait]
impl LogSource for LogRegistry {
    async fn logs(&self, node: &str, pod: &Key, query: LogQuery) -> Result<Box<dyn LogStream>, ApiError> {
        let source = self.sources.read().get(node).cloned();
        match source {
            Some(source) => source.logs(node, pod, query).await,
            None => Err(ApiError::Unavailable(format!(
                "the agent of node {node} is not connected: its logs are unavailable"
            ))),
        }
    }

    async fn open_stream(&self, node: &str, request: &NodeRequest) -> Result<PodStream, ApiError> {
        self.connected(node)?.open_stream(node, request).await
    }

    async fn page(&self, node: &str, page: NodePage) -> Result<PageContent, ApiError> {
        self.connected(node)?.page(node, page).await
    }
}

/// Options of a log request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogRequest {
    /// Container name. Empty: the only container, or the one in the annotation
    /// `kubectl.kubernetes.io/default-container`.
    pub container: Str,
    /// Stream new lines as they are written.
    pub follow: bool,
    /// Read the previous attempt instead of the latest.
    pub previous: bool,
    /// Limit to the last n lines.
    pub tail: Option<u64>,
    /// Limit to lines written since this time.
    pub since: Option<Time>,
    /// Prefix each line with its timestamp.
    pub timestamps: bool,
    /// Maximum number of bytes.
    pub limit_bytes: Option<u64>,
}

impl Api {
    /// Opens the log of a container.
    pub async fn logs(&self, key: &Key, request: &LogRequest) -> Result<Box<dyn LogStream>, ApiError> {
        let stored = self.get(key).await?;
        let pod = stored
            .typed::<Pod>()
            .ok_or_else(|| ApiError::BadRequest(format!("{key} has no logs: only pods have logs")))?;
        let container = select_container(pod, &request.container)?;
        let status = pod.status.container(&container);
        let attempt = attempt(pod, &container, status.as_ref(), request.previous)?;
        let query = LogQuery {
            pod: pod.metadata.uid.clone(),
            container,
            attempt,
            follow: request.follow,
            tail: request.tail,
            since: request.since,
            timestamps: request.timestamps,
            limit_bytes: request.limit_bytes,
        };
        self.logs.logs(&pod.spec.node_name, key, query).await
    }
}

/// Returns the selected container, by Kubernetes' rules.
pub(super) fn select_container(pod: &Pod, requested: &str) -> Result<Str, ApiError> {
    let names = |list: &[Shared<Container>]| list.iter().map(|c| c.name.as_str()).collect::<Vec<_>>().join(" ");
    let name = &pod.metadata.name;
    let default = pod.metadata.annotations.get("kubectl.kubernetes.io/default-container").map_or("", |s| s.as_str());
    let wanted = if requested.is_empty() { default } else { requested };
    if !wanted.is_empty() {
        let found = pod.any_container(wanted).map(|c| c.name.clone());
        return found.ok_or_else(|| ApiError::BadRequest(format!("container {wanted} is not valid for pod {name}")));
    }
    match pod.spec.containers.as_slice() {
        [one] => Ok(one.name.clone()),
        many if pod.spec.init_containers.is_empty() => Err(ApiError::BadRequest(format!(
            "a container name must be specified for pod {name}, choose one of: [{}]",
            names(many)
        ))),
        many => Err(ApiError::BadRequest(format!(
            "a container name must be specified for pod {name}, choose one of: [{}] or one of the init containers: [{}]",
            names(many),
            names(&pod.spec.init_containers)
        ))),
    }
}

/// Returns the attempt to read. Rejects a container that has not started, or has no previous
/// attempt.
fn attempt(
    pod: &Pod,
    container: &str,
    status: Option<&ContainerStatus>,
    previous: bool,
) -> Result<Option<u32>, ApiError> {
    let name = &pod.metadata.name;
    if pod.spec.node_name.is_empty() {
        return Err(ApiError::BadRequest(format!("pod {name} does not have a host assigned")));
    }
    if previous {
        return status.and_then(last_terminated_attempt).map(Some).ok_or_else(|| {
            ApiError::BadRequest(format!("previous terminated container {container:?} in pod {name:?} not found"))
        });
    }
    let never_started = status.is_none_or(|s| {
        s.restart_count.0 == 0
            && s.state.running.is_none()
            && s.state.terminated.is_none()
            && s.last_state.terminated.is_none()
    });
    if never_started {
        let reason = status.and_then(|s| s.state.waiting.as_ref()).map_or("ContainerCreating", |w| w.reason.as_str());
        return Err(ApiError::BadRequest(format!(
            "container {container:?} in pod {name:?} is waiting to start: {reason}"
        )));
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::{
        AlwaysI32, ContainerState, ContainerStateRunning, ContainerStateTerminated, ContainerStateWaiting,
    };

    /// Returns the previous attempt for a container state and restart count. `ended`: whether
    /// `lastState` is set.
    fn previous_attempt(state: ContainerState, restarts: i32, ended: bool) -> Option<u32> {
        let terminated = ended.then(ContainerStateTerminated::default);
        last_terminated_attempt(&ContainerStatus {
            state,
            last_state: ContainerState { terminated, ..ContainerState::default() },
            restart_count: AlwaysI32(restarts),
            ..ContainerStatus::default()
        })
    }

    #[test]
    fn previous_attempt_is_the_last_terminated_one() {
        let running =
            || ContainerState { running: Some(ContainerStateRunning::default()), ..ContainerState::default() };
        let waiting =
            || ContainerState { waiting: Some(ContainerStateWaiting::default()), ..ContainerState::default() };
        let ended =
            || ContainerState { terminated: Some(ContainerStateTerminated::default()), ..ContainerState::default() };
        assert_eq!(previous_attempt(running(), 0, false), None);
        assert_eq!(previous_attempt(running(), 2, true), Some(1));
        assert_eq!(previous_attempt(waiting(), 0, false), None, "nothing was started yet");
        assert_eq!(previous_attempt(waiting(), 0, true), Some(0), "the first run ended, the second waits");
        assert_eq!(previous_attempt(waiting(), 2, true), Some(2), "the third run is the last that ended");
        assert_eq!(previous_attempt(ended(), 1, true), Some(0));
        assert_eq!(previous_attempt(ended(), 0, false), None);
    }
}
