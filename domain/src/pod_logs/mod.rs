//! Logs that outlive their pods.
//!
//! Logs are organized by run, which is one start of one container. A node lists the runs that it has, for both live and
//! deleted pods, and serves their text in pages.
//!
//! Each page is a plain request with a bounded response. This lets a client merge any number of runs without holding a
//! stream open for each, and lets a run move into the archive between pages.

mod page;
mod retention;

use crate::ports::RuntimeError;
use crate::{ContainerStatus, MicroTime, Pod, Str, Uid};
pub use page::{InvalidPosition, LogPage, LogPosition, PageQuery};
pub use retention::{KeptRun, LogRetention, take_portion};
use serde::{Deserialize, Serialize};

/// The metadata used to find a pod's logs after the pod has been deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LogOrigin {
    /// The namespace's UID, because a later namespace may reuse the name.
    pub namespace_uid: Uid,
    /// The name of the pod.
    pub pod: Str,
    /// The pod's controller and its Deployment, each as `KIND/NAME`.
    pub owners: Vec<Str>,
    /// The container to read if none is specified.
    pub default_container: Str,
    /// The passwords that are written in the pod's spec, so that its logs can still be masked once the spec is gone. The
    /// node stores them apart from the other fields, and passes them on only in [`LogPage::passwords`].
    #[serde(skip)]
    pub passwords: Vec<Str>,
}

impl LogOrigin {
    /// Describes a pod.
    pub fn of(pod: &Pod, namespace_uid: Uid, default_container: Str) -> Self {
        let mut owners = Vec::new();
        if let Some(controller) = pod.metadata.controller() {
            owners.push(owner(&controller.kind, &controller.name));
            // Nodes are not allowed to read ReplicaSets, so derive the Deployment from the ReplicaSet's name, which is
            // `DEPLOYMENT-HASH`.
            if controller.kind == "ReplicaSet"
                && let Some(hash) = pod.metadata.labels.get("pod-template-hash")
                && let Some(deployment) = controller.name.strip_suffix(&format!("-{hash}"))
            {
                owners.push(owner("Deployment", deployment));
            }
        }
        LogOrigin { namespace_uid, pod: pod.metadata.name.clone(), owners, default_container, passwords: Vec::new() }
    }
}

/// Formats a workload as it appears in [`LogOrigin::owners`].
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
    /// The number of times the container had started before.
    pub attempt: u32,
}

/// The log of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LogRun {
    /// The node that holds the run. Set by the server that queried the node.
    #[serde(default)]
    pub node: Str,
    /// The run.
    #[serde(flatten)]
    pub id: RunId,
    /// The pod that the run belongs to.
    #[serde(flatten)]
    pub origin: LogOrigin,
    /// The time of the run's first line, or its start time if it has no output.
    pub first: MicroTime,
    /// An upper bound on the timestamps of its lines.
    pub last: MicroTime,
    /// The size of the run's log files, or 0 if it has no output.
    pub bytes: u64,
}

/// Selects runs in a namespace. An empty field matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunFilter {
    /// The name of the pod.
    pub pod: Str,
    /// One of [`LogOrigin::owners`].
    pub owner: Str,
    /// Excludes runs whose lines are all older than this.
    pub since: Option<MicroTime>,
}

impl RunFilter {
    /// Returns whether the filter can match a pod's runs.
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

/// The runs stored on a cluster's nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RunList {
    /// The server's current time.
    pub now: MicroTime,
    /// The runs, ordered by the time of their first line.
    pub runs: Vec<LogRun>,
    /// The number of older runs that did not fit in the list.
    pub omitted: usize,
    /// The nodes that did not answer.
    pub silent_nodes: Vec<Str>,
    /// The nodes that run a release that does not retain logs.
    pub outdated_nodes: Vec<Str>,
}

impl RunList {
    /// Returns the API path for a namespace's runs.
    pub fn path(namespace: &str) -> String {
        format!("/apis/steersman.io/v1/namespaces/{namespace}/logs")
    }
}

/// One node's logs. When a runtime deletes a run, it archives the log here, provided that the pod has a [`LogOrigin`].
#[async_trait::async_trait]
pub trait NodeLogs: Send + Sync {
    /// Returns whether a pod has a sandbox whose logs could be kept, but no origin yet.
    async fn lacks_origin(&self, pod: &Uid) -> bool;

    /// Stores a pod's origin alongside its sandbox.
    async fn set_origin(&self, pod: &Uid, origin: LogOrigin) -> Result<(), RuntimeError>;

    /// Returns runs in a namespace. A run that moves into the archive during the call is only returned once.
    async fn runs(&self, namespace: &Uid, filter: RunFilter) -> Result<Vec<LogRun>, RuntimeError>;

    /// Reads a page. Fails with [`RuntimeError::NotFound`] for a run from another namespace or pod.
    async fn page(&self, namespace: &Uid, query: PageQuery) -> Result<LogPage, RuntimeError>;

    /// Deletes the runs that exceed the retention limits.
    async fn expire(&self);

    /// Deletes some retained runs to free up a full disk. Returns false if there are none.
    async fn give_way(&self) -> bool;
}

/// Returns the attempt that `lastState` refers to.
///
/// This is the attempt before the latest start, or the latest attempt itself while the container is waiting to restart.
/// It matches the kubelet, which reads the log for `lastState.terminated`.
pub fn last_terminated_attempt(status: &ContainerStatus) -> Option<u32> {
    let starts = u32::try_from(status.restart_count.0).ok()?;
    if status.state.waiting.is_some() {
        return status.last_state.terminated.is_some().then_some(starts);
    }
    starts.checked_sub(1)
}
