//! The pods and Services of Compose projects, as the DNS server takes them.

use super::stable_address::Targets;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_domain::compose::{
    ALIASES, CONTAINER_NAMES, DEPENDS_ON, Dependency, NETWORK_LABEL_PREFIX, NETWORKS, PROJECT_LABEL, items,
};
use steersman_domain::{EndpointSlice, Pod, Service};
use steersman_network::dns::{ProjectPod, ProjectService};

/// Returns a pod as a client of the DNS server, if it belongs to a project.
pub(crate) fn of_pod(pod: &Pod) -> Option<ProjectPod> {
    let labels = &pod.metadata.labels;
    if !labels.contains_key(PROJECT_LABEL) {
        return None;
    }
    let networks = labels.keys().filter_map(|label| label.strip_prefix(NETWORK_LABEL_PREFIX));
    let dependencies = items(&pod.metadata, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
    let mut ports = pod.spec.containers.iter().flat_map(|container| container.ports.iter());
    Some(ProjectPod {
        namespace: pod.metadata.namespace.to_string(),
        networks: networks.map(str::to_owned).collect(),
        dependencies: dependencies.map(|dependency| dependency.name.to_owned()).collect(),
        has_host_port: ports.any(|port| port.host_port != 0),
    })
}

/// Returns the names of a Service that has a stable address.
pub(crate) fn of_service(
    service: &Service,
    slices: &[&Arc<EndpointSlice>],
    stable_address: Ipv4Addr,
    targets: &Targets,
) -> ProjectService {
    let metadata = &service.metadata;
    let mut names = vec![metadata.name.to_string()];
    names.extend(items(metadata, ALIASES).into_iter().map(str::to_ascii_lowercase));
    let networks = items(metadata, NETWORKS).into_iter().map(str::to_owned).collect();
    let Some(prefix) = metadata.annotations.get(CONTAINER_NAMES) else {
        return ProjectService { names, addresses: vec![stable_address], networks, ..ProjectService::default() };
    };
    let pods = if targets.ready.is_empty() { &targets.fallback } else { &targets.ready };
    // A program that resolves the name once still finds the next pod at the stable address. With several replicas, a
    // program would take that address for one more.
    let (addresses, source) =
        if pods.len() > 1 { (pods.clone(), None) } else { (vec![stable_address], pods.first().copied()) };
    ProjectService { names, addresses, source, containers: containers(prefix, slices), networks }
}

/// Numbers the pods in the order of their names, in which `web-2` comes before `web-10`.
fn containers(prefix: &str, slices: &[&Arc<EndpointSlice>]) -> Vec<(String, Ipv4Addr)> {
    let mut by_name = BTreeMap::new();
    for endpoint in slices.iter().flat_map(|slice| &slice.endpoints) {
        if endpoint.conditions.terminating != Some(true)
            && let Some(pod) = &endpoint.target_ref
            && let Some(Ok(address)) = endpoint.addresses.first().map(|address| address.parse::<Ipv4Addr>())
        {
            by_name.insert((pod.name.len(), &pod.name), address);
        }
    }
    let prefix = prefix.to_ascii_lowercase();
    by_name.into_values().zip(1..).map(|(address, number)| (format!("{prefix}-{number}"), address)).collect()
}
