//! A cluster whose workers' output is printed live.

use anyhow::{Context as _, bail};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_cli::out;
use steersman_core::application::api::Api;
use steersman_core::domain::{Key, Kind, Pod, Resource};
use steersman_core::functions::{Registry, workers};
use steersman_core::{Cluster, Query, Watch};
use steersman_driver::api::logs::LogRequest;
use steersman_kubernetes::k4s::{Document, ORIGINAL};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// Timeout for each step, far above its usual duration.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Lines printed by workers.
type Lines = Arc<watch::Sender<Vec<String>>>;

/// A cluster of functions.
pub(super) struct DemoCluster {
    pub(super) cluster: Cluster,
    lines: Lines,
    log_task: JoinHandle<()>,
}

impl DemoCluster {
    pub(super) async fn start() -> anyhow::Result<Self> {
        let functions = Registry::new();
        workers::register(&functions)?;
        let cluster = Cluster::builder().functions(functions).start().await?;
        out::println("Cluster started")?;
        let lines = Lines::default();
        let pods = cluster.watch::<Pod>(&Query::namespace("default"))?;
        let log_task = tokio::spawn(follow_logs(pods, cluster.api().clone(), lines.clone()));
        Ok(DemoCluster { cluster, lines, log_task })
    }

    pub(super) async fn stop(self) -> anyhow::Result<()> {
        self.cluster.stop().await;
        self.log_task.abort();
        out::println("Cluster stopped")
    }

    /// Applies documents and prints each.
    pub(super) async fn apply(&self, manifest: &str) -> anyhow::Result<()> {
        for stored in self.cluster.apply(manifest).await? {
            let object: Value = serde_json::from_slice(&stored.json())?;
            let document = Document::of_object(&object).context("the object was not created from a document")?;
            out::println(format!("Applied {}: {}", document.kind, document.name))?;
        }
        Ok(())
    }

    /// Sends a request once the worker has started, and returns the response.
    pub(super) async fn ask(&self, to: &str, value: Value) -> anyhow::Result<Value> {
        let to = self.cluster.reach(to, "default")?;
        to.ready(TIMEOUT).await?;
        Ok(to.ask(value).await?)
    }

    /// Sends a message once the worker has started.
    pub(super) async fn send(&self, to: &str, value: &str) -> anyhow::Result<()> {
        let to = self.cluster.reach(to, "default")?;
        to.ready(TIMEOUT).await?;
        Ok(to.send(value.to_owned()).await?)
    }

    /// Waits until workers have printed `count` lines that contain `words`.
    pub(super) async fn wait_for_output(&self, words: &str, count: usize) -> anyhow::Result<()> {
        let mut lines = self.lines.subscribe();
        let printed = lines.wait_for(|lines| lines.iter().filter(|line| line.contains(words)).count() >= count);
        match tokio::time::timeout(TIMEOUT, printed).await {
            Ok(_) => Ok(()),
            Err(_) => bail!("the workers did not print {words:?} {count} times within {} s", TIMEOUT.as_secs()),
        }
    }

    /// Waits until a replica set has exactly `count` containers, all ready. Returns their names.
    pub(super) async fn wait_for_replicas(&self, set: &str, count: usize) -> anyhow::Result<Vec<String>> {
        let is_owned = |pod: &Pod| pod.metadata.owner_references.iter().any(|owner| owner.name == set);
        let description = format!("{set} has {count} replicas");
        let snapshot = self.cluster.until(&description, TIMEOUT, |snapshot| {
            let pods: Vec<_> = snapshot.all::<Pod>().filter(|pod| is_owned(pod)).collect();
            pods.len() == count && pods.iter().all(|pod| pod.is_ready())
        });
        let snapshot = snapshot.await?;
        Ok(snapshot.all::<Pod>().filter(|pod| is_owned(pod)).map(|pod| pod.metadata.name.to_string()).collect())
    }

    /// Returns the names of all objects of a kind that come from documents.
    pub(super) async fn names<T: Resource>(&self) -> anyhow::Result<Vec<String>> {
        let all = self.cluster.list::<T>(&Query::namespace("default")).await?;
        let from_documents =
            all.iter().map(|object| object.meta()).filter(|meta| meta.annotations.get(ORIGINAL).is_some());
        Ok(from_documents.map(|meta| meta.name.to_string()).collect())
    }

    /// Deletes a container and waits until it is gone.
    pub(super) async fn delete(&self, name: &str) -> anyhow::Result<()> {
        self.cluster.delete::<Pod>("default", name).await?;
        self.cluster.wait_for::<Pod>(("default", name), TIMEOUT, |pod| pod.is_none()).await?;
        Ok(())
    }

    /// Returns the stored parameters of a container.
    pub(super) async fn parameters(&self, name: &str) -> anyhow::Result<Value> {
        let stored = self.cluster.client().get(&Key::new(Kind::Pod, "default", name)).await?;
        let object: Value = serde_json::from_slice(&stored.json())?;
        let document = Document::of_object(&object).context("the object was not created from a document")?;
        Ok(document.original()["spec"]["parameters"].clone())
    }
}

/// Prints the output of every start of every worker.
async fn follow_logs(mut pods: Watch<Pod>, api: Arc<Api>, lines: Lines) {
    let mut seen = BTreeSet::new();
    let mut readers = JoinSet::new();
    while let Ok(event) = pods.next().await {
        let pod = event.object();
        for container in &pod.status.container_statuses {
            let has_started = container.state.running.is_some() || container.state.terminated.is_some();
            let start = (pod.metadata.uid.clone(), container.restart_count.0);
            if has_started && seen.insert(start) {
                readers.spawn(follow_log(api.clone(), pod.key(), lines.clone()));
            }
        }
    }
}

async fn follow_log(api: Arc<Api>, pod: Key, lines: Lines) {
    let request = LogRequest { follow: true, ..LogRequest::default() };
    let Ok(mut log) = api.logs(&pod, &request).await else { return };
    while let Ok(Some(chunk)) = log.next().await {
        for line in String::from_utf8_lossy(&chunk).lines() {
            // A closed standard output needs no handling; the demonstration ends by itself.
            let _printed = out::println(format!("  [{}] {}", pod.name, out::escaped(line)));
            lines.send_modify(|lines| lines.push(line.to_owned()));
        }
    }
}
