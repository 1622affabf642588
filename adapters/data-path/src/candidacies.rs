//! Decides how well this host can serve each pool address.

use super::LocalNodeNames;
use super::announcer::{Candidacies, Candidacy};
use super::firewall::BlockedAddresses;
use super::peers::Peers;
use super::specs::local_endpoints;
use super::tables::Tables;
use std::sync::Arc;
use steersman_application::gateway::{NO_GATEWAY, SERVICE_LABEL};
use steersman_application::network::services::{pool_address, serves_load_balancers};
use steersman_domain::EndpointSlice;
use steersman_network::proxy::{PortState, Proxy};

pub(crate) fn of(
    tables: &Tables,
    proxy: &Proxy,
    local: &LocalNodeNames,
    peers: &Peers,
    blocked: &BlockedAddresses,
) -> Candidacies {
    let nodes = local.0.iter().filter_map(|name| tables.nodes.get(name));
    let is_serving = nodes.clone().any(|node| serves_load_balancers(node));
    let has_gateway = nodes.clone().all(|node| !node.metadata.labels.contains_key(NO_GATEWAY));
    let mut candidacies = Candidacies::new();
    for key in tables.announced.services() {
        let Some(service) = tables.services.get(key) else { continue };
        let Some(address) = pool_address(service) else { continue };
        let is_listening = proxy
            .ports(key)
            .iter()
            .any(|report| matches!(report.state, PortState::Listening { address: bound } if bound.ip() == address));
        let slices = tables.slices_of(key);
        let (has_backend, is_cut_off) = if service.metadata.labels.contains_key(SERVICE_LABEL) {
            // The gateway's backends can be on any node.
            (has_gateway, peers.is_isolated())
        } else {
            (!service.is_local_externally() || local_endpoints(&slices, local) > 0, are_unreachable(&slices, peers))
        };
        let candidacy: &mut Candidacy = candidacies.entry(address).or_default();
        candidacy.firewall_obstacle = blocked.get(&address).cloned();
        // One of the Services on a shared address is enough, or a blocked port would take the others down with it.
        candidacy.is_eligible |= is_serving && is_listening && has_backend;
        candidacy.is_cut_off |= is_cut_off;
        candidacy.services.push(service.clone());
    }
    candidacies
}

/// Returns whether a Service has ready endpoints, and this host has lost its link to all of their nodes.
fn are_unreachable(slices: &[&Arc<EndpointSlice>], peers: &Peers) -> bool {
    let endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
    let mut ready = endpoints.filter(|endpoint| endpoint.conditions.ready.unwrap_or(true)).peekable();
    ready.peek().is_some() && ready.all(|it| it.node_name.as_deref().is_some_and(|node| peers.is_unreachable(node)))
}
