//! The reads of a diagnosis in a server: objects, their history and logs, as far as the user may see them.

use crate::ApiServer;
use crate::access::attributes::{Attributes, Decision};
use crate::access::user::User;
use crate::masks::Masks;
use bytes::Bytes;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _};
use steersman_diagnosis::{Collection, Edit, Log, Predecessor, Reader, Usage};
use steersman_domain::inspection::{Inspection, Query};
use steersman_domain::pod_logs::RunFilter;
use steersman_domain::usage::NodeUsage;
use steersman_domain::{Key, Kind, Lease, Object, Pod, Resource as _, Revision, Time};
use steersman_driver::api::PageQuery;
use steersman_driver::api::logs::LogRequest;
use steersman_driver::node_agent::LEASE_NAMESPACE;

/// The wait for a node's log.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of nodes that are asked for the log of an earlier pod.
const MAX_ASKED_NODES: usize = 8;

/// The other servers of a cluster.
#[async_trait::async_trait]
pub trait OtherServers: Send + Sync {
    /// Reads the log of a pod whose node is connected to one of them.
    async fn log(&self, log: &Log) -> Option<Bytes>;
}

pub struct ServerReader {
    pub server: ApiServer,
    /// `None` for the host program, which may read everything.
    pub user: Option<User>,
    /// The revision to read, if not the newest.
    pub at: Option<Revision>,
    pub others: Option<Arc<dyn OtherServers>>,
}

impl ServerReader {
    /// Returns the reader of a host program.
    pub fn new(server: ApiServer) -> Self {
        ServerReader { server, user: None, at: None, others: None }
    }

    /// Checks that the user may do something with an object.
    pub async fn may(&self, verb: &str, key: &Key, subresource: &str) -> Result<(), String> {
        let Some(user) = &self.user else { return Ok(()) };
        let names = key.kind_names();
        let attributes = Attributes {
            verb,
            group: names.group,
            resource: names.plural,
            subresource,
            namespace: key.namespace.as_str(),
            name: key.name.as_str(),
            ..Attributes::default()
        };
        match self.server.decide(user, &attributes).await {
            Ok(Decision::Allowed(_)) => Ok(()),
            _ => Err("you may not list them".to_owned()),
        }
    }

    fn masks(&self) -> Masks<'_> {
        Masks::new(&self.server, self.user.as_ref())
    }

    /// Returns the text of a pod's log without the values of Secrets that the diagnosis cannot know.
    async fn hidden(&self, pod: &Key, log: &[u8]) -> Option<String> {
        let mask = self.masks().of_log(pod, None, &[]).await.ok()?;
        Some(String::from_utf8_lossy(&mask.apply(log)).into_owned())
    }

    /// Returns the end of a log as it was at a revision, if its node still has it.
    async fn past_log(&self, log: &Log, at: Revision) -> Option<Vec<u8>> {
        let api = self.server.api();
        let pods = self.list(&Collection::of(&log.pod)).await.ok()?;
        let query = log.page_at(&pods, api.point(at).await.ok()?.time)?;
        Some(api.log_page(&log.pod.namespace, query).await.ok()??.text)
    }
}

