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
    let project = labels.get(PROJECT_LABEL)?;
    let networks = labels.keys().filter_map(|label| label.strip_prefix(NETWORK_LABEL_PREFIX));
    let networks: Vec<String> = networks.map(str::to_owned).collect();
    let dependencies = items(&pod.metadata, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
    let mut ports = pod.spec.containers.iter().flat_map(|container| container.ports.iter());
    Some(ProjectPod {
        namespace: pod.metadata.namespace.to_string(),
        default_network: networks.is_empty().then(|| format!("{project}_default")),
        networks,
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
    let containers = containers(prefix, slices);
    let mut pods = targets.ready.clone();
    if pods.is_empty() {
        // A program would keep the address of a terminating pod after the pod has gone. `containers` has only the others.
        pods.extend(targets.fallback.iter().filter(|pod| containers.iter().any(|(_, address)| address == *pod)));
    }
    // A program that resolves the name once still finds the next pod at the stable address. With several replicas, a
    // program would take that address for one more.
    let (addresses, source) = if pods.len() > 1 { (pods, None) } else { (vec![stable_address], pods.first().copied()) };
    ProjectService { names, addresses, source, containers, networks }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LocalNodeNames;
    use serde_json::json;
    use steersman_domain::container_network::ClusterCidr;

    #[test]
    fn a_name_never_resolves_to_a_terminating_pod() {
        let stable = Ipv4Addr::new(127, 96, 0, 1);
        let pod = |host: u8| Ipv4Addr::new(10, 216, 0, host);
        let service = json!({"metadata": {"name": "api", "annotations": {CONTAINER_NAMES: "shop-api"}}});
        let service: Service = serde_json::from_value(service).unwrap();
        for (replicas, is_serving, is_terminating, source) in [
            (1, true, true, None),
            (2, true, true, None),
            (1, false, false, Some(pod(1))),
            (1, true, false, Some(pod(1))),
        ] {
            let endpoints = (1..=replicas).map(|host| {
                json!({"addresses": [pod(host)], "nodeName": "here", "targetRef": {"name": format!("api-{host}")},
                    "conditions": {"ready": true, "serving": is_serving, "terminating": is_terminating}})
            });
            let slice = serde_json::from_value(json!({"endpoints": Vec::from_iter(endpoints)})).unwrap();
            let local = LocalNodeNames(vec!["here".into()], None);
            let targets = Targets::of(&[&slice], &local, ClusterCidr::default()).unwrap();
            let names = of_service(&service, &[&slice], stable, &targets);
            assert_eq!((names.addresses, names.source), (vec![stable], source), "{replicas} {is_terminating}");
        }
    }
}
