//! The network of this host as its server or agent uses it, whichever process runs the data path.

use super::handover::{stop_others, stop_processes};
use super::path::{DataPath, PathError};
use super::process::NetworkProcess;
use super::{PathConfig, PathPorts};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use steersman_domain::Str;
use steersman_domain::ports::Meter;
use steersman_driver::api::logs::LogRegistry;
use steersman_driver::host_network::HostNetwork;
use steersman_driver::node_agent::TrafficDrain;
use steersman_http::tunnel::{Monitoring, Pages, Reviewer};
use steersman_system::spawn;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The running network. Dropping it leaves a network process to its pods, and ends anything else.
struct Running {
    traffic: Arc<dyn TrafficDrain>,
    meter: Arc<dyn Meter>,
    /// The port of each node.
    ports: BTreeMap<Str, u16>,
    /// The data path, if it is in this process.
    path: Option<DataPath>,
    data_dir: PathBuf,
    tasks: Vec<JoinHandle<()>>,
    refusal: watch::Receiver<Option<String>>,
}

/// Returns the pages of nodes whose agents register in `agents`.
pub fn pages(nodes: &[Str], agents: &Arc<LogRegistry>, reviewer: &Reviewer) -> BTreeMap<Str, Pages> {
    nodes.iter().map(|node| (node.clone(), pages_of(node, agents, reviewer))).collect()
}

/// Returns the handler for one node's monitoring pages.
fn pages_of(node: &Str, agents: &Arc<LogRegistry>, reviewer: &Reviewer) -> Pages {
    let monitoring = Arc::new(Monitoring::new(node, agents.clone(), reviewer.clone()));
    Arc::new(move |stream, peer| Box::pin(monitoring.clone().serve(stream, peer)))
}

/// Starts the network.
///
/// # Errors
/// When the address is unavailable.
pub async fn start(config: PathConfig, ports: PathPorts) -> Result<Box<dyn HostNetwork>, PathError> {
    let data_dir = config.data_dir().to_owned();
    let (refused, refusal) = watch::channel(None);
    let PathPorts { keys, client, clock, .. } = ports.clone();
    let mut network = if config.settings.has_process {
        let (process, nodes, task) = NetworkProcess::start(config, ports).await?;
        let ports = nodes.into_iter().collect();
        let tasks = vec![task];
        Running { traffic: process.clone(), meter: process, ports, path: None, data_dir, tasks, refusal }
    } else {
        let path = DataPath::start(config, ports, String::new()).await?;
        let ports = path.nodes.iter().cloned().collect();
        let traffic = path.pods.clone();
        let meter = path.meter();
        Running { traffic, meter, ports, path: Some(path), data_dir, tasks: Vec::new(), refusal }
    };
    network.tasks.push(spawn(async move {
        refused.send_replace(Some(keys.follow_revocations(&*client, &*clock).await));
    }));
    Ok(Box::new(network))
}

#[async_trait::async_trait]
impl HostNetwork for Running {
    fn traffic(&self) -> Arc<dyn TrafficDrain> {
        self.traffic.clone()
    }

    fn meter(&self) -> Arc<dyn Meter> {
        self.meter.clone()
    }

    fn ports(&self) -> BTreeMap<Str, u16> {
        self.ports.clone()
    }

    fn revoked(&self) -> Pin<Box<dyn Future<Output = String> + Send>> {
        let mut refusal = self.refusal.clone();
        Box::pin(async move {
            let reason = refusal.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
            match reason {
                Some(reason) => reason,
                None => std::future::pending().await,
            }
        })
    }

    async fn leave(&self) {
        self.tasks.iter().for_each(JoinHandle::abort);
        if let Some(path) = &self.path {
            path.shutdown().await;
        }
    }

    async fn shutdown(&self) {
        self.leave().await;
        match self.path {
            // A data path in this process keeps the router until it is dropped.
            Some(_) => stop_others(&self.data_dir).await,
            None => stop_processes(&self.data_dir).await,
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}
