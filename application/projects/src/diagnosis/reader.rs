//! Reads a cluster for a diagnosis through the API of Steersman or Kubernetes.

use crate::api::{ApiClient, ApiRequest, Discovery, Resource};
use crate::errors::{Error, Result};
use async_trait::async_trait;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::claims::usage::RECOVERED;
use steersman_application::trends::{self, Trend};
use steersman_diagnosis::{Collection, Edit, Log, Predecessor, Reader, Subject, Traffic, Usage};
use steersman_domain::dynamic::{DynamicKind, builtin};
use steersman_domain::inspection::{Inspection, Query};
use steersman_domain::pod_logs::{LogPage, RunList};
use steersman_domain::{Key, Kind, Object, ObjectMeta, Pod, Resource as _, Time};
use tokio::sync::{Mutex, OnceCell};

/// The wait for a node, which may be gone.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time in which a node reports that a pod has refused a connection.
const REFUSAL_TIME: Duration = Duration::from_millis(300);

/// A reader of one moment, which lists each collection once.
pub struct ApiReader<'a> {
    api: &'a ApiClient,
    /// The server with the history: the same, or its mirror.
    pub recorder: &'a ApiClient,
    /// Empty for the present.
    pub revision: String,
    pub now: Time,
    /// Only custom kinds need it.
    discovery: OnceCell<Discovery>,
    listed: Mutex<BTreeMap<Collection, Vec<Object>>>,
}

impl<'a> ApiReader<'a> {
    /// Creates a reader of the present.
    pub fn new(api: &'a ApiClient, recorder: &'a ApiClient) -> Self {
        ApiReader {
            api,
            recorder,
            revision: String::new(),
            now: api.host.now().truncated(),
            discovery: OnceCell::new(),
            listed: Mutex::default(),
        }
    }

    /// Returns an object as the subject of a diagnosis.
    pub async fn subject(&self, resource: &Resource, object: &Value) -> Result<Subject> {
        let [namespace, name] =
            ["namespace", "name"].map(|field| object["metadata"][field].as_str().unwrap_or_default());
        let Resource { group, kind, plural, namespaced, .. } = resource;
        let dynamic =
            DynamicKind { group: group.into(), kind: kind.into(), plural: plural.into(), namespaced: *namespaced };
        let key = Kind::find(group, kind).map_or(dynamic.key(namespace, name), |kind| Key::new(kind, namespace, name));
        // The structs have the fields of one version.
        let object = match !key.is_dynamic() && resource.version != key.kind.info().version {
            true => self.api.json(ApiRequest::get(self.path(&key).await?).at(&self.revision)).await?,
            false => object.clone(),
        };
        Ok(Subject::Object(Collection::of(&key).decode(object)?))
    }

    /// Returns the path of an object, or without a name that of its collection.
    pub async fn path(&self, key: &Key) -> Result<String> {
        let names = key.kind_names();
        let version = match builtin::of(key) {
            _ if !key.is_dynamic() => key.kind.info().version,
            Some(_) => "v1",
            None => {
                let discovery = self.discovery.get_or_try_init(|| Discovery::load(self.api)).await?;
                discovery.find(&key.qualified_plural()).map_or("v1", |found| &found.version)
            }
        };
        let resource = Resource {
            group: names.group.into(),
            version: version.into(),
            plural: names.plural.into(),
            namespaced: true,
            ..Resource::default()
        };
        let [namespace, name] =
            [key.namespace.as_str(), key.name.as_str()].map(|it| Some(it).filter(|it| !it.is_empty()));
        Ok(resource.path(namespace, name))
    }

    /// Returns the number of objects in all lists so far.
    pub(super) async fn listed_count(&self) -> usize {
        self.listed.lock().await.values().map(Vec::len).sum()
    }

    async fn objects(&self, collection: &Collection) -> Result<Vec<Object>> {
        if let Some(objects) = self.listed.lock().await.get(collection) {
            return Ok(objects.clone());
        }
        let objects = self.fetch(collection).await?;
        self.listed.lock().await.insert(collection.clone(), objects.clone());
        Ok(objects)
    }

