//! Connections that are closed by default: to the host's loopback interface, to another project's unpublished ports,
//! and from a preview to its project.

use super::network_policies::{CONNECTION_DENIED, is_closed_by_project};
use crate::facts::addresses::{Address, configured_addresses, evident_addresses, possible_addresses};
use crate::facts::blame;
use crate::facts::calls::Call;
use crate::facts::ports::target_port;
use crate::finding::Finding;
use crate::logs::lines::is_failed_connection;
use crate::messages::mentions;
use crate::view::View;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use steersman_application::network::policy::{Policies, is_enforced_on};
use steersman_domain::compose::{NETWORK_LABEL_PREFIX, PROJECT_LABEL, SERVICE_LABEL};
use steersman_domain::container_network::{
    HOST_ALIAS_NAME, HOST_LOOPBACK, HostLoopback, NO_HOST_LOOPBACK, seen_from_host,
};
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::{Node, Pod, Protocol, Service};

/// The words for the error that a blocked connection to the host gets.
const NO_ROUTE: &[&str] = &["no route to host", "host is unreachable", "ehostunreach"];
/// The usual ports of the resolver, the gateway and the API, which stay open.
const OPEN_PORTS: [u16; 4] = [53, 80, 443, 6443];
const NODE_PORTS: RangeInclusive<u16> = 30_000..=32_767;

/// Returns whether a pod's containers have their own network. The address of a process is on the loopback interface.
fn has_own_network(pod: &Pod) -> bool {
    !pod.spec.host_network() && !pod.status.pod_ip.parse::<Ipv4Addr>().is_ok_and(|ip| ip.is_loopback())
}

fn is_loopback_closed(pod: &Pod) -> bool {
    has_own_network(pod) && HostLoopback::of(pod, None) != HostLoopback::Open
}

/// Returns whether a hostname or an IP address leads a pod to its host's loopback interface.
fn leads_to_host(pod: &Pod, host: &str) -> bool {
    let alias = pod.spec.host_aliases.iter().find(|alias| alias.hostnames.iter().any(|name| name == host));
    let address = alias.map_or(host, |alias| alias.ip.as_str());
    host == HOST_ALIAS_NAME || address.parse().is_ok_and(|ip| seen_from_host(ip) != ip)
}

fn closed_loopback(view: &View<'_>, pod: &Pod, address: Address<'_>) -> Finding {
    let host = address.host;
    let (why, remedy) = if pod.metadata.annotations.contains_key(NO_HOST_LOOPBACK) {
        (
            "Pod Security or --no-host-loopback forbids that",
            "Run the host's program in the cluster, or make it listen on the node's address.".to_owned(),
        )
    } else if pod.metadata.labels.contains_key(PROJECT_LABEL) {
        let name = if address.is_ip() { HOST_ALIAS_NAME } else { host };
        (
            "containers have to opt in to that",
            format!("To allow access to every program on the host, add `{name}:host-gateway` to `extra_hosts`."),
        )
    } else {
        (
            "containers have to opt in to that",
            format!(
                "To allow access to every program on the host, give the pod the annotation `{HOST_LOOPBACK}: \"true\"`."
            ),
        )
    };
    let cause = format!("the program cannot reach the host's loopback interface at {host}, because {why}");
    blame::of_pod(view, pod, "HostLoopbackClosed", cause).remedy(remedy)
}

/// Explains a log line about a failed connection to the host's loopback interface.
pub(crate) fn loopback_in_line(view: &View<'_>, pod: &Pod, line: &str) -> Option<Finding> {
    let lacks_route = mentions(line, NO_ROUTE);
    if !(lacks_route || is_failed_connection(line)) || !is_loopback_closed(pod) {
        return None;
    }
    // Many libraries do not say which connection failed.
    let is_vague = lacks_route && evident_addresses(line).is_empty();
    let configured = if is_vague { configured_addresses(view, pod) } else { Vec::new() };
    // Pods reach the API at the host's IP address, so a failure there can have other causes.
    let is_blocked = |address: &Address<'_>| leads_to_host(pod, address.host) && (lacks_route || !address.is_ip());
    let address = possible_addresses(line).chain(configured).find(is_blocked)?;
    Some(closed_loopback(view, pod, address))
}

