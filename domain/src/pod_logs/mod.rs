//! Logs that outlive their pods. The unit is a run: one start of one container. A node lists the runs that it has, of
//! live and of deleted pods alike, and gives out their text in pages.
//!
//! A page is a plain request with a bounded reply. So a client can merge any number of runs without holding a stream
//! for each, and a run may move into the archive between two pages.

mod page;
mod retention;

use crate::ports::RuntimeError;
use crate::{ContainerStatus, MicroTime, Pod, Str, Uid};
pub use page::{InvalidPosition, LogPage, LogPosition, PageQuery};
pub use retention::{KeptRun, LogRetention, take_portion};
use serde::{Deserialize, Serialize};

/// The facts by which the logs of a pod are found when its object is gone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LogOrigin {
    /// The UID of the namespace, since a later namespace may have the same name.
    pub namespace_uid: Uid,
    /// The name of the pod.
    pub pod: Str,
    /// The controller of the pod and its Deployment, each as `KIND/NAME`.
    pub owners: Vec<Str>,
    /// The container that is read if none is named.
    pub default_container: Str,
}

impl LogOrigin {
    /// Describes a pod.
    pub fn of(pod: &Pod, namespace_uid: Uid, default_container: Str) -> Self {
        let mut owners = Vec::new();
        if let Some(controller) = pod.metadata.controller() {
            owners.push(owner(&controller.kind, &controller.name));
            // A node may not read ReplicaSets. Those of a Deployment have its name and the hash of their template.
            if controller.kind == "ReplicaSet"
                && let Some(hash) = pod.metadata.labels.get("pod-template-hash")
                && let Some(deployment) = controller.name.strip_suffix(&format!("-{hash}"))
            {
                owners.push(owner("Deployment", deployment));
            }
        }
        LogOrigin { namespace_uid, pod: pod.metadata.name.clone(), owners, default_container }
    }
}

/// Returns a workload as [`LogOrigin::owners`] has it.
pub fn owner(kind: &str, name: &str) -> Str {
    format!("{kind}/{name}").into()
}

/// Identifies a run on its node.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RunId {
    /// The UID of the pod.
    pub uid: Uid,
    /// The name of the container.
    pub container: Str,
    /// The number of earlier starts of the container.
    pub attempt: u32,
}

/// The log of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LogRun {
    /// The node that has it. The server that has asked the node sets it.
    #[serde(default)]
    pub node: Str,
    /// The run.
    #[serde(flatten)]
    pub id: RunId,
    /// Its pod.
    #[serde(flatten)]
    pub origin: LogOrigin,
    /// The time of its first line, or of its start if it has none.
    pub first: MicroTime,
    /// A time that none of its lines is newer than.
    pub last: MicroTime,
    /// The size of its files; 0 if it has no output.
    pub bytes: u64,
}

/// A selection of the runs of a namespace. Empty fields select all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunFilter {
    /// The name of the pod.
    pub pod: Str,
    /// One of [`LogOrigin::owners`].
    pub owner: Str,
    /// Leaves out the runs whose lines are all older.
    pub since: Option<MicroTime>,
}

impl RunFilter {
    /// Returns whether the runs of a pod may be selected.
    pub fn selects_pod(&self, namespace: &Uid, origin: &LogOrigin) -> bool {
        origin.namespace_uid == *namespace
            && (self.pod.is_empty() || origin.pod == self.pod)
            && (self.owner.is_empty() || origin.owners.contains(&self.owner))
    }

    /// Returns whether a run is selected.
    pub fn selects(&self, namespace: &Uid, run: &LogRun) -> bool {
        self.selects_pod(namespace, &run.origin) && self.since.is_none_or(|since| run.last >= since)
    }
}

/// The runs that the nodes of a cluster have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RunList {
    /// The time of the server.
    pub now: MicroTime,
    /// The runs, in the order of their first lines.
    pub runs: Vec<LogRun>,
    /// The number of older runs that the list has no room for.
    pub omitted: usize,
    /// The nodes that did not answer.
    pub silent_nodes: Vec<Str>,
    /// The nodes of a release that keeps no logs.
    pub outdated_nodes: Vec<Str>,
}

impl RunList {
    /// Returns the path of the runs of a namespace in the API.
    pub fn path(namespace: &str) -> String {
        format!("/apis/steersman.io/v1/namespaces/{namespace}/logs")
    }
}

/// The logs of one node. Its runtimes add a run when they delete it, if the pod has an origin.
#[async_trait::async_trait]
pub trait NodeLogs: Send + Sync {
    /// Returns whether a pod has a sandbox whose logs could be kept, but no origin yet.
    async fn lacks_origin(&self, pod: &Uid) -> bool;

    /// Stores the origin of a pod with its sandbox.
    async fn set_origin(&self, pod: &Uid, origin: LogOrigin) -> Result<(), RuntimeError>;

    /// Returns runs of a namespace. A run that moves into the archive meanwhile is returned once.
    async fn runs(&self, namespace: &Uid, filter: RunFilter) -> Result<Vec<LogRun>, RuntimeError>;

    /// Reads a page. A run of another namespace or pod is [`RuntimeError::NotFound`].
    async fn page(&self, namespace: &Uid, query: PageQuery) -> Result<LogPage, RuntimeError>;

    /// Deletes the runs that exceed the retention.
    async fn expire(&self);

    /// Deletes a part of the kept runs for a disk that is full. Returns false if there are none.
    async fn give_way(&self) -> bool;
}

/// Returns the attempt of `lastState`: the one before the latest start, or the latest itself while
/// the container waits for a restart. Source: the kubelet, which reads the log of
/// `lastState.terminated`.
pub fn last_terminated_attempt(status: &ContainerStatus) -> Option<u32> {
    let starts = u32::try_from(status.restart_count.0).ok()?;
    if status.state.waiting.is_some() {
        return status.last_state.terminated.is_some().then_some(starts);
    }
    starts.checked_sub(1)
}
