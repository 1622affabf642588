//! The containers of a service, and commands in them.

use super::changes::Changes;
use crate::client::{Api, ApiRequest, ChannelReceiver};
use crate::commands::exec::{RESULT, STDERR, STDIN, STDOUT, exit_code};
use anyhow::{Context as _, ensure};
use std::process::ExitCode;
use std::time::Duration;
use steersman_compose::model::Project;
use steersman_compose::{object_name, pod_selector};
use steersman_domain::Pod;

/// Size of a message with input, as in `steer exec`.
const CHUNK_BYTES: usize = 32 * 1024;
/// The end of a command's output that is kept.
const MAX_OUTPUT_BYTES: usize = 16 * 1024;
/// Paths for one `rm`. They are part of a URL, whose length servers limit.
const MAX_REMOVED_PATHS: usize = 20;
/// Time limit of a copy, so that a node that is gone does not stop the watch.
const COPY_TIMEOUT: Duration = Duration::from_secs(60);

/// The container of a pod that has not ended and is not being deleted.
#[derive(Debug)]
pub(super) struct Container {
    /// The path of the pod in the API.
    pod: String,
    name: String,
    /// The ID of the current run, which a restart changes. It is `None` while the container does not run.
    pub(super) id: Option<String>,
}

impl Container {
    /// Returns the containers of a service.
    pub(super) async fn of(api: &Api, namespace: &str, project: &Project, service: &str) -> anyhow::Result<Vec<Self>> {
        let path = format!("/api/v1/namespaces/{namespace}/pods");
        let name = object_name(service);
        let mut containers = Vec::new();
        for pod in api.list(&ApiRequest::get(&path).query("labelSelector", pod_selector(project, service))).await? {
            let pod: Pod = serde_json::from_value(pod).context("cannot read a pod")?;
            if pod.is_active() {
                let mut statuses = pod.status.container_statuses.iter();
                let running = statuses.find(|status| status.name.as_str() == name && status.state.running.is_some());
                let id = running.map(|status| status.container_id.to_string());
                containers.push(Container { pod: format!("{path}/{}", pod.metadata.name), name: name.clone(), id });
            }
        }
        Ok(containers)
    }

    /// Changes the files of the container with its own `rm` and `tar`, as `kubectl cp` does.
    pub(super) async fn copy(&self, api: &Api, changes: &Changes) -> anyhow::Result<()> {
        let copying = async {
            for paths in changes.removals().chunks(MAX_REMOVED_PATHS) {
                let mut command = vec!["rm".to_owned(), "-rf".to_owned()];
                command.extend(paths.iter().map(|path| path.to_string_lossy().into_owned()));
                self.run(api, command, &[]).await?;
            }
            if changes.has_files() {
                let command = ["tar", "-x", "-f", "-", "-C", "/"].map(str::to_owned).to_vec();
                self.run(api, command, &changes.archive()?).await?;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(COPY_TIMEOUT, Box::pin(copying)).await.context("the container does not respond")?
    }

    /// Runs a command, and returns the end of its output. The error of a failed command has that output too.
    pub(super) async fn run(&self, api: &Api, command: Vec<String>, input: &[u8]) -> anyhow::Result<String> {
        let call = ApiRequest::get(format!("{}/exec", self.pod))
            .query("container", self.name.as_str())
            .query("stdin", "true")
            .query("stdout", "true")
            .query("stderr", "true")
            .queries("command", command);
        let (mut sender, receiver) = api.channels(&call, "v5.channel.k8s.io").await?;
        let sending = async {
            for chunk in input.chunks(CHUNK_BYTES) {
                sender.send(STDIN, chunk).await;
            }
            sender.end(STDIN).await;
            // The result decides, also that of a command which has ended before it has read its input.
            std::future::pending::<anyhow::Result<String>>().await
        };
        tokio::select! {
            biased;
            output = read_output(receiver) => output,
            never = sending => never,
        }
    }
}

async fn read_output(mut receiver: ChannelReceiver) -> anyhow::Result<String> {
    let mut output = Vec::new();
    loop {
        match receiver.next().await?.context("the server closed the connection before the command ended")? {
            (STDOUT | STDERR, data) => {
                output.extend_from_slice(&data);
                output.drain(..output.len().saturating_sub(MAX_OUTPUT_BYTES));
            }
            (RESULT, data) => {
                let text = String::from_utf8_lossy(&output).trim_end().to_owned();
                let code = exit_code(&serde_json::from_slice(&data)?)?;
                ensure!(code == ExitCode::SUCCESS, "the command has failed: {text}");
                return Ok(text);
            }
            _ => {}
        }
    }
}
