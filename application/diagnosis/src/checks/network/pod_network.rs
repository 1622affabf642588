//! Settings of a pod or a Service by which an address does not lead where a program expects.

use crate::facts::addresses::{configured_addresses, evident_addresses, possible_addresses};
use crate::facts::calls;
use crate::facts::observed::{Explanation, Observed};
use crate::finding::{Finding, named};
use crate::logs::lines::{is_address_in_use, is_failed_connection, is_rejected};
use crate::view::View;
use steersman_domain::{Key, Pod, Resource as _, Service};

pub(crate) fn explain(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    if is_address_in_use(line) {
        shared_port(container)
    } else if is_failed_connection(line) {
        aliased_service(view, container.pod, line)
    } else if is_rejected(line) {
        shared_service(view, container.pod)
    } else {
        None
    }
}

/// Names the programs with which a container shares its ports.
fn shared_port(container: Observed<'_>) -> Option<Explanation> {
    let pod = container.pod;
    if pod.spec.host_network() {
        return Some(Explanation {
            why: format!("the pod sets hostNetwork, so it shares the ports of node {}", pod.spec.node_name),
            remedy:
                "Choose a port that is free there, or declare it in ports so that two such pods never share a node."
                    .to_owned(),
        });
    }
    let mut others = Observed::all(pod);
    others.retain(|other| other.spec.name != container.spec.name && other.status.state.running.is_some());
    let others = Vec::from_iter(others.iter().map(Observed::title)).join(" and ");
    (!others.is_empty()).then(|| Explanation {
        why: format!("the container shares its ports with {others} in the same pod"),
        remedy: "Give each container its own port, and keep the Service's target port for the program that serves it."
            .to_owned(),
    })
}

/// Explains a failed connection to a name that `hostAliases` takes away from a Service.
fn aliased_service(view: &View<'_>, pod: &Pod, line: &str) -> Option<Explanation> {
    if pod.spec.host_aliases.is_empty() {
        return None;
    }
    // Many libraries do not say which connection has failed.
    let configured = if evident_addresses(line).is_empty() { configured_addresses(view, pod) } else { Vec::new() };
    let meant = Vec::from_iter(possible_addresses(line).chain(configured).map(|address| address.host));
    for alias in &pod.spec.host_aliases {
        for host in
            alias.hostnames.iter().filter(|host| meant.contains(&host.as_str()) || meant.contains(&alias.ip.as_str()))
        {
            let Some(key) = calls::service_key(view, &pod.metadata.namespace, host) else { continue };
            if view.peek(&key).and_then(Service::from_object).is_some_and(|it| it.spec.cluster_ip != alias.ip) {
                return Some(Explanation {
                    why: format!("hostAliases maps {host} to {} instead of {}", alias.ip, named(&key)),
                    remedy: "If the program should reach the Service, remove that entry from hostAliases.".to_owned(),
                });
            }
        }
    }
    None
}

/// Explains the rejected requests of a workload whose labels have put it behind the Service of an older one.
fn shared_service(view: &View<'_>, pod: &Pod) -> Option<Explanation> {
    let own = view.workload(pod);
    view.services_of(pod).into_iter().find_map(|key| {
        let service = view.peek(&key).and_then(Service::from_object)?;
        let mut others = view.workloads_with(&key.namespace, &service.spec.selector).into_iter();
        let other =
            others.find(|other| *other != own && own.name != key.name && is_meant_for(view, &key, other, &own))?;
        let service = named(&key);
        Some(Explanation {
            why: format!("{service} selects its pods as well as those of {}", named(&other)),
            remedy: format!(
                "If this workload should not receive requests for {service}, give its pods different labels."
            ),
        })
    })
}

/// Returns whether a Service is meant for a workload, because that has the Service's name or is older than its rival.
fn is_meant_for(view: &View<'_>, service: &Key, workload: &Key, rival: &Key) -> bool {
    let [created, rival_created] = [workload, rival].map(|key| view.peek(key)?.meta().creation_timestamp);
    workload.name == service.name || created < rival_created
}

/// Reports a Service that serves each client only from the client's node, and has no pod on that of a pod.
pub(super) fn no_local_pod(view: &View<'_>, client: &Pod, service: &Service) -> Option<Finding> {
    if !service.is_local_internally() || service.is_headless() {
        return None;
    }
    let node = &client.spec.node_name;
    let pods = view.selected(&service.metadata.namespace, &service.spec.selector);
    // A pod that is not ready has a finding of its own, or is about to be ready.
    if pods.iter().any(|pod| pod.spec.node_name == *node) {
        return None;
    }
    let key = service.key();
    let workload = named(&view.workload(client));
    let cause = format!(
        "{workload} cannot reach the Service from node {node}, because internalTrafficPolicy is Local \
         and the Service has no pod there"
    );
    let finding = Finding::warning(&key, "NoLocalEndpoint", cause).remedy(
        "If the pods may serve clients on other nodes, set internalTrafficPolicy: Cluster. Otherwise, run a pod on \
         every node.",
    );
    Some(finding.suspect(&key))
}
