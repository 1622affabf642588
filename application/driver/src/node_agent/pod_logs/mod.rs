//! The logs that outlive their pods. The runtimes keep the files. The agent records whose they are, since the runtimes
//! see no objects, and answers the requests of servers.

mod kept;

use super::core::Core;
use crate::api::node_request::{RunCommand, RunRequest};
use crate::replies;
use crate::spawner::SpawnHandle;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::hiding::confidential_variables;
use steersman_domain::pod_logs::{LogOrigin, LogRun, NodeLogs};
use steersman_domain::ports::{PodStream, RuntimeError};
use steersman_domain::{Key, Kind, Pod, Resource as _, Str};

/// The time for which the start of a pod waits for its origin. After that, the next round records it.
const ORIGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The time in which an agent adopts its pods, which may be from a release that has recorded no origins.
const FIRST_ROUND: Duration = Duration::from_secs(10);
const ROUND_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct PodLogs {
    core: Arc<Core>,
    /// `None` on a node whose runtimes have no log files.
    store: Option<Arc<dyn NodeLogs>>,
}

/// Returns the container in the pod's annotation, else the first.
pub(crate) fn main_container(pod: &Pod) -> Str {
    let named = pod.metadata.annotations.get("kubectl.kubernetes.io/default-container");
    let named = named.filter(|name| pod.spec.containers.iter().any(|c| c.name == **name)).cloned();
    named.or_else(|| pod.spec.containers.first().map(|c| c.name.clone())).unwrap_or_default()
}

impl PodLogs {
    pub(crate) fn new(core: &Arc<Core>, store: Option<Arc<dyn NodeLogs>>) -> Self {
        PodLogs { core: Arc::clone(core), store }
    }

    /// Starts the rounds that delete old logs and record missing origins.
    pub(crate) fn start(self: &Arc<Self>) -> Option<SpawnHandle> {
        let store = self.store.clone()?;
        Some(self.core.spawner.spawn("agent-logs", Box::pin(Arc::clone(self).run(store))))
    }

    async fn run(self: Arc<Self>, store: Arc<dyn NodeLogs>) {
        store.expire().await;
        self.core.clock.sleep(FIRST_ROUND).await;
        loop {
            store.expire().await;
            for (_, pod) in self.core.registry.all() {
                self.record_origin(&pod).await;
            }
            self.core.clock.sleep(ROUND_INTERVAL).await;
        }
    }

    /// Records the origin of a pod that has a sandbox, unless it has one. Without it, the logs go with the pod.
    pub(crate) async fn record_origin(&self, pod: &Pod) {
        let Some(store) = &self.store else { return };
        let recorded = tokio::select! {
            biased;
            recorded = self.try_to_record(&**store, pod) => recorded,
            () = self.core.clock.sleep(ORIGIN_TIMEOUT) => Err(ApiError::Unavailable("timed out".into())),
        };
        if let Err(error) = recorded {
            tracing::info!(pod = %pod.metadata.name, %error, "cannot retain a pod's logs yet");
        }
    }

    async fn try_to_record(&self, store: &dyn NodeLogs, pod: &Pod) -> Result<(), ApiError> {
        let uid = &pod.metadata.uid;
        if !store.lacks_origin(uid).await {
            return Ok(());
        }
        let client = &self.core.client;
        let namespace = client.get(&Key::cluster(Kind::Namespace, &pod.metadata.namespace)).await?;
        // A namespace outlasts its pods. So it is the pod's own, and not a later one, if the pod still exists after the read.
        if client.get(&pod.key()).await?.object.meta().uid != *uid {
            return Err(ApiError::NotFound(pod.key()));
        }
        let mut origin = LogOrigin::of(pod, namespace.object.meta().uid.clone(), main_container(pod));
        origin.passwords = confidential_variables(&pod.spec).map(Into::into).collect();
        store.set_origin(uid, origin).await.map_err(|error| ApiError::Unavailable(error.to_string()))
    }

    /// Deletes a part of the kept logs. Returns false if there are none.
    pub(crate) async fn give_way(&self) -> bool {
        let Some(store) = &self.store else { return false };
        store.give_way().await
    }

    /// Opens the reply to the command of a server.
    pub(crate) async fn open(&self, command: RunCommand) -> Result<PodStream, ApiError> {
        let RunCommand { namespace, request } = command;
        let reply = match (&self.store, request) {
            (Some(store), RunRequest::List(filter)) => {
                store.runs(&namespace, filter).await.map(|runs| replies::json(&runs))
            }
            (Some(store), RunRequest::Page(query)) => {
                store.page(&namespace, query).await.map(|page| replies::json(&Some(page)))
            }
            (None, RunRequest::List(_)) => Ok(replies::json(&Vec::<LogRun>::new())),
            (None, RunRequest::Page(_)) => Err(RuntimeError::NotFound("the log".to_owned())),
        };
        match reply {
            Ok(stream) => Ok(stream),
            Err(RuntimeError::NotFound(_)) => Ok(replies::json(&None::<()>)),
            Err(error) => Err(ApiError::Unavailable(format!("node {}: {error}", self.core.config.node_name))),
        }
    }
}
