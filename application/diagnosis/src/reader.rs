//! The source of a diagnosis.

use crate::edit::Edit;
use crate::traffic::Traffic;
use async_trait::async_trait;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{Client, Selection};
use steersman_application::snapshot::Snapshot;
use steersman_application::trends::Trend;
use steersman_domain::dynamic::{DynamicKind, builtin};
use steersman_domain::inspection::{Inspection, Query};
use steersman_domain::object::DecodeError;
use steersman_domain::pod_logs::{LogRun, PageQuery, RunId, last_terminated_attempt};
use steersman_domain::ports::Scope;
use steersman_domain::usage::PodUsage;
use steersman_domain::{Key, KindNames, Map, MicroTime, Object, Pod, Quantity, Resource as _, Str, Time};

/// The objects of a kind in one namespace or in all.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Collection(Key);

impl Collection {
    /// Returns the objects of the kind and the namespace of a key.
    pub fn of(key: &Key) -> Self {
        Collection(key.clone()).within(&key.namespace)
    }

    /// Returns the objects of the same kind in a namespace, or in all.
    pub fn within(&self, namespace: &str) -> Self {
        Collection(self.0.sibling(namespace, ""))
    }

    /// Returns a key of the collection, without a name.
    pub fn key(&self) -> &Key {
        &self.0
    }

    /// Returns the key of one of its objects.
    pub fn key_of(&self, name: &str) -> Key {
        self.0.sibling(self.namespace(), name)
    }

    /// Returns the names of the kind.
    pub fn names(&self) -> KindNames<'_> {
        self.0.kind_names()
    }

    /// Returns the namespace; empty for all.
    pub fn namespace(&self) -> &str {
        self.0.namespace.as_str()
    }

    /// Returns the same objects for a [`Client`].
    pub fn selection(&self) -> Selection {
        Selection { scope: Scope::around(&self.0), ..Selection::default() }
    }

    /// Converts an object of the kind from the form in which an API serves it.
    ///
    /// # Errors
    /// When it is malformed.
    pub fn decode(&self, mut json: Value) -> Result<Object, DecodeError> {
        let Some(kind) = DynamicKind::of(&self.0) else { return Object::from_value(self.0.kind, json) };
        // In a list of a built-in kind, the API leaves out the `apiVersion` of each item.
        if let Some(fields) = json.as_object_mut()
            && let Some(version) = builtin::api_version(&self.0)
        {
            fields.entry("apiVersion").or_insert(version.as_str().into());
        }
        kind.object(json)
    }

    /// Returns its objects in a snapshot.
    pub fn select<'a>(&self, snapshot: &'a Snapshot) -> Vec<&'a Object> {
        match (DynamicKind::of(&self.0), self.namespace()) {
            (Some(kind), "") => snapshot.dynamic(&kind).collect(),
            (Some(kind), namespace) => snapshot.dynamic_in(&kind, namespace).collect(),
            (None, "") => snapshot.objects(self.0.kind).collect(),
            (None, namespace) => snapshot.objects_in(self.0.kind, namespace).collect(),
        }
    }
}

/// The log of a container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Log {
    /// The pod.
    pub pod: Key,
    /// The container.
    pub container: Str,
    /// True for the run before the current one.
    pub previous: bool,
    /// The age of the oldest line to read. A container that runs well may have logged failures long ago.
    pub max_age: Option<Duration>,
}

impl Log {
    /// The number of lines that a diagnosis reads from the end of a log. It allows for a stack trace after the message
    /// that matters, and for errors between the lines of an access log.
    pub const LINES: u64 = 200;
    /// The same for a running container, whose errors are weighed against its other lines.
    pub const RECENT_LINES: u64 = 1000;
    /// The limit for the size of those lines.
    pub const BYTES: u64 = 1024 * 1024;

    /// Returns whether these are the recent lines of a running container. Each of those should start with its time.
    pub fn is_recent(&self) -> bool {
        self.max_age.is_some()
    }

    /// Returns the number of lines to read from the end.
    pub fn lines(&self) -> u64 {
        if self.is_recent() { Self::RECENT_LINES } else { Self::LINES }
    }

    /// Returns the path and the query of those lines in Kubernetes' API.
    pub fn path(&self) -> String {
        let Log { pod: Key { namespace, name, .. }, container, previous, max_age } = self;
        let mut limits = format!("tailLines={}&limitBytes={}&hideSecrets=true", self.lines(), Self::BYTES);
        if let Some(age) = max_age {
            limits += &format!("&timestamps=true&sinceSeconds={}", age.as_secs());
        }
        format!("/api/v1/namespaces/{namespace}/pods/{name}/log?container={container}&previous={previous}&{limits}")
    }

    /// Returns the request for those lines as they were at an earlier time, given the pods of that time.
    pub fn page_at(&self, pods: &[Object], at: Time) -> Option<PageQuery> {
        let pod = pods.iter().filter_map(Pod::from_object).find(|pod| pod.metadata.name == self.pod.name)?;
        let status = pod.status.container(&self.container)?;
        let attempt =
            if self.previous { last_terminated_attempt(&status)? } else { status.restart_count.0.try_into().ok()? };
        // A run that had ended has no later lines, whatever the clock of its node says.
        let was_running = !self.previous && status.state.running.is_some();
        Some(PageQuery {
            node: pod.spec.node_name.clone(),
            pod: self.pod.name.clone(),
            run: RunId { uid: pod.metadata.uid.clone(), container: self.container.clone(), attempt },
            since: self.max_age.map(|age| MicroTime(Time::from_secs(at.secs() - age.as_secs().cast_signed()))),
            until: was_running.then(|| MicroTime(Time::from_secs(at.secs() + 1))),
            tail: Some(self.lines()),
            timestamps: self.is_recent(),
            ..PageQuery::default()
        })
    }
}

