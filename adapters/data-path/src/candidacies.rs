//! Decides for which pool addresses this host can stand for election.

use super::LocalNodeNames;
use super::announcer::{Candidacies, Candidacy};
use super::specs::local_endpoints;
use super::tables::Tables;
use steersman_application::gateway::{NO_GATEWAY, SERVICE_LABEL};
use steersman_application::network::services::{pool_address, serves_load_balancers};
use steersman_network::proxy::{PortState, Proxy};

pub(crate) fn of(tables: &Tables, proxy: &Proxy, local: &LocalNodeNames) -> Candidacies {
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
        let has_backend = if service.metadata.labels.contains_key(SERVICE_LABEL) {
            has_gateway
        } else {
            !service.is_local_externally() || local_endpoints(&tables.slices_of(key), local) > 0
        };
        // One of the Services on a shared address is enough, or a blocked port would take the others down with it.
        let candidacy: &mut Candidacy = candidacies.entry(address).or_default();
        candidacy.is_eligible |= is_serving && is_listening && has_backend;
        candidacy.services.push(service.clone());
    }
    candidacies
}
