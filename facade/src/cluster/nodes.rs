//! The nodes of a cluster: those of this process, simulated ones and provisioned ones.

use super::addresses::{host_address, local_address};
use super::former_nodes::OwnNodes;
use super::{Cluster, ClusterBuilder, DataDirLease, StartError};
use crate::certificates::Certificates;
use crate::core::Core;
use crate::live::TokioSpawner;
use crate::network::{HostNetwork, PathConfig, PathPorts, pages};
use crate::nodes::declared::simulated_size;
use crate::nodes::host_address::HostAddress;
use crate::nodes::local::{Mailboxes, NodePorts, NodeShare, ProcessNode};
use crate::nodes::machine;
use crate::nodes::names::StoredNodes;
use crate::nodes::provisioned::{LocalNodeSettings, ProvisionedNodes, Provisioner, TokenIssuer};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use steersman_domain::Str;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::ports::NodeProvisioner;
use steersman_http::auth::pki::{Authority, cluster_id};
use steersman_http::tunnel::{Reviewer, TunnelKeys};
use tokio::sync::Semaphore;

/// The simulated nodes that start their pods at the same time after a restart.
const START_TURNS: usize = 4;

/// Returns the names of the nodes of this process, and of the provisioned ones.
pub(super) fn node_names(options: &ClusterBuilder, data_dir: Option<&DataDirLease>) -> (Vec<Str>, Vec<Str>) {
    let provisioned = options.provisioned.as_ref().map_or(0, |(nodes, _)| *nodes);
    let local = if options.declared.is_empty() { options.nodes } else { 0 };
    let stored = data_dir.map(|data_dir| StoredNodes::read(data_dir.dir.path())).unwrap_or_default();
    let mut names = stored.choose(local + provisioned, options.node_name.as_deref(), &machine::node_name());
    let provisioned = names.split_off(local.into());
    names.extend(options.declared.iter().map(|node| node.name().into()));
    (names, provisioned)
}

/// Returns the number of nodes that share this machine.
fn machine_parts(options: &ClusterBuilder) -> u16 {
    match &options.provisioned {
        Some((nodes, Provisioner::Processes(_))) => options.nodes + nodes,
        Some((_, Provisioner::Own(_))) | None => options.nodes,
    }
}

/// Returns the address of the nodes of this machine. Without a data directory they listen nowhere.
fn node_address(cluster: &Cluster, options: &ClusterBuilder) -> HostAddress {
    let default = match cluster.endpoint.as_ref().map(|endpoint| &endpoint.listener) {
        Some(listener) => host_address(listener.for_pods.unwrap_or(listener.address)),
        None => IpAddr::V4(Ipv4Addr::LOCALHOST),
    };
    match &cluster.data_dir {
        Some(data_dir) => HostAddress::choose(options.address, default, data_dir.dir.path()),
        None => HostAddress::direct(options.address.unwrap_or(default)),
    }
}

async fn start_provisioned(
    cluster: &Cluster,
    core: &Core,
    options: &ClusterBuilder,
    provisioner: &Provisioner,
    host: HostAddress,
) -> Result<ProvisionedNodes, StartError> {
    let (Some(mut server), Some(authority)) = (cluster.url(), cluster.authority.clone()) else {
        return Err(StartError::Provisioning("provisioned nodes join through the API: set a listen address".into()));
    };
    let (backend, local): (Arc<dyn NodeProvisioner>, _) = match provisioner {
        Provisioner::Own(custom) => (custom.clone(), None),
        Provisioner::Processes(agent) => {
            let data_dir = cluster.data_dir.as_ref().ok_or_else(|| {
                StartError::Provisioning(
                    "provisioned nodes that run as processes need a data directory: set one".into(),
                )
            })?;
            // NAT may not lead a host to its own public address.
            if host.translated().is_some()
                && let Some(listen) = cluster.address()
            {
                server = format!("https://{}", local_address(listen));
            }
            let settings = LocalNodeSettings {
                data_dir: data_dir.dir.path(),
                shim: options.shim.clone(),
                address: host.published.to_string().into(),
                parts: machine_parts(options),
                usage_window: options.autoscaling.window,
            };
            let local = settings.open(agent.clone())?;
            (Arc::new(local.clone()), Some(local))
        }
    };
    let api = core.api.clone();
    let consensus = core.consensus.clone();
    let issuer = TokenIssuer { api, authority, server: server.into(), consensus };
    ProvisionedNodes::start(core, backend, local, issuer, &node_names(options, cluster.data_dir.as_ref()).1)
        .await
        .map_err(StartError::Provisioning)
}

/// The addresses that a data path serves.
struct PathAddresses {
    host: IpAddr,
    containers: ClusterCidr,
}

