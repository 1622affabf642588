//! Stands in for `server` without that feature: the start of a cluster that only its own process uses.

use super::node_holders::hold_nodes;
use super::nodes::{node_ports, shares, start_simulated};
use super::registration::await_nodes;
use super::start::{clock, consensus, functions, live_ports, unserved_cidr};
use super::storage::{OpenStore, attach, check_consensus, open_elsewhere};
use super::{Cluster, ClusterBuilder, StartError};
use crate::nodes::host_address::HostAddress;
use crate::nodes::machine;
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::meter::Meters;
use steersman_domain::ports::{Consensus, Member, Meter, StoreError};
use steersman_domain::{Stored, Str};
use steersman_kubernetes::exposition::{TextFormat, encode_meters};
use steersman_store::{HeartbeatStore, LeaseObserver};

#[derive(Debug)]
pub(super) struct Server(Meters);

impl Server {
    pub(super) fn local_nodes(&self) -> &[Str] {
        &[]
    }

    pub(super) async fn stop_nodes(&mut self) {}

    pub(super) async fn leave_pods(&mut self) {}

    pub(super) async fn close(&mut self, _leaves_pods: bool) {}
}

impl Cluster {
    /// Returns all metrics in the Prometheus text format.
    ///
    /// # Errors
    /// Fails if nodes, pods or job queues cannot be listed.
    pub async fn metrics_text(&self) -> Result<String, ApiError> {
        let own: Box<dyn Meter> = Box::new(self.server.0.record());
        let meters = [own, Box::new(self.api.state_metrics(true).await?), self.api.queue_metrics().await?];
        Ok(encode_meters(TextFormat::Plain, meters))
    }
}

pub(super) async fn start(options: ClusterBuilder) -> Result<Cluster, StartError> {
    refuse_server_settings(&options)?;
    check_consensus(&options)?;
    let clock = clock(&options);
    let name = options.member.clone().unwrap_or_else(|| machine::hostname().into());
    let member = Member { name: name.clone(), address: Str::default() };
    let objects = attach(open_elsewhere(&options, None).await?, &options, member, clock.clone()).await?;
    let OpenStore { store, lease, group, repositories, jobs, .. } = objects;
    let store = Arc::new(match group.clone() {
        Some(group) => HeartbeatStore::with_observer(store, Arc::new(OnlyLeader(group))),
        None => HeartbeatStore::new(store),
    });
    let consensus = consensus(group, &options, &*store, &clock).await?;
    let ports = live_ports(store, &jobs, repositories, consensus, clock);
    let core = Arc::new(options.core(ports, options.pod_runtime(), unserved_cidr(&options)?));
    core.api.bootstrap().await?;
    let mut cluster =
        Cluster::new(&core, &options, &name, functions(&options, &core), lease, Server(core.meters.clone()));
    Box::pin(hold_nodes(&mut cluster, &core, &options, &name)).await?;
    Box::pin(cluster.start_jobs(&core, &options)).await?;

    let host = HostAddress::direct(Ipv4Addr::LOCALHOST.into());
    let ports = node_ports(&cluster, &core, &options);
    for share in shares(&cluster, &options, host) {
        cluster.nodes.push(ports.function_node(share, cluster.stop_nodes.subscribe()));
    }
    start_simulated(&mut cluster, ports, &options, host);
    await_nodes(&cluster).await;
    Ok(cluster)
}

fn refuse_server_settings(options: &ClusterBuilder) -> Result<(), ApiError> {
    let runtime = options.pod_runtime();
    let lacks_runtime = ["container", "process"].contains(&runtime.as_str())
        && options.adapters.runtimes.is_empty()
        && !options.api_server.simulated_handlers.contains(&runtime.as_str());
    let settings = [
        ("data-dir", options.data_dir.is_some()),
        ("listen", options.listen.is_some()),
        ("advertise-address", options.address.is_some()),
        ("cluster-cidr", options.cluster_cidr.is_some()),
        ("default-runtime", lacks_runtime),
        ("provisioned_nodes", options.provisioned.is_some()),
    ];
    match settings.iter().find(|(_, is_set)| *is_set) {
        Some((name, _)) => {
            Err(ApiError::BadRequest(format!("`{name}` needs the `steersman` crate instead of `steersman-core`")))
        }
        None => Ok(()),
    }
}

/// Keeps heartbeats in memory only on the leader. Other servers cannot reach it, so they write theirs to the store.
struct OnlyLeader(Arc<dyn Consensus>);

#[async_trait::async_trait]
impl LeaseObserver for OnlyLeader {
    async fn on_renewal(&self, _: &Arc<Stored>) -> Result<(), StoreError> {
        Ok(())
    }

    fn accepts_renewals(&self) -> bool {
        self.0.leadership().is_self
    }
}