#[async_trait::async_trait]
impl Reader for ServerReader {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        self.may("list", collection.key(), "").await?;
        let query = PageQuery { after: None, limit: 0, at: self.at, cached: self.at.is_none() };
        let page = self.server.api().list_page(&collection.selection(), &query).await;
        let mut items = page.map_err(|error| error.to_string())?.items;
        self.masks().hide_all(&mut items).await.map_err(|failure| failure.message)?;
        Ok(items.iter().map(|stored| stored.object.clone()).collect())
    }

    async fn history(&self, key: &Key) -> Vec<Edit> {
        let Ok(()) = self.may("get", key, "").await else { return Vec::new() };
        let Ok(mut history) = self.server.api().history(key, Edit::LIMIT).await else { return Vec::new() };
        history.changes.retain(|(_, change)| self.at.is_none_or(|at| change.revision() <= at));
        serde_json::from_value(Value::Array(crate::history::items(&history))).unwrap_or_default()
    }

    async fn changed(&self, collection: &Collection, since: Time) -> Vec<Key> {
        let api = self.server.api();
        let read = async {
            self.may("list", collection.key(), "").await.ok()?;
            let to = match self.at {
                Some(at) => at,
                None => api.head().await.ok()?.revision,
            };
            let from = match api.revision_at(since).await {
                // The history of a new or a busy cluster starts later.
                Err(ApiError::Expired(_)) => api.head().await.ok()?.oldest,
                found => found.ok()?,
            };
            api.changed(collection.selection().scope, from, to).await.ok()
        };
        let mut changed = read.await.unwrap_or_default();
        changed.sort_by_key(|object| object.last.revision);
        let keys = changed.into_iter().filter_map(|object| Some(object.after.or(object.before)?.key.clone()));
        keys.filter(|key| Collection::of(key) == *collection).collect()
    }

    async fn log(&self, log: &Log) -> Option<String> {
        let now = self.server.api().now();
        let request = LogRequest {
            container: log.container.clone(),
            previous: log.previous,
            tail: Some(log.lines()),
            timestamps: log.is_recent(),
            since: log.max_age.map(|age| Time::from_secs(now.secs() - age.as_secs().cast_signed())),
            limit_bytes: Some(Log::BYTES),
            ..LogRequest::default()
        };
        let mut bytes = Vec::new();
        self.may("get", &log.pod, "log").await.ok()?;
        let read = async {
            if let Some(at) = self.at {
                bytes = self.past_log(log, at).await?;
                return Some(());
            }
            let mut stream = match self.server.api().logs(&log.pod, &request).await {
                Err(ApiError::Unavailable(_)) => {
                    bytes.extend(self.others.as_ref()?.log(log).await?);
                    return Some(());
                }
                opened => opened.ok()?,
            };
            while let Some(chunk) = stream.next().await.ok()? {
                bytes.extend(chunk);
            }
            Some(())
        };
        let is_complete = tokio::select! {
            biased;
            ended = read => ended.is_some(),
            () = self.server.api().clock().sleep(LOG_TIMEOUT) => false,
        };
        if is_complete || !bytes.is_empty() { self.hidden(&log.pod, &bytes).await } else { None }
    }

    async fn earlier_log(&self, predecessor: &Predecessor) -> Option<String> {
        let namespace = &predecessor.pod.namespace;
        self.may("get", &Key::new(Kind::Pod, namespace, ""), "log").await.ok()?;
        let api = self.server.api();
        let read = async {
            let uid = api.namespace_uid(namespace).await.ok()??;
            let filter = RunFilter { owner: predecessor.owner.clone(), ..RunFilter::default() };
            let nodes = api.list(&Collection::of(&Key::cluster(Kind::Node, "")).selection()).await.ok()?.items;
            let mut runs = Vec::new();
            for node in nodes.iter().take(MAX_ASKED_NODES) {
                runs.extend(api.log_runs(&node.key.name, &uid, &filter).await.unwrap_or_default());
            }
            api.log_page(namespace, predecessor.page(&runs)?).await.ok()?
        };
        tokio::select! {
            biased;
            page = read => self.hidden(&predecessor.pod, &page?.text).await,
            () = api.clock().sleep(LOG_TIMEOUT) => None,
        }
    }

    /// Paths would let a user browse the container, so they need the right to run commands in it.
    async fn inspect(&self, key: &Key, query: &Query) -> Option<Inspection> {
        if self.at.is_some() {
            return None;
        }
        self.may("get", key, "log").await.ok()?;
        let are_files_withheld = !query.paths.is_empty() && self.may("create", key, "exec").await.is_err();
        let paths = if are_files_withheld { Vec::new() } else { query.paths.clone() };
        let api = self.server.api();
        let stored = api.get(key).await.ok()?;
        let inspection =
            api.inspect(stored.typed::<Pod>()?, Query { container: query.container.clone(), paths }).await?;
        Some(Inspection { are_files_withheld, ..inspection })
    }

    async fn latest(&self, pod: &Arc<Pod>) -> Option<Arc<Pod>> {
        let key = pod.key();
        self.may("list", Collection::of(&key).key(), "").await.ok()?;
        let mut stored = vec![self.server.api().get(&key).await.ok()?];
        self.masks().hide_all(&mut stored).await.ok()?;
        stored.first()?.typed::<Pod>().cloned()
    }

    async fn usage(&self, key: &Key) -> Option<Usage> {
        if self.at.is_some() {
            return None;
        }
        self.may("get", key, "").await.ok()?;
        let api = self.server.api();
        let stored = api.get(key).await.ok()?;
        let pod = stored.typed::<Pod>()?;
        let lease = api.get(&Key::new(Kind::Lease, LEASE_NAMESPACE, &pod.spec.node_name)).await.ok()?;
        let of_node = NodeUsage::of(lease.typed::<Lease>()?)?;
        of_node.pods.iter().find(|usage| usage.uid == pod.metadata.uid).map(Usage::from)
    }
}
