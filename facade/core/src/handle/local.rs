//! Features that need the handle to be in the same process as its cluster: background jobs, logs, and noticing that the
//! cluster has stopped.

use super::{Handle, key};
use std::future::pending;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::Pod;
use steersman_driver::api::Api;
use steersman_driver::api::logs::LogRequest;
use steersman_driver::jobs::{JobClient, stopped_error};
use tokio::sync::watch;

/// The parts of a cluster in this process.
pub(crate) struct LocalCluster {
    pub(crate) api: Arc<Api>,
    pub(crate) jobs: JobClient,
    pub(crate) is_stopped: watch::Sender<bool>,
    /// True if the host program saves pods in a database, but keeps its background jobs in memory.
    pub(crate) loses_jobs: bool,
}

/// The state that a handle shares with its clones.
#[derive(Default)]
pub(super) struct Shared {
    local: Option<LocalCluster>,
}

impl Shared {
    /// Waits until the cluster has stopped. Never completes for a cluster in another process.
    pub(super) async fn stopped(&self) -> ApiError {
        let Some(local) = &self.local else { return pending().await };
        // The sender lives as long as `self`.
        drop(local.is_stopped.subscribe().wait_for(|is_stopped| *is_stopped).await);
        stopped_error()
    }
}

impl Handle {
    pub(crate) fn with_local(self, local: LocalCluster) -> Self {
        Handle { shared: Arc::new(Shared { local: Some(local) }), ..self }
    }

    /// Ends the waits of this handle and its clones.
    pub(crate) fn mark_stopped(&self) {
        if let Some(local) = &self.shared.local {
            local.is_stopped.send_replace(true);
            local.jobs.stop();
        }
    }

    pub(crate) fn loses_jobs(&self) -> bool {
        self.shared.local.as_ref().is_some_and(|local| local.loses_jobs)
    }

    /// Returns the untyped client for background jobs.
    #[doc(hidden)]
    pub fn job_client(&self) -> Result<&JobClient, ApiError> {
        let unsupported = || {
            let message = "this handle cannot reach the background jobs of another process's cluster: use a `Producer`";
            ApiError::NotSupported(message.into())
        };
        self.shared.local.as_ref().map(|local| &local.jobs).ok_or_else(unsupported)
    }

    /// Returns a pod's log so far, like `kubectl logs`. If the pod has several containers, it reads the default one. To
    /// follow a log or pick a container, use [`Api::logs`].
    ///
    /// For a function, the log contains the lines from [`Worker::log`](crate::functions::Worker::log), and any error or
    /// panic message. Function logs are kept in memory on the host that ran the function.
    ///
    /// # Errors
    /// Fails if the pod has not started, if its node is connected to another server, or if the cluster is in another
    /// process.
    pub async fn logs(&self, namespace: &str, pod: &str) -> Result<String, ApiError> {
        let Some(local) = &self.shared.local else {
            return Err(ApiError::NotSupported("this handle cannot read logs from another process's cluster".into()));
        };
        let mut stream = local.api.logs(&key::<Pod>(namespace, pod), &LogRequest::default()).await?;
        let mut log = Vec::new();
        let unreadable = |error| ApiError::Unavailable(format!("cannot read the log of pod {pod}: {error}"));
        while let Some(chunk) = stream.next().await.map_err(unreadable)? {
            log.extend_from_slice(&chunk);
        }
        Ok(String::from_utf8_lossy(&log).into_owned())
    }
}
