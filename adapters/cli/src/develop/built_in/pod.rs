//! Starts a builder pod, and connects to BuildKit in it.

use crate::client::{ApiClient, ApiRequest, ChannelReceiver, ChannelSender, encode};
use crate::container_streams::{RESULT, STDIN, STDOUT};
use crate::out;
use anyhow::{Context as _, anyhow, bail};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::builders::{BuilderStatus, NAMESPACE};
use steersman_buildkit::{BuildError, Client};
use steersman_domain::Node;
use steersman_domain::meta::condition;
use steersman_projects::{Error, Result, typed};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A start that takes longer than this prints what it is waiting for.
const SILENT_WAIT: Duration = Duration::from_secs(1);
/// Long enough to pull BuildKit's image over a slow line.
const START_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// How long a node may take to report why the builder has stopped.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// How BuildKit reports a step that got SIGKILL.
const KILLED: &str = "exit code: 137";
/// The size of a WebSocket message.
const CHUNK_BYTES: usize = 32 << 10;

pub(super) struct BuilderPod {
    pub(super) api: ApiClient,
    /// The namespace that it builds for.
    pub(super) namespace: String,
}

impl BuilderPod {
    /// Checks that the user may use a namespace's builder, without starting it.
    pub(super) async fn find(api: ApiClient, namespace: &str) -> Result<Self> {
        let pod = BuilderPod { api, namespace: namespace.to_owned() };
        let Err(error) = pod.api.json(ApiRequest::get(pod.path(""))).await else { return Ok(pod) };
        Err(match error.status() {
            Some(status) if status.code == 403 => Error::Unsupported(status.message.clone()),
            Some(status) if status.code == 404 => {
                Error::Unsupported("the cluster has no built-in builder: update steer on its servers".to_owned())
            }
            Some(_) | None => error,
        })
    }

    fn path(&self, step: &str) -> String {
        let mut path = "/apis/steersman.io/v1/namespaces/".to_owned();
        encode(&self.namespace, &mut path);
        format!("{path}/builder{step}")
    }

    async fn poll(&self) -> anyhow::Result<BuilderStatus> {
        let response = self.api.json(ApiRequest::post(self.path(""), &Value::Null).idempotent()).await?;
        serde_json::from_value(response).context("the server's response about the builder is not valid")
    }

    async fn start(&self) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut shown = String::new();
        // A failure in the first response dates from an earlier build.
        let mut is_first = true;
        loop {
            let is_slow = began.elapsed() > SILENT_WAIT;
            match self.poll().await.context("cannot start the built-in builder")? {
                BuilderStatus::Ready => return Ok(()),
                BuilderStatus::Failed(_) if is_first => {}
                BuilderStatus::Failed(cause) => bail!("cannot start the built-in builder: {cause}"),
                BuilderStatus::Starting(step) if began.elapsed() > START_TIMEOUT => {
                    bail!("the built-in builder is still {step}: see `steer why -n {NAMESPACE}`");
                }
                BuilderStatus::Starting(step) if is_slow && step != shown => {
                    out::eprintln(format!("the builder is {step}"));
                    shown = step;
                }
                BuilderStatus::Starting(_) => {}
            }
            is_first = false;
            sleep(if is_slow { 5 * POLL_INTERVAL } else { POLL_INTERVAL }).await;
        }
    }

    pub(super) async fn connect(&self) -> anyhow::Result<Client> {
        self.start().await?;
        let (sender, receiver) =
            self.api.channels(&ApiRequest::get(self.path("/connection")), "v5.channel.k8s.io").await?;
        let (inner, outer) = tokio::io::duplex(8 * CHUNK_BYTES);
        tokio::spawn(relay(outer, sender, receiver));
        Ok(Client::connect(inner).await?)
    }

    /// Adds a likely cause to a failed build's error, if the builder's limits suggest one.
    pub(super) async fn explain(&self, error: BuildError) -> anyhow::Error {
        let message = error.to_string();
        if message.ends_with(KILLED) {
            return anyhow!("{message}. If it ran out of memory, raise the server's --builder-memory");
        }
        if message.contains("exit code") || message.contains("invalid argument") {
            // Tenants cannot list nodes.
            let nodes = self.api.list(&ApiRequest::get("/api/v1/nodes")).await.unwrap_or_default();
            let remedies: Option<Vec<String>> = nodes.iter().map(single_user_remedy).collect();
            if let Some(remedy) = remedies.unwrap_or_default().first() {
                return anyhow!("{message}. Most builds fail on this node, because {remedy}");
            }
        }
        error.into()
    }

    /// Returns why the builder has stopped, if the cluster knows.
    pub(super) async fn failure(&self) -> Option<anyhow::Error> {
        let deadline = Instant::now() + REPORT_TIMEOUT;
        while Instant::now() < deadline {
            if let BuilderStatus::Failed(cause) = self.poll().await.ok()? {
                return Some(anyhow!("the built-in builder stopped: {cause}"));
            }
            sleep(5 * POLL_INTERVAL).await;
        }
        None
    }
}

/// Returns what a node lacks, if it can give its containers only one user.
fn single_user_remedy(node: &Value) -> Option<String> {
    let node: Arc<Node> = typed::resource(node);
    let users = condition(&node.status.conditions, "ContainerUsers").filter(|users| !users.is_true())?;
    Some(users.message.to_string())
}

/// Connects a stream to the standard input and output of a command, until either side ends.
async fn relay(stream: DuplexStream, mut sender: ChannelSender, mut receiver: ChannelReceiver) {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let outgoing = async {
        let mut chunk = vec![0; CHUNK_BYTES];
        while let Ok(length @ 1..) = reader.read(&mut chunk).await {
            sender.send(STDIN, &chunk[..length]).await;
        }
    };
    let incoming = async {
        while let Ok(Some((channel, data))) = receiver.next().await {
            if channel == RESULT || channel == STDOUT && writer.write_all(&data).await.is_err() {
                break;
            }
        }
    };
    tokio::select! {
        () = outgoing => {}
        () = incoming => {}
    }
}
