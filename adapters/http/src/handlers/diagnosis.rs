//! `/apis/steersman.io/v1/diagnosis`: what is wrong in the cluster, or in each `namespace`, now or `at` a revision. It
//! reads only what the user may read.

use crate::call::Call;
use crate::client::peers::Peers;
use crate::service::{ApiService, Mirrored};
use crate::wire::body::Body;
use bytes::Bytes;
use http::{Response, StatusCode};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::ApiServer;
use steersman_apiserver::access::user::User;
use steersman_apiserver::reader::{OtherServers, ServerReader};
use steersman_apiserver::status::Failure;
use steersman_application::trends::Trend;
use steersman_diagnosis::{Collection, Edit, Log, Predecessor, Reader, Subject, Traffic, Usage, examine};
use steersman_domain::inspection::{Inspection, Query};
use steersman_domain::{Key, Kind, Object, Pod, Revision, Str, Time};
use tokio::task::yield_now;
use tokio::time::timeout;

/// The namespaces of one request.
const MAX_NAMESPACES: usize = 100;
/// The wait for the Secrets of a mirror's source, which may just have gone away.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The reader of a server, which takes logs from the source of a mirror, and knows the gaps in its copy.
struct Permitted {
    reader: ServerReader,
    mirror: Option<Mirrored>,
    service: ApiService,
    /// The only namespace whose objects may be listed.
    confined_to: Option<Str>,
}

/// Returns the reader of a host program, with history and logs.
pub fn reader(server: ApiServer) -> Arc<dyn Reader + Send> {
    Arc::new(ServerReader::new(server))
}

/// Returns a reader of all that a server or a mirror has.
pub(crate) fn reader_of(service: &ApiService) -> impl Reader + use<> {
    Permitted::new(service, None, None)
}

/// Returns a reader of what the viewers of one namespace may see.
pub(crate) fn reader_within(service: &ApiService, namespace: &Str, viewer: User) -> impl Reader + use<> {
    Permitted { confined_to: Some(namespace.clone()), ..Permitted::new(service, Some(viewer), None) }
}

impl Permitted {
    fn new(service: &ApiService, user: Option<User>, at: Option<Revision>) -> Self {
        let others = service.config().peers.clone().map(|peers| Arc::new(PeerLogs(peers)) as Arc<dyn OtherServers>);
        let reader = ServerReader { server: service.server().clone(), user, at, others };
        Permitted { reader, mirror: service.mirrored().cloned(), service: service.clone(), confined_to: None }
    }
}

struct PeerLogs(Arc<Peers>);

#[async_trait::async_trait]
impl OtherServers for PeerLogs {
    async fn log(&self, log: &Log) -> Option<Bytes> {
        for other in self.0.others().await {
            if let Some(bytes) = other.last_lines(log).await {
                return Some(bytes);
            }
        }
        None
    }
}

// Reads from memory never wait. Each yields first, so that a diagnosis whose client has left ends there.
#[async_trait::async_trait]
impl Reader for Permitted {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        yield_now().await;
        if self.confined_to.as_ref().is_some_and(|namespace| namespace != collection.namespace()) {
            return Err("they are outside the requested namespace".to_owned());
        }
        let objects = self.reader.list(collection).await?;
        let Some(mirror) = &self.mirror else { return Ok(objects) };
        if let Some(refusal) = mirror.coverage.borrow().refusal(collection) {
            return Err(refusal);
        }
        // A mirror stores no values of Secrets, and a diagnosis needs them to hide their copies.
        if collection.key().kind == Kind::Secret
            && self.reader.at.is_none()
            && mirror.coverage.borrow().lost.is_none()
            && let Ok(Ok(secrets)) = timeout(SOURCE_TIMEOUT, mirror.source.list(collection)).await
        {
            return Ok(secrets);
        }
        Ok(objects)
    }

    async fn history(&self, key: &Key) -> Vec<Edit> {
        yield_now().await;
        self.reader.history(key).await
    }

    async fn changed(&self, collection: &Collection, since: Time) -> Vec<Key> {
        yield_now().await;
        self.reader.changed(collection, since).await
    }

    async fn log(&self, log: &Log) -> Option<String> {
        yield_now().await;
        let Some(mirror) = &self.mirror else { return self.reader.log(log).await };
        if self.reader.at.is_some() || self.reader.may("get", &log.pod, "log").await.is_err() {
            return None;
        }
        mirror.source.log(log).await
    }

    async fn earlier_log(&self, predecessor: &Predecessor) -> Option<String> {
        if self.mirror.is_some() { None } else { self.reader.earlier_log(predecessor).await }
    }

    async fn inspect(&self, pod: &Key, query: &Query) -> Option<Inspection> {
        if self.mirror.is_some() { None } else { self.reader.inspect(pod, query).await }
    }

    async fn latest(&self, pod: &Arc<Pod>) -> Option<Arc<Pod>> {
        self.reader.latest(pod).await
    }

    async fn traffic(&self, entrances: &[Key]) -> Traffic {
        super::traffic::traffic_of(&self.service, &self.reader, entrances).await
    }

    async fn trend(&self, workload: &Key) -> Option<Trend> {
        super::trends::trend_of(&self.service, &self.reader, workload).await
    }

    async fn usage(&self, key: &Key) -> Option<Usage> {
        yield_now().await;
        self.reader.usage(key).await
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
        let others = is_confined
            .then(|| format!("namespaces outside the mirror (which covers only {})", coverage.namespaces.join(", ")));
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
        let reader = Permitted::new(self.service, Some(self.user.clone()), at);
        let work = Box::pin(async move { examine(&reader, &subject, now).await });
        let mut diagnosis = self.service.run_diagnosis(self.user, work).await?;
        diagnosis
            .unseen
            .extend(coverage.flaws.iter().map(|(it, why)| format!("{}: {why}", it.key().qualified_plural())));
        diagnosis.unseen.extend(others);
        Ok(self.json(StatusCode::OK, &json!(diagnosis)))
    }
}
