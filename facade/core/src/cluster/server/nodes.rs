//! The nodes of a server: those of its process with their network, and provisioned ones.

use super::addresses::{host_address, local_address};
use super::former_nodes::OwnNodes;
use super::{Cluster, ClusterBuilder, DataDirLease, StartError};
use crate::certificates::Certificates;
use crate::cluster::nodes::{machine_parts, node_names, node_ports, shares, start_simulated};
use crate::core::Core;
use crate::nodes::host_address::HostAddress;
use crate::nodes::local::NodePorts;
use crate::nodes::local::processes::{Mailboxes, ProcessNode, ProcessSettings};
use crate::nodes::names::StoredNodes;
use crate::nodes::provisioned::{LocalNodeSettings, ProvisionedNodes, TokenIssuer};
use crate::nodes::provisioner::Provisioner;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use steersman_data_path::{PathConfig, PathPorts, pages};
use steersman_domain::Str;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::ports::NodeProvisioner;
use steersman_driver::host_network::HostNetwork;
use steersman_http::PodKeys;
use steersman_http::auth::pki::{Authority, cluster_id};
use steersman_http::tunnel::{Reviewer, TunnelKeys};
use steersman_runtime::ProcessMetrics;

/// Returns the address of the nodes of this machine. Without a data directory they listen nowhere.
fn node_address(cluster: &Cluster, options: &ClusterBuilder) -> HostAddress {
    let default = match cluster.server.endpoint.as_ref().map(|endpoint| &endpoint.listener) {
        Some(listener) => host_address(listener.for_pods.unwrap_or(listener.address)),
        None => IpAddr::V4(Ipv4Addr::LOCALHOST),
    };
    match &cluster.server.data_dir {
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
    let (Some(mut server), Some(authority)) = (cluster.url(), cluster.server.authority.clone()) else {
        return Err(StartError::Provisioning("provisioned nodes join through the API: set a listen address".into()));
    };
    let (backend, local): (Arc<dyn NodeProvisioner>, _) = match provisioner {
        Provisioner::Own(custom) => (custom.clone(), None),
        Provisioner::Processes(agent) => {
            let data_dir = cluster.server.data_dir.as_ref().ok_or_else(|| {
                StartError::Provisioning(
                    "provisioned nodes that run as processes need a data directory: configure one".into(),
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
    ProvisionedNodes::start(core, backend, local, issuer, &node_names(options, cluster.data_dir()).1)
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
) -> Result<Box<dyn HostNetwork>, StartError> {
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
    let mut settings = options.server.network.clone();
    let api = cluster.server.endpoint.as_ref().map(|endpoint| endpoint.listener.address);
    // A Service on this port would keep the server from starting again.
    settings.reserved_ports.extend(api.filter(|api| api.ip().is_unspecified()).map(|api| api.port()));
    let stand_ins = data_dir.addresses.remote_range();
    let config = PathConfig {
        nodes: names.iter().map(|name| (name.clone(), options.tunnel_port)).collect(),
        address: addresses.host,
        server_name: None,
        loopback_api_port: api.filter(|api| local_address(*api).ip().is_loopback()).map(|api| api.port()),
        settings,
        cluster_cidr: addresses.containers,
        block: data_dir.addresses.block(),
        stand_ins: (stand_ins.first, stand_ins.count),
        data_dir: data_dir.dir.path().into(),
        shim: options.shim.clone(),
        fingerprint: cluster_id(authority.certificate()),
    };
    let pages = pages(names, &core.logs, &Reviewer::Local(cluster.server.service.clone()));
    let ports =
        PathPorts { keys, pages, client: core.client(), clock: core.clock.clone(), entropy: core.entropy.clone() };
    Ok(steersman_data_path::start(config, ports).await?)
}

/// Takes the names that are new to this server from machines that have joined under them.
async fn claim_new_names(cluster: &Cluster, core: &Core) -> Result<(), StartError> {
    let stored =
        cluster.server.data_dir.as_ref().map(|data_dir| StoredNodes::read(data_dir.dir.path())).unwrap_or_default();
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
    let Some(data_dir) = cluster.server.data_dir.as_ref() else { return Ok(()) };
    let (_, provisioned) = node_names(options, cluster.data_dir());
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
    cluster.server.service.set_local_nodes(names.clone());
    claim_new_names(cluster, core).await?;
    retire_former_nodes(cluster, core, options).await?;
    let host = node_address(cluster, options);
    if let (Some(data_dir), Some(authority), [_, ..]) =
        (&cluster.server.data_dir, &cluster.server.authority, &names[..])
    {
        let addresses = PathAddresses { host: host.local, containers: cluster_cidr };
        let path = start_data_path(authority, core, cluster, options, data_dir, addresses, certificates).await?;
        core.meters.add_of_node(&names[0], path.meter());
        cluster.server.data_path = Some(path);
    }
    let ports = NodePorts {
        proxy: cluster.server.data_path.as_ref().map(|path| (path.traffic(), path.ports())),
        keys: Some(Arc::new(PodKeys)),
        process_metrics: Some(Arc::new(ProcessMetrics::new(env!("CARGO_PKG_VERSION")))),
        api_server: cluster.server.endpoint.as_ref().map(|endpoint| {
            let api = local_address(endpoint.listener.address);
            (api.ip().to_string().into(), api.port())
        }),
        ..node_ports(cluster, core, options)
    };
    let settings = ProcessSettings {
        shim: options.shim.clone(),
        is_in_server: true,
        mailboxes: Mailboxes { board: cluster.functions.board.clone(), remote: None, open: None },
        images: options.server.images.clone(),
        pod_max_pids: options.pod_max_pids,
        log_retention: options.server.log_retention,
        devices: options.server.devices.clone(),
        program_name: options.program_name.clone(),
    };
    for share in shares(cluster, options, host) {
        let stop = cluster.stop_nodes.subscribe();
        let running = match &cluster.server.data_dir {
            Some(DataDirLease { addresses, dir }) => {
                ports
                    .process_node(ProcessNode { share, data_dir: dir.path(), addresses, settings: &settings }, stop)
                    .await?
            }
            None => ports.function_node(share, stop),
        };
        cluster.nodes.push(running);
    }
    start_simulated(cluster, ports, options, host);
    if let Some((_, provisioner)) = &options.provisioned {
        cluster.server.provisioned = start_provisioned(cluster, core, options, provisioner, host).await?;
    }
    Ok(())
}
