//! The network of this host as its server or agent uses it, whichever process runs the data path.

use super::handover::stop_processes;
use super::path::{DataPath, PathError};
use super::process::NetworkProcess;
use super::{PathConfig, PathPorts};
use crate::live::spawn;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use steersman_domain::Str;
use steersman_domain::ports::Meter;
use steersman_driver::api::logs::LogRegistry;
use steersman_driver::node_agent::TrafficDrain;
use steersman_http::tunnel::{Monitoring, Pages, Reviewer};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The running network. Dropping it leaves a network process to its pods, and ends anything else.
pub(crate) struct HostNetwork {
    pub(crate) traffic: Arc<dyn TrafficDrain>,
    pub(crate) meter: Arc<dyn Meter>,
    /// The port of each node.
    pub(crate) ports: BTreeMap<Str, u16>,
    /// The data path, if it is in this process.
    path: Option<DataPath>,
    data_dir: PathBuf,
    tasks: Vec<JoinHandle<()>>,
    refusal: watch::Receiver<Option<String>>,
}

/// Returns the pages of nodes whose agents register in `agents`.
pub(crate) fn pages(nodes: &[Str], agents: &Arc<LogRegistry>, reviewer: &Reviewer) -> BTreeMap<Str, Pages> {
    let of = |node: &Str| -> Pages {
        let monitoring = Arc::new(Monitoring::new(node, agents.clone(), reviewer.clone()));
        Arc::new(move |stream, peer| Box::pin(monitoring.clone().serve(stream, peer)))
    };
    nodes.iter().map(|node| (node.clone(), of(node))).collect()
}

impl HostNetwork {
    /// Starts the network.
    ///
    /// # Errors
    /// When the address is unavailable.
    pub(crate) async fn start(config: PathConfig, ports: PathPorts) -> Result<Self, PathError> {
        let data_dir = config.data_dir().to_owned();
        let (refused, refusal) = watch::channel(None);
        let PathPorts { keys, client, clock, .. } = ports.clone();
        let mut network = if config.settings.has_process {
            let (process, nodes, task) = NetworkProcess::start(config, ports).await?;
            let ports = nodes.into_iter().collect();
            let tasks = vec![task];
            HostNetwork { traffic: process.clone(), meter: process, ports, path: None, data_dir, tasks, refusal }
        } else {
            let path = DataPath::start(config, ports, String::new()).await?;
            let ports = path.nodes.iter().cloned().collect();
            let traffic = path.pods.clone();
            let meter = path.meter();
            HostNetwork { traffic, meter, ports, path: Some(path), data_dir, tasks: Vec::new(), refusal }
        };
        network.tasks.push(spawn(async move {
            refused.send_replace(Some(keys.follow_revocations(&*client, &*clock).await));
        }));
        Ok(network)
    }

    /// Resolves with the reason once the API refuses the certificate of this process.
    pub(crate) fn revoked(&self) -> impl Future<Output = String> + Send + use<> {
        let mut refusal = self.refusal.clone();
        async move {
            let reason = refusal.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
            match reason {
                Some(reason) => reason,
                None => std::future::pending().await,
            }
        }
    }

    /// Ends the part of the network that is in this process.
    pub(crate) async fn leave(&self) {
        self.tasks.iter().for_each(JoinHandle::abort);
        if let Some(path) = &self.path {
            path.shutdown().await;
        }
    }

    /// Closes all listeners and connections. Returns when they are closed.
    pub(crate) async fn shutdown(&self) {
        self.leave().await;
        stop_processes(&self.data_dir).await;
    }
}

impl Drop for HostNetwork {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}