    /// Returns the end of a log as it was at the reader's moment, if its node still has it.
    async fn past_log(&self, log: &Log) -> Result<Vec<u8>> {
        let pods = self.objects(&Collection::of(&log.pod)).await?;
        let Some(query) = log.page_at(&pods, self.now) else {
            return Err(Error::NotFound("the container had not run".to_owned()));
        };
        let page = self.api.json(ApiRequest::get(query.path(&log.pod.namespace) + "&hideSecrets=true")).await?;
        Ok(serde_json::from_value::<LogPage>(page)?.text)
    }

    async fn fetch(&self, collection: &Collection) -> Result<Vec<Object>> {
        let request = ApiRequest::get(self.path(collection.key()).await?).at(&self.revision).hide_secrets(true);
        if collection.key().kind != Kind::Event {
            return self.items(collection, request).await;
        }
        // Most Events are normal ones, and the checks read only a few reasons of those.
        let mut events = Vec::new();
        let recovered = format!("reason={RECOVERED}");
        for selector in ["type=Warning", "reason=Killing", "reason=SandboxChanged", "reason=Preempted", &recovered] {
            events.extend(self.items(collection, request.clone().query("fieldSelector", selector)).await?);
        }
        Ok(events)
    }

    async fn items(&self, collection: &Collection, request: ApiRequest) -> Result<Vec<Object>> {
        let mut objects = Vec::new();
        let mut chunks = self.api.in_chunks(request);
        while let Some(mut chunk) = chunks.next().await? {
            for item in chunk["items"].as_array_mut().map(std::mem::take).unwrap_or_default() {
                objects.push(collection.decode(item)?);
            }
        }
        Ok(objects)
    }
}

