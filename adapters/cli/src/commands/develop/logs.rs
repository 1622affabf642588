//! The logs of a project's containers, also of those that start later.

use crate::client::{Api, ApiRequest, has_status};
use crate::{errors, lists, out};
use anyhow::Context as _;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::{Pod, Str, Uid};
use tokio::task::JoinSet;

/// Prints the lines that the containers of some pods write from a time on, each after the name of its container.
/// Returns only with an error.
///
/// # Errors
/// When the pods cannot be watched.
pub(crate) async fn print(api: Arc<Api>, namespace: &str, selector: &str, since: &str) -> anyhow::Result<()> {
    let path = format!("/api/v1/namespaces/{namespace}/pods");
    let call = ApiRequest::get(&path).query("labelSelector", selector);
    let mut logs = Logs { api: Arc::clone(&api), path, since, runs: BTreeMap::new(), streams: JoinSet::new() };
    loop {
        let chunks = api.chunks(&call).await?;
        for pod in chunks.iter().flat_map(lists::items) {
            logs.observe("ADDED", pod)?;
        }
        let mut watch = api.watch(call.clone(), chunks[0]["metadata"]["resourceVersion"].as_str().unwrap_or_default());
        loop {
            match watch.next().await {
                Ok((event, pod)) => logs.observe(&event, pod)?,
                Err(error) if has_status(&error, 410) => break,
                Err(error) => return Err(error),
            }
        }
    }
}

struct Logs<'a> {
    api: Arc<Api>,
    /// The path of the pods in the API.
    path: String,
    since: &'a str,
    /// The ID of the last run whose log was opened, by pod and container.
    runs: BTreeMap<Uid, BTreeMap<Str, Str>>,
    streams: JoinSet<()>,
}

impl Logs<'_> {
    /// Opens the logs of the runs that are new in a pod.
    fn observe(&mut self, event: &str, pod: Value) -> anyhow::Result<()> {
        while self.streams.try_join_next().is_some() {}
        let pod: Pod = serde_json::from_value(pod).context("cannot read a pod")?;
        if event == "DELETED" {
            self.runs.remove(&pod.metadata.uid);
            return Ok(());
        }
        let runs = self.runs.entry(pod.metadata.uid.clone()).or_default();
        for status in &pod.status.container_statuses {
            if status.container_id.is_empty() || runs.get(&status.name) == Some(&status.container_id) {
                continue;
            }
            runs.insert(status.name.clone(), status.container_id.clone());
            let call = ApiRequest::get(format!("{}/{}/log", self.path, pod.metadata.name))
                .query("container", status.name.as_str())
                .query("follow", "true")
                .query("sinceTime", self.since)
                .accept("*/*");
            self.streams.spawn(copy(Arc::clone(&self.api), call, status.name.clone()));
        }
        Ok(())
    }
}

async fn copy(api: Arc<Api>, call: ApiRequest, name: Str) {
    let copying = async {
        let mut lines = api.lines(call).await?;
        while let Some(line) = lines.next().await? {
            out::println(format!("{name} | {}", String::from_utf8_lossy(&line).trim_end()))?;
        }
        anyhow::Ok(())
    };
    // A pod that a rollout has removed meanwhile is no news.
    if let Err(error) = copying.await
        && !has_status(&error, 404)
        && !errors::is_broken_pipe(&error)
    {
        out::eprintln(format!("cannot show the log of {name}: {error:#}"));
    }
}
