//! The nodes of a cluster in this process.

use super::{Cluster, ClusterBuilder};
use crate::core::Core;
use crate::nodes::declared::simulated_size;
use crate::nodes::host_address::HostAddress;
use crate::nodes::local::{NodePorts, NodeShare};
use crate::nodes::machine;
use crate::nodes::names::StoredNodes;
use crate::nodes::provisioner::Provisioner;
use std::path::Path;
use std::sync::Arc;
use steersman_domain::Str;
use steersman_system::TokioSpawner;
use tokio::sync::Semaphore;

/// The simulated nodes that start their pods at the same time after a restart.
const START_TURNS: usize = 4;

/// Returns the names of the nodes of this process, and of the provisioned ones.
pub(super) fn node_names(options: &ClusterBuilder, data_dir: Option<&Path>) -> (Vec<Str>, Vec<Str>) {
    let provisioned = options.provisioned.as_ref().map_or(0, |(nodes, _)| *nodes);
    let local = if options.declared.is_empty() { options.nodes } else { 0 };
    let stored = data_dir.map(StoredNodes::read).unwrap_or_default();
    let mut names = stored.choose(local + provisioned, options.node_name.as_deref(), &machine::node_name());
    let provisioned = names.split_off(local.into());
    names.extend(options.declared.iter().map(|node| node.name().into()));
    (names, provisioned)
}

/// Returns the number of nodes that share this machine.
pub(super) fn machine_parts(options: &ClusterBuilder) -> u16 {
    match &options.provisioned {
        Some((nodes, Provisioner::Processes(_))) => options.nodes + nodes,
        Some((_, Provisioner::Own(_))) | None => options.nodes,
    }
}

/// Returns the ports of nodes that have no network and no API listener.
pub(super) fn node_ports(cluster: &Cluster, core: &Core, options: &ClusterBuilder) -> NodePorts {
    let spawner = TokioSpawner::new(tokio::runtime::Handle::current());
    NodePorts {
        start_turns: options.start_turns.clone(),
        client: core.client(),
        clock: core.clock.clone(),
        entropy: core.entropy.clone(),
        function_spawner: options.functions_on.clone().map_or_else(|| spawner.clone(), TokioSpawner::new),
        spawner,
        supervisor: core.supervisor.clone(),
        logs: core.logs.clone(),
        functions: Some(cluster.functions.clone()),
        meters: core.meters.clone(),
        proxy: None,
        default_runtime: core.config.default_runtime.clone(),
        usage_window: options.autoscaling.window,
        metrics: options.metrics.clone(),
        runtimes: options.runtimes.clone(),
        adapters: options.adapters.clone(),
        eviction: options.eviction.clone(),
        max_pods: options.max_pods,
        allowed_unsafe_sysctls: options.allowed_unsafe_sysctls.clone(),
        keys: None,
        process_metrics: None,
        api_server: None,
    }
}

/// Returns the share of the machine for each node that is not simulated.
pub(super) fn shares(cluster: &Cluster, options: &ClusterBuilder, address: HostAddress) -> Vec<NodeShare> {
    (0_u16..)
        .zip(&cluster.names)
        .map(|(index, name)| NodeShare {
            name: name.clone(),
            index,
            parts: machine_parts(options),
            address,
            declared: options.declared.get(usize::from(index)).cloned(),
        })
        .collect()
}

pub(super) fn start_simulated(cluster: &mut Cluster, ports: NodePorts, options: &ClusterBuilder, host: HostAddress) {
    // If servers are distinguished by the names of their nodes, simulated nodes need the same
    // prefix.
    let prefix = options.node_name.as_ref().map(|name| format!("{name}-")).unwrap_or_default();
    let ports = NodePorts { start_turns: Some(Arc::new(Semaphore::new(START_TURNS))), ..ports };
    for index in 0..options.simulated_nodes {
        let name = format!("{prefix}simulated-{:04}", index + 1);
        let address = host.published.to_string().into();
        let stop = cluster.stop_nodes.subscribe();
        // The nodes divide 10.0.0.0/10 for their pods.
        let offset = (1 << 22) / u32::from(options.simulated_nodes) * u32::from(index);
        let first_address = std::net::Ipv4Addr::from(0x0a00_0001 + offset);
        let handlers = &options.api_server.simulated_handlers;
        cluster.nodes.push(ports.simulated_node(&name, simulated_size(), address, first_address, handlers, stop));
    }
}