async fn start_data_path(
    authority: &Arc<Authority>,
    core: &Core,
    cluster: &Cluster,
    options: &ClusterBuilder,
    data_dir: &DataDirLease,
    addresses: PathAddresses,
    certificates: &mut Certificates,
) -> Result<HostNetwork, StartError> {
    let names = &cluster.names;
    let nodes: Vec<&str> = names.iter().map(Str::as_str).collect();
    let identity = authority.node(&nodes)?;
    let keys = Arc::new(TunnelKeys::new(authority.certificate(), &identity)?);
    let renewed = keys.clone();
    let issuer = authority.clone();
    let owned_names = names.clone();
    certificates.add("node", &identity.certificate, move || {
        let nodes: Vec<&str> = owned_names.iter().map(Str::as_str).collect();
        let identity = issuer.node(&nodes).map_err(|error| error.to_string())?;
        renewed.replace(issuer.certificate(), &identity).map_err(|error| error.to_string())?;
        Ok(identity.certificate)
    });
    let mut settings = options.network.clone();
    let api = cluster.endpoint.as_ref().map(|endpoint| endpoint.listener.address);
    // A Service on this port would keep the server from starting again.
    settings.reserved_ports.extend(api.filter(|api| api.ip().is_unspecified()).map(|api| api.port()));
    let stand_ins = data_dir.addresses.remote_range();
    let config = PathConfig {
        nodes: names.iter().map(|name| (name.clone(), options.tunnel_port)).collect(),
        address: addresses.host,
        server_name: None,
        settings,
        cluster_cidr: addresses.containers,
        block: data_dir.addresses.block(),
        stand_ins: (stand_ins.first, stand_ins.count),
        data_dir: data_dir.dir.path().into(),
        shim: options.shim.clone(),
        fingerprint: cluster_id(authority.certificate()),
    };
    let pages = pages(names, &core.logs, &Reviewer::Local(cluster.service.clone()));
    let ports =
        PathPorts { keys, pages, client: core.client(), clock: core.clock.clone(), entropy: core.entropy.clone() };
    Ok(HostNetwork::start(config, ports).await?)
}

/// Takes the names that are new to this server from machines that have joined under them.
async fn claim_new_names(cluster: &Cluster, core: &Core) -> Result<(), StartError> {
    let stored = cluster.data_dir.as_ref().map(|data_dir| StoredNodes::read(data_dir.dir.path())).unwrap_or_default();
    for name in cluster.names.iter().filter(|name| !stored.contains(name)) {
        steersman_http::claim_for_server(&core.api, name).await?;
    }
    Ok(())
}

/// Retires the nodes of earlier starts. A host program that declares its nodes manages them itself.
async fn retire_former_nodes(cluster: &Cluster, core: &Core, options: &ClusterBuilder) -> Result<(), StartError> {
    if options.declares_nodes() {
        return Ok(());
    }
    let Some(data_dir) = cluster.data_dir.as_ref() else { return Ok(()) };
    let (_, provisioned) = node_names(options, Some(data_dir));
    let own = OwnNodes { core, data_dir: data_dir.dir.path(), shim: &options.shim };
    Box::pin(own.retire_former(&cluster.names, &provisioned)).await
}

/// Starts all nodes.
pub(super) async fn start_nodes(
    cluster: &mut Cluster,
    core: &Core,
    options: &ClusterBuilder,
    cluster_cidr: ClusterCidr,
    certificates: &mut Certificates,
) -> Result<(), StartError> {
    let names = cluster.names.clone();
    cluster.service.set_local_nodes(names.clone());
    claim_new_names(cluster, core).await?;
    retire_former_nodes(cluster, core, options).await?;
    let host = node_address(cluster, options);
    if let (Some(data_dir), Some(authority), [_, ..]) = (&cluster.data_dir, &cluster.authority, &names[..]) {
        let addresses = PathAddresses { host: host.local, containers: cluster_cidr };
        let path = start_data_path(authority, core, cluster, options, data_dir, addresses, certificates).await?;
        core.meters.add_of_node(&names[0], path.meter.clone());
        cluster.data_path = Some(path);
    }
    let spawner = TokioSpawner::new(tokio::runtime::Handle::current());
    let ports = NodePorts {
        is_in_server: true,
        start_turns: None,
        client: core.client(),
        clock: core.clock.clone(),
        entropy: core.entropy.clone(),
        function_spawner: options.functions_on.clone().map_or_else(|| spawner.clone(), TokioSpawner::new),
        spawner,
        supervisor: core.supervisor.clone(),
        logs: core.logs.clone(),
        functions: Some(cluster.functions.clone()),
        mailboxes: Mailboxes { board: cluster.functions.board.clone(), remote: None, open: None },
        meters: core.meters.clone(),
        proxy: cluster.data_path.as_ref().map(|path| (path.traffic.clone(), path.ports.clone())),
        default_runtime: core.config.default_runtime.clone(),
        usage_window: options.autoscaling.window,
        metrics: options.metrics.clone(),
        runtimes: options.runtimes.clone(),
        adapters: options.adapters.clone(),
        images: options.images.clone(),
        eviction: options.eviction.clone(),
        max_pods: options.max_pods,
        pod_max_pids: options.pod_max_pids,
        devices: options.devices.clone(),
        allowed_unsafe_sysctls: options.allowed_unsafe_sysctls.clone(),
        program_name: options.program_name.clone(),
        api_server: cluster.endpoint.as_ref().map(|endpoint| {
            let api = local_address(endpoint.listener.address);
            (api.ip().to_string().into(), api.port())
        }),
    };
    for (index, name) in (0..).zip(&names) {
        let share = NodeShare {
            name: name.clone(),
            index,
            parts: machine_parts(options),
            address: host,
            declared: options.declared.get(usize::from(index)).cloned(),
        };
        let stop = cluster.stop_nodes.subscribe();
        let running = match &cluster.data_dir {
            Some(data_dir) => {
                let addresses = &data_dir.addresses;
                let data_dir = data_dir.dir.path();
                let shim = options.shim.clone();
                ports.process_node(ProcessNode { share, data_dir, addresses, shim }, stop).await?
            }
            None => ports.function_node(share, stop),
        };
        cluster.nodes.push(running);
    }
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
    if let Some((_, provisioner)) = &options.provisioned {
        cluster.provisioned = start_provisioned(cluster, core, options, provisioner, host).await?;
    }
    Ok(())
}
