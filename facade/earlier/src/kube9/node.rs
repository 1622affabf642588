//! A node process: a cluster node like that of `steer agent`, with the requested size, plus the
//! Kube-9 node service and its heartbeats.

use super::access::Access;
use super::fields::MAX_CORES;
use super::guard::Guard;
use super::http::{Endpoint, serve};
use super::manifest::MB_PER_CORE;
use super::node_routes::ROUTES;
use super::pods::Pods;
use super::record::{NodeRecord, nodes, pods};
use super::view::{ClusterSnapshot, components_of};
use anyhow::Context as _;
use clap::Args;
use hyper::StatusCode;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_core::domain::{Condition, Node, Resources};
use steersman_core::http::JoinToken;
use steersman_core::simulation::SimulatedNode;
use steersman_core::{Handle, JoinedNode, Metrics, NodeOptions, NodeSettings};
use steersman_domain::meta::condition;
use steersman_serving::stop;
use tokio::net::TcpListener;
use tokio::sync::Notify;

/// Delay before a failed heartbeat is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for the agent to register the node.
const READY_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum pods, limited by the addresses of a node.
const MAX_PODS: u16 = 254;

/// Arguments of a node process, which the service starts.
#[derive(Args)]
pub(crate) struct NodeArgs {
    /// File containing the details needed to access the service
    #[arg(long)]
    access: PathBuf,
    #[arg(long = "node-name")]
    name: String,
    #[arg(long)]
    data_dir: PathBuf,
    #[arg(long)]
    server: String,
    #[arg(long, env = "STEERSMAN_TOKEN", hide_env_values = true)]
    token: Option<String>,
}

impl std::fmt::Debug for NodeArgs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeArgs").field("name", &self.name).finish_non_exhaustive()
    }
}

/// State of a node for its route handlers.
pub(super) struct NodeService {
    pub(super) cluster: Handle,
    pub(super) pods: Pods,
    /// Name of its cluster object.
    pub(super) object_name: String,
    pub(super) id: u32,
    pub(super) access: Access,
    pub(super) components: Mutex<BTreeMap<String, String>>,
    port: u16,
    /// Signals that the node has failed permanently and must end.
    terminated: Notify,
}

impl NodeService {
    /// Returns the node and its pods.
    pub(super) async fn snapshot(&self) -> Result<ClusterSnapshot, steersman_core::ApiError> {
        let (nodes, pods) = tokio::try_join!(nodes(&self.cluster), pods(&self.cluster))?;
        Ok(ClusterSnapshot {
            nodes: nodes.into_iter().filter(|(node, _)| node.id == self.id).collect(),
            pods,
            max_attempts: 0,
        })
    }

    pub(super) fn components(&self) -> BTreeMap<String, String> {
        self.components.lock().clone()
    }

    /// Sends a heartbeat and returns the response of the service.
    pub(super) async fn send_heartbeat(&self) -> anyhow::Result<Value> {
        let snapshot = self.snapshot().await?;
        let (record, node) = snapshot.nodes.first().context("the node is not in the cluster")?;
        let heartbeat = json!({
            "pod_ids": snapshot.pods_on(node).map(|(pod, _)| pod.id).collect::<Vec<_>>(),
            "cpu_cores_avail": snapshot.free_cores(record, node),
            "health_status": "healthy",
            "components": self.components(),
            "process_id": std::process::id(),
            "ip": self.access.service.ip(),
            "port": self.port,
        });
        let (status, response) = self.access.post(&format!("/nodes/{}/heartbeat", self.id), &heartbeat).await?;
        if response["should_terminate"] == true {
            self.terminated.notify_one();
        }
        anyhow::ensure!(
            status.is_success() || status == StatusCode::NOT_FOUND,
            "the service responded with {status}: {response}"
        );
        Ok(response)
    }

    /// Sends heartbeats until the service rejects them. The first follows the registration by the
    /// agent, to avoid conflicting writes.
    async fn send_heartbeats(&self) {
        let is_ready = |node: Option<&Node>| {
            node.and_then(|node| condition(&node.status.conditions, "Ready")).is_some_and(Condition::is_true)
        };
        if let Err(error) = self.cluster.wait_for(("", &self.object_name), READY_TIMEOUT, is_ready).await {
            tracing::warn!(%error, "the agent did not register the node in time");
        }
        loop {
            let delay = match self.send_heartbeat().await {
                Ok(response) if response["should_stop_heartbeat"] == true => return,
                Ok(_) => self.access.heartbeat_interval,
                Err(error) => {
                    tracing::warn!("heartbeat failed: {error:#}");
                    RETRY_INTERVAL.min(self.access.heartbeat_interval)
                }
            };
            tokio::time::sleep(delay).await;
        }
    }

