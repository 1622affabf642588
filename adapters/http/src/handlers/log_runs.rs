//! `/apis/steersman.io/v1/namespaces/NAMESPACE/logs`: the runs of containers whose logs the nodes have, also of deleted
//! pods. `…/logs/POD` has their text. Both need the right to get `pods/log`.
//!
//! No server knows where a deleted pod ran, so the list asks every node.

use crate::call::Call;
use crate::wire::body::Body;
use futures_util::{StreamExt as _, stream};
use http::{Response, StatusCode};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_domain::pod_logs::{InvalidPosition, PageQuery, RunFilter, RunId, RunList};
use steersman_domain::ports::Scope;
use steersman_domain::{Key, Kind, MicroTime, Str, Time, Uid};
use tokio::time::{Instant, timeout_at};

/// The wait for all nodes. It leaves time to pass over one server that does not respond.
const LIST_TIMEOUT: Duration = Duration::from_secs(8);
/// The nodes that one request asks at a time, each by a stream of its own.
const PARALLEL_NODES: usize = 64;
/// The runs of one list, which then has a few megabytes.
const MAX_RUNS: usize = 10_000;

impl Call<'_> {
    pub(crate) async fn kept_logs(self, namespace: &str, pod: Option<&str>) -> Result<Response<Body>, Failure> {
        match pod {
            Some(pod) => self.log_page(namespace, pod).await,
            None => self.log_runs(namespace).await,
        }
    }

    /// Lists the runs of a `pod` or an `owner`, on all nodes or on one `node`.
    async fn log_runs(self, namespace: &str) -> Result<Response<Body>, Failure> {
        let pod = self.query.get("pod");
        self.authorize_logs(namespace, pod).await?;
        let filter = RunFilter {
            pod: pod.into(),
            owner: self.query.get("owner").into(),
            since: self.log_since()?.map(MicroTime),
        };
        let mut list = RunList { now: MicroTime(self.api().now()), ..RunList::default() };
        if let Some(namespace) = self.api().namespace_uid(namespace).await? {
            let selection = Selection { scope: Scope::kind(Kind::Node), ..Selection::default() };
            let all = self.api().list(&selection).await?.items;
            let mut nodes: BTreeSet<Str> = all.iter().map(|stored| stored.object.meta().name.clone()).collect();
            let only = self.query.get("node");
            if !only.is_empty() {
                nodes.retain(|node| node == only);
            }
            self.ask_nodes(nodes, &namespace, &filter, &mut list).await;
        }
        Ok(self.json(StatusCode::OK, &json!(list)))
    }

    async fn ask_nodes(&self, mut silent: BTreeSet<Str>, namespace: &Uid, filter: &RunFilter, list: &mut RunList) {
        let api = self.api();
        let deadline = Instant::now() + LIST_TIMEOUT;
        let requests = stream::iter(silent.clone()).map(|node: Str| async move {
            let runs = api.log_runs(&node, namespace, filter).await;
            (node, runs)
        });
        let mut replies = requests.buffer_unordered(PARALLEL_NODES);
        while let Ok(Some((node, runs))) = timeout_at(deadline, replies.next()).await {
            match runs {
                Ok(runs) => list.runs.extend(runs),
                Err(ApiError::NotSupported(_)) => list.outdated_nodes.push(node.clone()),
                Err(error) => {
                    tracing::debug!(%node, %error, "failed to list the logs on a node");
                    continue;
                }
            }
            silent.remove(&node);
            list.runs.sort_by_key(|run| (run.first, run.id.attempt));
            let surplus = list.runs.len().saturating_sub(MAX_RUNS);
            list.runs.drain(..surplus);
            list.omitted += surplus;
        }
        list.outdated_nodes.sort();
        list.silent_nodes = silent.into_iter().collect();
    }

    /// Returns a page of a run of a pod.
    async fn log_page(self, namespace: &str, pod: &str) -> Result<Response<Body>, Failure> {
        self.authorize_logs(namespace, pod).await?;
        let query = self.page_of_run(pod)?;
        let RunId { container, attempt, .. } = &query.run;
        let missing =
            format!("node {} has no log of run {attempt} of container {container:?} in pod {pod:?}", query.node);
        let uid = query.run.uid.clone();
        let page = self.api().log_page(namespace, query).await?;
        let mut page = page.ok_or_else(|| Failure::new(StatusCode::NOT_FOUND, "NotFound", missing))?;
        let passwords = std::mem::take(&mut page.passwords);
        if let Some(mut masks) = self.masks()? {
            let key = Key::new(Kind::Pod, namespace, pod);
            let mask = masks.of_log(&key, Some(uid.0.as_str()), &passwords).await?;
            page.text = mask.apply(&page.text);
        }
        Ok(self.json(StatusCode::OK, &json!(page)))
    }

    fn page_of_run(&self, pod: &str) -> Result<PageQuery, Failure> {
        let attempt = self.run_parameter("attempt")?.parse();
        let attempt = attempt.map_err(|_| Failure::invalid_parameter("attempt", "Invalid value: must be a number"))?;
        let until = match self.query.get("untilTime") {
            "" => None,
            text => Some(Time::parse(text).map_err(|error| Failure::bad_request(error.to_string()))?),
        };
        let position = match self.query.get("continue") {
            "" => None,
            text => Some(text.parse().map_err(|error: InvalidPosition| Failure::bad_request(error.to_string()))?),
        };
        Ok(PageQuery {
            node: self.run_parameter("node")?.into(),
            pod: pod.into(),
            run: RunId {
                uid: self.run_parameter("uid")?.into(),
                container: self.run_parameter("container")?.into(),
                attempt,
            },
            since: self.log_since()?.map(MicroTime),
            until: until.map(MicroTime),
            tail: self.number_from("tailLines", 0)?,
            timestamps: self.query.flag("timestamps")?,
            position,
        })
    }

    /// Returns a query parameter that identifies a run, or an error if it is missing.
    fn run_parameter(&self, name: &str) -> Result<&str, Failure> {
        match self.query.get(name) {
            "" => Err(Failure::invalid_parameter(name, "Required value: use a value from the list of runs")),
            value => Ok(value),
        }
    }

    /// Checks the right to the logs of a pod, or without a name to those of all pods of a namespace.
    async fn authorize_logs(&self, namespace: &str, name: &str) -> Result<(), Failure> {
        // The nodes of a mirror belong to another cluster.
        if self.service.mirrored().is_some() {
            return Err(Failure::no_such_path());
        }
        let attributes =
            Attributes { verb: "get", resource: "pods", subresource: "log", namespace, name, ..Attributes::default() };
        match self.server().decide(self.user, &attributes).await? {
            Decision::Allowed(_) => Ok(()),
            Decision::Denied(reason) => Err(self.user.forbidden(&attributes, &reason)),
        }
    }
}
