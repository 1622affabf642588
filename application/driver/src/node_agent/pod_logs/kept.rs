//! The retained log of a container whose runtime no longer has it, as after a restart of the node.

use super::PodLogs;
use bytes::Bytes;
use std::sync::Arc;
use steersman_domain::pod_logs::{LogPage, NodeLogs, PageQuery, RunId};
use steersman_domain::ports::{LogQuery, LogStream, RuntimeError};
use steersman_domain::{Key, Kind, MicroTime, Uid};

struct KeptLog {
    store: Arc<dyn NodeLogs>,
    namespace: Uid,
    query: PageQuery,
    /// The part that has not been returned yet.
    page: LogPage,
    remaining_bytes: usize,
}

impl PodLogs {
    /// Opens the retained log of one attempt, if there is one.
    pub(crate) async fn open_kept(&self, pod: &Key, query: &LogQuery, attempt: u32) -> Option<Box<dyn LogStream>> {
        let store = self.store.clone()?;
        let namespace = self.core.client.get(&Key::cluster(Kind::Namespace, &pod.namespace)).await.ok()?;
        let namespace = namespace.object.meta().uid.clone();
        let remaining_bytes = query.limit_bytes.and_then(|bytes| bytes.try_into().ok()).unwrap_or(usize::MAX);
        let query = PageQuery {
            node: self.core.config.node_name.clone(),
            pod: pod.name.clone(),
            run: RunId { uid: query.pod.clone(), container: query.container.clone(), attempt },
            since: query.since.map(MicroTime),
            until: None,
            tail: query.tail,
            timestamps: query.timestamps,
            position: None,
        };
        let page = store.page(&namespace, query.clone()).await.ok()?;
        Some(Box::new(KeptLog { store, namespace, query, page, remaining_bytes }))
    }
}

#[async_trait::async_trait]
impl LogStream for KeptLog {
    async fn next(&mut self) -> Result<Option<Bytes>, RuntimeError> {
        while self.page.text.is_empty() && self.page.next.is_some() && self.remaining_bytes > 0 {
            let query = PageQuery { position: self.page.next, ..self.query.clone() };
            self.page = self.store.page(&self.namespace, query).await?;
        }
        let mut text = std::mem::take(&mut self.page.text);
        text.truncate(self.remaining_bytes);
        self.remaining_bytes -= text.len();
        Ok(if text.is_empty() { None } else { Some(text.into()) })
    }
}