/// Warns about an address in a pod's configuration that leads to a closed port on the host's loopback interface.
pub(super) fn configured_loopback(view: &View<'_>, pod: &Pod, addresses: &[Address<'_>]) -> Option<Finding> {
    let is_open = |port: u16| OPEN_PORTS.contains(&port) || NODE_PORTS.contains(&port);
    let address = addresses.iter().find(|it| leads_to_host(pod, it.host) && !it.port.is_some_and(is_open))?;
    is_loopback_closed(pod).then(|| closed_loopback(view, pod, *address).into_warning())
}

/// Explains a call that leaves a pod's project or preview, and that the isolation between them blocks.
pub(super) fn blocked_call(view: &View<'_>, client: &Pod, call: Call<'_>) -> Option<Finding> {
    let meta = &call.service.metadata;
    let project = meta.labels.get(PROJECT_LABEL);
    let is_of_other_project = project.is_some() && project != client.metadata.labels.get(PROJECT_LABEL);
    if (meta.namespace == client.metadata.namespace && !is_of_other_project) || !has_own_network(client) {
        return None;
    }
    let policies = Policies::from_iter(view.dynamic(&NETWORK_POLICY, &client.metadata.namespace));
    let called = format!("{}.{}", meta.name, meta.namespace);
    let (cause, remedy) = if policies.denying(client, &meta.namespace).is_some() {
        if !is_on_enforcing_node(view, client) {
            return None;
        }
        (
            format!(
                "the program calls {called}, but a preview or a restored copy cannot connect to the original's namespace"
            ),
            format!(
                "Use the name {} to reach the copy in this namespace. Anything that both need belongs in another namespace.",
                meta.name
            ),
        )
    } else {
        let project = project?;
        let server = closed_server(view, client, call)?;
        let port = call.port.map(|port| format!(":{port}")).unwrap_or_default();
        let cause =
            format!("the program calls {called}{port}, but only project {project} can use its unpublished ports");
        (cause, shared_network_remedy(client, server.metadata.labels.get(SERVICE_LABEL).unwrap_or(&meta.name)))
    };
    Some(blame::of_pod(view, client, CONNECTION_DENIED, cause).remedy(remedy).part(called))
}

fn is_on_enforcing_node(view: &View<'_>, pod: &Pod) -> bool {
    view.get::<Node>("", &pod.spec.node_name).is_none_or(is_enforced_on)
}

/// Returns the pod that a call leads to, if its project's policies keep the client out.
fn closed_server<'a>(view: &View<'a>, client: &Pod, call: Call<'_>) -> Option<&'a Pod> {
    let Service { metadata, spec, .. } = call.service;
    let server = view.selected(&metadata.namespace, &spec.selector).into_iter().find(|it| it.is_ready())?;
    // The name of a Compose service leads directly to its pods.
    let port = if call.service.is_headless() {
        call.port
    } else {
        let served = spec.ports.iter().find(|port| call.port.is_none_or(|called| port.port == i32::from(called)))?;
        if served.protocol != Protocol::Tcp {
            return None;
        }
        Some(target_port(served, server)?)
    };
    let policies = Policies::from_iter(view.dynamic(&NETWORK_POLICY, &metadata.namespace));
    let is_enforced = policies.uses_fallback(server) || is_on_enforcing_node(view, server);
    (is_enforced && is_closed_by_project(view, client, server, port)).then_some(server)
}

fn shared_network_remedy(client: &Pod, server: &str) -> String {
    let network = "`networks: {shared: {name: shared}}`";
    let attachment = "`networks: [default, shared]`";
    if client.metadata.labels.contains_key(PROJECT_LABEL) {
        format!(
            "To connect them, declare the shared network {network} in both files, and give both services {attachment}."
        )
    } else {
        format!(
            "To connect them, declare the shared network {network} in that project, give {server} {attachment}, and \
             label the calling pod `{NETWORK_LABEL_PREFIX}shared: \"true\"`."
        )
    }
}
