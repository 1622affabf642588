//! The containers of a service, and commands in them.

use super::changes::Changes;
use crate::client::{ApiClient, ApiRequest};
use crate::container_streams::{Tail, run_captured};
use anyhow::{Context as _, ensure};
use std::time::Duration;
use steersman_compose::model::Project;
use steersman_compose::{object_name, pod_selector};
use steersman_domain::Pod;

/// Paths for one `rm`. They are part of a URL, whose length servers limit.
const MAX_REMOVED_PATHS: usize = 20;
/// Time limit of a copy, so that a node that is gone does not stop the watch.
const COPY_TIMEOUT: Duration = Duration::from_secs(60);

/// The container of a pod that has not ended and is not being deleted.
#[derive(Debug)]
pub(super) struct Container {
    /// The path of the pod in the API.
    path: String,
    pod: Pod,
    /// The ID of the current run, which a restart changes. It is `None` while the container does not run.
    pub(super) id: Option<String>,
}

impl Container {
    /// Returns the containers of a service.
    pub(super) async fn of(
        api: &ApiClient,
        namespace: &str,
        project: &Project,
        service: &str,
    ) -> anyhow::Result<Vec<Self>> {
        let path = format!("/api/v1/namespaces/{namespace}/pods");
        let name = object_name(service);
        let mut containers = Vec::new();
        for pod in api.list(&ApiRequest::get(&path).query("labelSelector", pod_selector(project, service))).await? {
            let pod: Pod = serde_json::from_value(pod).context("cannot read a pod")?;
            if pod.is_active() {
                let mut statuses = pod.status.container_statuses.iter();
                let running = statuses.find(|status| status.name.as_str() == name && status.state.running.is_some());
                let id = running.map(|status| status.container_id.to_string());
                containers.push(Container { path: format!("{path}/{}", pod.metadata.name), pod, id });
            }
        }
        Ok(containers)
    }

    /// Changes the files of the container with its own `rm` and `tar`, as `kubectl cp` does.
    pub(super) async fn copy(&self, api: &ApiClient, changes: &Changes) -> anyhow::Result<()> {
        let copying = async {
            for paths in changes.removals().chunks(MAX_REMOVED_PATHS) {
                let mut command = vec!["rm".to_owned(), "-rf".to_owned()];
                for path in paths {
                    let name =
                        path.to_str().with_context(|| format!("cannot remove {path:?}: its name is not UTF-8"))?;
                    command.push(name.to_owned());
                }
                self.run(api, command, &[]).await?;
            }
            if changes.has_files() {
                let command = ["tar", "-x", "-f", "-", "-C", "/"].map(str::to_owned).to_vec();
                self.run(api, command, &changes.archive()?).await?;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(COPY_TIMEOUT, Box::pin(copying)).await.context("the container is not responding")?
    }

    /// Runs a command, and returns the end of its output. The error of a failed command has that output too.
    pub(super) async fn run(&self, api: &ApiClient, command: Vec<String>, input: &[u8]) -> anyhow::Result<String> {
        let mut output = Tail::default();
        let ended = run_captured(api, &self.path, &self.pod, command, input, &mut output).await?;
        let text = format!("{}\n{}", output.text(), ended.errors).trim().to_owned();
        ensure!(ended.code == 0, "the command failed: {text}");
        Ok(text)
    }
}