/// The range of the history.
#[derive(Deserialize)]
struct Revisions {
    oldest: Point,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Point {
    resource_version: String,
}

/// The objects that differ between two times.
#[derive(Default, Deserialize)]
struct Changes {
    items: Vec<ChangedObject>,
}

#[derive(Deserialize)]
struct ChangedObject {
    object: ObjectMeta,
    time: Time,
}

#[async_trait]
impl Reader for ApiReader<'_> {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        self.objects(collection).await.or_else(|error| match error.status().map(|it| it.code) {
            Some(404) => Ok(Vec::new()),
            Some(403) if collection.namespace().is_empty() => Err("you may not list them".to_owned()),
            Some(403) => Err(format!("you may not list them in {}", collection.namespace())),
            _ => Err(format!("{error:#}")),
        })
    }

    async fn history(&self, key: &Key) -> Vec<Edit> {
        let read = async {
            let request =
                ApiRequest::get(format!("{}/history", self.path(key).await?)).query("limit", Edit::LIMIT.to_string());
            let mut items: Vec<Value> = serde_json::from_value(self.recorder.json(request).await?["items"].take())?;
            let number = |text: Option<&str>| text.and_then(|text| text.parse::<u64>().ok());
            items.retain(|item| {
                number(Some(&self.revision)).is_none_or(|at| number(item["resourceVersion"].as_str()) <= Some(at))
            });
            Ok::<_, Error>(serde_json::from_value(items.into())?)
        };
        // Kubernetes has no history.
        read.await.unwrap_or_default()
    }

    async fn changed(&self, collection: &Collection, since: Time) -> Vec<Key> {
        let request = |from: &str| {
            ApiRequest::get("/apis/steersman.io/v1/changes")
                .query("namespace", collection.namespace())
                .query("resource", collection.key().qualified_plural())
                .query("from", from)
                .query("to", self.revision.as_str())
        };
        let mut response = self.api.json(request(&since.to_string())).await;
        // The history of a new or a busy cluster starts later.
        if response.as_ref().is_err_and(|error| error.has_status(410))
            && let Ok(range) = self.api.json(ApiRequest::get(crate::api::REVISIONS)).await
            && let Ok(Revisions { oldest }) = serde_json::from_value(range)
        {
            response = self.api.json(request(&oldest.resource_version)).await;
        }
        let Changes { mut items } = response.ok().and_then(|it| serde_json::from_value(it).ok()).unwrap_or_default();
        items.sort_by_key(|item| item.time);
        items.iter().map(|item| collection.key_of(&item.object.name)).collect()
    }

    async fn log(&self, log: &Log) -> Option<String> {
        let read = async {
            if !self.revision.is_empty() {
                return self.past_log(log).await;
            }
            let request = ApiRequest::get(log.path()).accept("*/*");
            Ok::<_, Error>(self.api.bytes(&request).await?.to_vec())
        };
        let bytes = self.api.host.timeout(NODE_TIMEOUT, read).await?.ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }

    async fn earlier_log(&self, predecessor: &Predecessor) -> Option<String> {
        let namespace = &predecessor.pod.namespace;
        let read = async {
            let request = ApiRequest::get(RunList::path(namespace)).query("owner", predecessor.owner.as_str());
            let list: RunList = serde_json::from_value(self.api.json(request).await.ok()?).ok()?;
            let path = predecessor.page(&list.runs)?.path(namespace) + "&hideSecrets=true";
            let page = self.api.json(ApiRequest::get(path)).await.ok()?;
            serde_json::from_value::<LogPage>(page).ok()
        };
        let page = self.api.host.timeout(NODE_TIMEOUT, read).await??;
        Some(String::from_utf8_lossy(&page.text).into_owned())
    }

    async fn usage(&self, pod: &Key) -> Option<Usage> {
        if !self.revision.is_empty() {
            return None;
        }
        let metrics =
            self.api.host.timeout(NODE_TIMEOUT, self.api.json(ApiRequest::get(Usage::path(pod)))).await?.ok()?;
        serde_json::from_value(metrics).ok()
    }

    async fn trend(&self, workload: &Key) -> Option<Trend> {
        if !self.revision.is_empty() {
            return None;
        }
        super::trends::fetch(self.api, &trends::Query::of_workload(workload)).await.ok()?.into_workload(workload)
    }

    async fn traffic(&self, entrances: &[Key]) -> Traffic {
        if !self.revision.is_empty() {
            return Traffic::unknown("past requests are not recorded");
        }
        let mut request = ApiRequest::get("/apis/steersman.io/v1/traffic");
        for key in entrances {
            let object = [key.kind_names().kind, key.namespace.as_str(), key.name.as_str()].join("/");
            request = request.query("object", object);
        }
        match self.api.json(request).await.and_then(|response| Ok(serde_json::from_value(response)?)) {
            Ok(traffic) => traffic,
            Err(error) if error.has_status(404) => Traffic::unknown("the server is Kubernetes"),
            // Kubernetes checks the permission for a path before it looks for the path.
            Err(error) if error.has_status(403) => {
                Traffic::unknown("you may not read them, or the server is Kubernetes")
            }
            Err(error) => Traffic::unknown(format!("{error:#}")),
        }
    }

    async fn inspect(&self, pod: &Key, query: &Query) -> Option<Inspection> {
        if !self.revision.is_empty() {
            return None;
        }
        let request = ApiRequest::get(Inspection::path(pod)).query("container", query.container.as_str());
        let answer =
            self.api.host.timeout(NODE_TIMEOUT, self.api.json(request.queries("path", query.paths.clone()))).await;
        serde_json::from_value(answer?.ok()?).ok()
    }

    /// Uses a list, because the user may not be allowed to get the pod.
    async fn latest(&self, pod: &Arc<Pod>) -> Option<Arc<Pod>> {
        let pods = Collection::of(&pod.key());
        let request = ApiRequest::get(self.path(pods.key()).await.ok()?).hide_secrets(true);
        let request = request.query("fieldSelector", format!("metadata.name={}", pod.metadata.name));
        Pod::from_object(self.items(&pods, request).await.ok()?.first()?).cloned()
    }

    /// Forwards a connection to the port, and sends nothing on it.
    async fn is_listening(&self, pod: &Key, port: u16) -> Option<bool> {
        let probe = async {
            let path = self.path(pod).await.ok().filter(|_| self.revision.is_empty())?;
            let request = ApiRequest::get(format!("{path}/portforward")).query("ports", port.to_string());
            let (_sender, mut receiver) = self.api.channels(&request, "v4.channel.k8s.io").await.ok()?;
            // Both channels start with the number of the port.
            for _ in 0..2 {
                receiver.next().await.ok()?;
            }
            match self.api.host.timeout(REFUSAL_TIME, receiver.next()).await {
                None | Some(Ok(Some((0, _)))) => Some(true),
                Some(Ok(Some((_, error)))) => String::from_utf8_lossy(&error).contains("refused").then_some(false),
                Some(_) => None,
            }
        };
        self.api.host.timeout(NODE_TIMEOUT, probe).await?
    }
}
