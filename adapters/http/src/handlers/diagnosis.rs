//! `/apis/steersman.io/v1/diagnosis`: what is wrong in the cluster, or in each `namespace`, now or `at` a revision. It
//! reads only what the user may read.

use crate::client::peers::Peers;
use crate::service::{ApiService, Call, Mirrored};
use crate::wire::body::Body;
use bytes::Bytes;
use http::{Response, StatusCode};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::ApiServer;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::access::user::User;
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _};
use steersman_diagnosis::{Collection, Edit, Log, Reader, Subject, Usage, examine};
use steersman_domain::usage::NodeUsage;
use steersman_domain::{Key, Kind, Lease, Object, Pod, Revision, Str, Time};
use steersman_driver::api::PageQuery;
use steersman_driver::api::logs::LogRequest;
use steersman_driver::node_agent::LEASE_NAMESPACE;

/// The namespaces of one request.
const MAX_NAMESPACES: usize = 100;
/// The wait for a node's log.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

struct Permitted {
    server: ApiServer,
    /// `None` for the host program, which may read everything.
    user: Option<User>,
    at: Option<Revision>,
    mirror: Option<Mirrored>,
    peers: Option<Arc<Peers>>,
}

/// Returns the reader of a host program, with history and logs.
pub fn reader(server: ApiServer) -> Arc<dyn Reader + Send> {
    Arc::new(Permitted { server, user: None, at: None, mirror: None, peers: None })
}

/// Returns a reader of all that a server or a mirror has.
pub(crate) fn reader_of(service: &ApiService) -> impl Reader + use<> {
    Permitted::everything(service)
}

impl Permitted {
    fn everything(service: &ApiService) -> Self {
        Permitted {
            server: service.server().clone(),
            user: None,
            at: None,
            mirror: service.mirrored().cloned(),
            peers: service.config().peers.clone(),
        }
    }

    /// Reads the log of a pod whose node is connected to another server.
    async fn log_of_peer(&self, log: &Log) -> Option<Bytes> {
        for other in self.peers.as_ref()?.others().await {
            if let Some(bytes) = other.last_lines(log).await {
                return Some(bytes);
            }
        }
        None
    }

    async fn may(&self, verb: &str, key: &Key, subresource: &str) -> Result<(), String> {
        let Some(user) = &self.user else { return Ok(()) };
        let names = key.kind_names();
        let attributes = Attributes {
            verb,
            group: names.group,
            resource: names.plural,
            subresource,
            namespace: key.object_namespace(),
            name: key.object_name(),
            ..Attributes::default()
        };
        match self.server.decide(user, &attributes).await {
            Ok(Decision::Allowed(_)) => Ok(()),
            _ => Err("you may not list them".to_owned()),
        }
    }
}

#[async_trait::async_trait]
impl Reader for Permitted {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        self.may("list", collection.key(), "").await?;
        self.mirror.as_ref().and_then(|mirror| mirror.coverage.borrow().refusal(collection)).map_or(Ok(()), Err)?;
        let query = PageQuery { after: None, limit: 0, at: self.at, cached: self.at.is_none() };
        let page = self.server.api().list_page(&collection.selection(), &query).await;
        Ok(page.map_err(|error| error.to_string())?.items.iter().map(|stored| stored.object.clone()).collect())
    }

    async fn history(&self, key: &Key) -> Vec<Edit> {
        let Ok(()) = self.may("get", key, "").await else { return Vec::new() };
        let Ok(mut history) = self.server.api().history(key, Edit::LIMIT).await else { return Vec::new() };
        history.changes.retain(|(_, change)| self.at.is_none_or(|at| change.revision() <= at));
        serde_json::from_value(Value::Array(super::history::items(&history))).unwrap_or_default()
    }

    async fn log(&self, log: &Log) -> Option<String> {
        let now = self.server.api().now();
        let request = LogRequest {
            container: log.container.clone(),
            previous: log.previous,
            tail: Some(Log::LINES),
            since: log.max_age.map(|age| Time::from_secs(now.secs() - age.as_secs().cast_signed())),
            limit_bytes: Some(Log::BYTES),
            ..LogRequest::default()
        };
        let mut bytes = Vec::new();
        if self.at.is_some() || self.may("get", &log.pod, "log").await.is_err() {
            return None;
        }
        if let Some(mirror) = &self.mirror {
            return mirror.source.log(log).await;
        }
        let read = async {
            let mut stream = match self.server.api().logs(&log.pod, &request).await {
                Err(ApiError::Unavailable(_)) => {
                    bytes.extend(self.log_of_peer(log).await?);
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
        (is_complete || !bytes.is_empty()).then(|| String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Only the diagnosis of a named object needs this, and only a host program asks this reader for one.
    async fn usage(&self, key: &Key) -> Option<Usage> {
        if self.user.is_some() {
            return None;
        }
        let api = self.server.api();
        let stored = api.get(key).await.ok()?;
        let pod = stored.typed::<Pod>()?;
        let lease = api.get(&Key::new(Kind::Lease, LEASE_NAMESPACE, &pod.spec.node_name)).await.ok()?;
        let of_node = NodeUsage::of(lease.typed::<Lease>()?)?;
        of_node.pods.iter().find(|usage| usage.uid == pod.metadata.uid).map(Usage::from)
    }
}

impl Call<'_> {
    pub(crate) async fn diagnosis(self) -> Result<Response<Body>, Failure> {
        let mut namespaces: Vec<Str> = self.query.all("namespace").map(Str::from).collect();
        if namespaces.len() > MAX_NAMESPACES {
            return Err(Failure::invalid_parameter("namespace", format!("Too many: at most {MAX_NAMESPACES}")));
        }
        let coverage = self.service.mirrored().map(|mirror| mirror.coverage.borrow().clone()).unwrap_or_default();
        let is_confined = namespaces.is_empty() && !coverage.namespaces.is_empty();
        let others =
            is_confined.then(|| format!("all but the mirror's namespaces, {}", coverage.namespaces.join(", ")));
        if is_confined {
            namespaces = coverage.namespaces;
        }
        let subject = if namespaces.is_empty() { Subject::Cluster } else { Subject::Namespaces(namespaces) };
        let at = self.revision_param("at").await?;
        let now = match at {
            Some(at) => self.api().point(at).await?.time,
            // Nothing has waited for longer only because the mirror stands still.
            None if coverage.lost.is_some() => coverage.seen,
            None => self.api().now(),
        };
        let reader = Permitted { user: Some(self.user.clone()), at, ..Permitted::everything(self.service) };
        let mut diagnosis = examine(&reader, &subject, now).await;
        diagnosis
            .unseen
            .extend(coverage.flaws.iter().map(|(it, why)| format!("{}: {why}", it.key().qualified_plural())));
        diagnosis.unseen.extend(others);
        Ok(self.json(StatusCode::OK, &json!(diagnosis)))
    }
}