/// A container in the pod that a workload had before one of its present pods.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Predecessor {
    /// The present pod.
    pub pod: Key,
    /// The time at which it began.
    pub created: Time,
    /// The workload, as `KIND/NAME`.
    pub owner: Str,
    /// The container.
    pub container: Str,
}

impl Predecessor {
    /// Returns the request for the lines that it wrote before the present pod, given the kept runs of the workload.
    pub fn page(&self, runs: &[LogRun]) -> Option<PageQuery> {
        let earlier = runs.iter().filter(|run| run.id.container == self.container && run.first.0 < self.created);
        let run = earlier.filter(|run| run.bytes > 0).max_by_key(|run| run.first)?;
        Some(PageQuery {
            node: run.node.clone(),
            pod: run.origin.pod.clone(),
            run: run.id.clone(),
            until: Some(MicroTime(self.created)),
            tail: Some(Log::RECENT_LINES),
            timestamps: true,
            ..PageQuery::default()
        })
    }
}

/// The CPU and memory that the containers of a pod use, with the fields of a `PodMetrics`.
#[derive(Clone, Debug, Deserialize)]
pub struct Usage {
    containers: Vec<ContainerUsage>,
}

#[derive(Clone, Debug, Deserialize)]
struct ContainerUsage {
    name: Str,
    usage: Map<Quantity>,
}

impl Usage {
    /// Returns the path of a pod's usage in Kubernetes' API.
    pub fn path(pod: &Key) -> String {
        format!("/apis/metrics.k8s.io/v1beta1/namespaces/{}/pods/{}", pod.namespace, pod.name)
    }

    pub(crate) fn of(&self, container: &str, resource: &str) -> Option<&Quantity> {
        self.containers.iter().find(|known| known.name == container)?.usage.get(resource)
    }
}

impl From<&PodUsage> for Usage {
    fn from(pod: &PodUsage) -> Self {
        let mut containers = Vec::new();
        for container in &pod.containers {
            let mut usage = vec![("cpu", Quantity::from_milli((container.cpu_nano_cores / 1_000_000).cast_signed()))];
            usage.extend(container.memory_bytes.map(|bytes| ("memory", Quantity::from_bytes(bytes.cast_signed()))));
            containers.push(ContainerUsage { name: container.name.clone(), usage: usage.into_iter().collect() });
        }
        Usage { containers }
    }
}

/// Reads a cluster for a diagnosis. Only lists are required: the rest makes findings more exact.
#[async_trait]
pub trait Reader: Sync {
    /// Returns the objects of a collection, or why it cannot. A kind that the cluster lacks has none.
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String>;

    /// Returns the changes of an object, oldest first.
    async fn history(&self, _key: &Key) -> Vec<Edit> {
        Vec::new()
    }

    /// Returns the objects of a collection that have changed or were deleted since a time, the last one at the end.
    async fn changed(&self, _collection: &Collection, _since: Time) -> Vec<Key> {
        Vec::new()
    }

    /// Returns the last [lines](Log::lines) of a log, or `None` if it cannot be read.
    async fn log(&self, _log: &Log) -> Option<String> {
        None
    }

    /// Returns the last lines of an earlier pod, or `None` if no node has kept them.
    async fn earlier_log(&self, _predecessor: &Predecessor) -> Option<String> {
        None
    }

    /// Returns what a pod uses at present, or `None` if that is not measured.
    async fn usage(&self, _pod: &Key) -> Option<Usage> {
        None
    }

    /// Returns the recent requests of some Ingresses or routes, and of those of some Services or namespaces.
    async fn traffic(&self, _entrances: &[Key]) -> Traffic {
        Traffic::unknown("only `steer why` on a live cluster reads them")
    }

    /// Returns the last week of a workload by hours, or `None` if that is not recorded.
    async fn trend(&self, _workload: &Key) -> Option<Trend> {
        None
    }

    /// Returns the sockets or some files of a pod as its node sees them, or `None` if the node does not show them.
    async fn inspect(&self, _pod: &Key, _query: &Query) -> Option<Inspection> {
        None
    }

    /// Returns the latest state of a listed pod, or `None` if the pod is gone or cannot be read. A reader that inspects
    /// live pods must override this, because a pod can close its ports after it was listed.
    async fn latest(&self, pod: &Arc<Pod>) -> Option<Arc<Pod>> {
        Some(Arc::clone(pod))
    }

    /// Returns whether a pod accepts TCP connections on a port; `None`: unknown.
    async fn is_listening(&self, _pod: &Key, _port: u16) -> Option<bool> {
        None
    }
}

#[async_trait]
impl Reader for Snapshot {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        Ok(collection.select(self).into_iter().cloned().collect())
    }
}

#[async_trait]
impl Reader for dyn Client {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        let page = Client::list(self, &collection.selection()).await.map_err(|error| error.to_string())?;
        Ok(page.items.iter().map(|stored| stored.object.clone()).collect())
    }
}