    /// Deregisters the node. Returns whether its pods move to other nodes.
    async fn deregister(&self) -> bool {
        match self.access.post(&format!("/nodes/{}/deregister", self.id), &json!({})).await {
            Ok((status, _)) => status.is_success(),
            Err(_) => false,
        }
    }
}

/// Returns the resources of a node with this number of cores.
fn size(cores: u32) -> Resources {
    let cores = i64::from(cores);
    let memory = cores * i64::try_from(MB_PER_CORE).unwrap_or(i64::MAX);
    let cpu_milli = cores * 1000;
    let memory_bytes = memory << 20;
    Resources { cpu_milli, memory_bytes, storage_bytes: 1 << 40, pods: MAX_PODS.into(), ..Resources::default() }
}

/// Binds the service port plus the ID. Uses a free port if that one is invalid or in use, or if the
/// service itself chose a free port.
async fn listen(service: SocketAddr, id: u32) -> std::io::Result<TcpListener> {
    let port = u16::try_from(u64::from(service.port()) + u64::from(id)).unwrap_or(0);
    match TcpListener::bind((service.ip(), port)).await {
        Ok(listener) => Ok(listener),
        Err(_) => TcpListener::bind((service.ip(), 0)).await,
    }
}

/// Runs a node until it is asked to stop or has failed permanently.
pub(super) fn run(args: NodeArgs) -> anyhow::Result<()> {
    let access = Access::read(&args.access)?;
    let token = args.token.as_deref().map(JoinToken::parse).transpose()?;
    let program = std::env::current_exe().context("cannot find the path of this program")?;
    stop::block_on(async move |mut stop| {
        let cluster = access.cluster()?;
        let object = cluster.get::<Node>("", &args.name).await?;
        let record = NodeRecord::of(&object).context("the node was not created by Kube-9")?;
        anyhow::ensure!(u64::from(record.cores) <= MAX_CORES, "too many cores: {}", record.cores);
        let options = NodeOptions {
            server: args.server,
            token,
            address: Some(IpAddr::V4(Ipv4Addr::LOCALHOST)),
            tunnel_port: 0,
            name: Some(args.name.clone()),
            data_dir: args.data_dir,
            shim: vec![program.into(), "__shim".into()],
            machine_parts: 1,
            usage_window: Duration::from_secs(10),
            metrics: Metrics::default(),
        };
        let mut settings = NodeSettings::default();
        settings.max_pods = Some(MAX_PODS);
        settings.program_name = Some(steersman_serving::PROGRAM.to_owned());
        settings.declared = Some(SimulatedNode::new(&args.name, size(record.cores)));
        let joined = tokio::select! {
            biased;
            () = stop.signalled() => return Ok(()),
            joined = JoinedNode::join_with(options, settings) => joined?,
        };
        let listener = listen(access.service, record.id).await.context("cannot listen for the node's own routes")?;
        let components = components_of(&record.node_type).map(|name| (name.to_owned(), "running".to_owned()));
        let guard = Guard { token: access.token.clone(), hosts: access.hosts.clone() };
        let service = Arc::new(NodeService {
            pods: Pods { cluster: cluster.clone(), data_dir: access.data_dir.clone() },
            cluster,
            object_name: args.name,
            id: record.id,
            access,
            components: Mutex::new(components.collect()),
            port: listener.local_addr()?.port(),
            terminated: Notify::new(),
        });
        let endpoint = Arc::new(Endpoint { state: service.clone(), routes: ROUTES, guard });
        let serving = tokio::spawn(serve(listener, endpoint, std::future::pending()));
        let heartbeats = tokio::spawn({
            let service = service.clone();
            async move { service.send_heartbeats().await }
        });
        tokio::select! {
            biased;
            () = stop.signalled() => {}
            () = service.terminated.notified() => {}
        }
        heartbeats.abort();
        if service.deregister().await {
            // The service ends the pods here and restarts them on other nodes.
            joined.leave().await;
        } else {
            stop::stop_with_signals(&mut stop, async |force| joined.stop_or_kill(force).await).await;
        }
        serving.abort();
        Ok(())
    })
}
