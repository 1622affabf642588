//! `/apis/steersman.io/v1/diagnosis`: what is wrong in the cluster, or in each `namespace`, now or `at` a revision. It
//! reads only what the user may read.

use crate::service::Call;
use crate::wire::body::Body;
use http::{Response, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::status::Failure;
use steersman_diagnosis::{Collection, Edit, Log, Reader, Subject, examine};
use steersman_domain::{Key, Object, Revision, Str};
use steersman_driver::api::PageQuery;
use steersman_driver::api::logs::LogRequest;

/// The namespaces of one request.
const MAX_NAMESPACES: usize = 100;
/// The changes of an object that are read. Most are of its status.
const MAX_CHANGES: usize = 300;
/// The wait for a node's log.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);

struct Permitted<'a> {
    call: &'a Call<'a>,
    at: Option<Revision>,
}

impl Permitted<'_> {
    async fn may(&self, verb: &str, key: &Key, subresource: &str) -> Result<(), String> {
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
        match self.call.server().decide(self.call.user, &attributes).await {
            Ok(Decision::Allowed(_)) => Ok(()),
            _ => Err("you may not list them".to_owned()),
        }
    }
}

#[async_trait::async_trait]
impl Reader for Permitted<'_> {
    async fn list(&self, collection: &Collection) -> Result<Vec<Object>, String> {
        self.may("list", collection.key(), "").await?;
        let query = PageQuery { after: None, limit: 0, at: self.at, cached: self.at.is_none() };
        let page = self.call.api().list_page(&collection.selection(), &query).await;
        Ok(page.map_err(|error| error.to_string())?.items.iter().map(|stored| stored.object.clone()).collect())
    }

    async fn history(&self, key: &Key) -> Vec<Edit> {
        let Ok(()) = self.may("get", key, "").await else { return Vec::new() };
        let Ok(mut history) = self.call.api().history(key, MAX_CHANGES).await else { return Vec::new() };
        history.changes.retain(|(_, change)| self.at.is_none_or(|at| change.revision() <= at));
        serde_json::from_value(Value::Array(super::history::items(&history))).unwrap_or_default()
    }

    async fn log(&self, log: &Log) -> String {
        let request = LogRequest {
            container: log.container.clone(),
            previous: log.previous,
            tail: Some(Log::LINES),
            limit_bytes: Some(Log::BYTES),
            ..LogRequest::default()
        };
        let mut bytes = Vec::new();
        if self.at.is_none() && self.may("get", &log.pod, "log").await.is_ok() {
            let read = async {
                let mut stream = self.call.api().logs(&log.pod, &request).await.ok()?;
                loop {
                    bytes.extend(stream.next().await.ok()??);
                }
            };
            let _ended: Result<Option<()>, _> = tokio::time::timeout(LOG_TIMEOUT, read).await;
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

impl Call<'_> {
    pub(crate) async fn diagnosis(self) -> Result<Response<Body>, Failure> {
        let namespaces: Vec<Str> = self.query.all("namespace").map(Str::from).collect();
        if namespaces.len() > MAX_NAMESPACES {
            return Err(Failure::invalid_parameter("namespace", format!("Too many: at most {MAX_NAMESPACES}")));
        }
        let subject = if namespaces.is_empty() { Subject::Cluster } else { Subject::Namespaces(namespaces) };
        let at = self.revision_param("at").await?;
        let now = match at {
            Some(at) => self.api().point(at).await?.time,
            None => self.api().now(),
        };
        let diagnosis = examine(&Permitted { call: &self, at }, &subject, now).await;
        Ok(self.json(StatusCode::OK, &json!(diagnosis)))
    }
}
