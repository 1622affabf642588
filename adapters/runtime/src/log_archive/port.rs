//! The archive as the agent of its node uses it.

use super::{LogArchive, files};
use std::io;
use std::time::SystemTime;
use steersman_domain::Uid;
use steersman_domain::pod_logs::{LogOrigin, LogPage, LogRun, NodeLogs, PageQuery, RunFilter};
use steersman_domain::ports::RuntimeError;

impl LogArchive {
    /// Does some work on a thread that may wait for the disk.
    pub(crate) async fn in_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&LogArchive) -> T + Send + 'static,
    ) -> Result<T, RuntimeError> {
        let archive = self.clone();
        let done = tokio::task::spawn_blocking(move || work(&archive)).await;
        done.map_err(|error| RuntimeError::Unavailable(error.to_string()))
    }

    /// Returns true if the pod has a directory, but no recorded origin.
    fn has_pod_without_origin(&self, pod: &Uid) -> bool {
        self.pod_directory(pod).is_some_and(|directory| files::origin(&directory).is_none())
    }
}

#[async_trait::async_trait]
impl NodeLogs for LogArchive {
    async fn lacks_origin(&self, pod: &Uid) -> bool {
        let pod = pod.clone();
        self.in_thread(move |archive| archive.has_pod_without_origin(&pod)).await.unwrap_or_default()
    }

    async fn set_origin(&self, pod: &Uid, origin: LogOrigin) -> Result<(), RuntimeError> {
        let pod = pod.clone();
        self.in_thread(move |archive| {
            let directory = archive.pod_directory(&pod).ok_or_else(|| RuntimeError::NotFound(format!("pod {pod}")))?;
            files::set_origin(&directory, &origin).map_err(|error| RuntimeError::Unavailable(error.to_string()))
        })
        .await?
    }

    async fn runs(&self, namespace: &Uid, filter: RunFilter) -> Result<Vec<LogRun>, RuntimeError> {
        let namespace = namespace.clone();
        self.in_thread(move |archive| archive.list(&namespace, &filter)).await
    }

    async fn page(&self, namespace: &Uid, query: PageQuery) -> Result<LogPage, RuntimeError> {
        let namespace = namespace.clone();
        let page = self.in_thread(move |archive| archive.read(&namespace, &query)).await?;
        page.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => RuntimeError::NotFound("the log".to_owned()),
            _ => RuntimeError::Unavailable(format!("cannot read the log: {error}")),
        })
    }

    async fn expire(&self) {
        let now = files::time_of(SystemTime::now()).0;
        let retention = self.0.retention;
        let _repeated_soon = self.in_thread(move |it| it.delete(|runs| retention.take_surplus(runs, now))).await;
    }

    async fn give_way(&self) -> bool {
        self.in_thread(LogArchive::delete_portion).await.unwrap_or_default()
    }
}
