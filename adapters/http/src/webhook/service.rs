//! The addresses at which this server reaches a Service.

use super::SendError;
use steersman_application::client::Selection;
use steersman_domain::container_network::{ClusterCidr, LOW_PORT_OFFSET};
use steersman_domain::ports::Scope;
use steersman_domain::selector::Selector;
use steersman_domain::{EndpointSlice, Key, Kind, Service};
use steersman_driver::api::{Api, PageQuery};

/// Endpoints to try for one request.
const MAX_ENDPOINTS: usize = 3;
/// A proxy without root may serve lower ports of a Service at another number.
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// Returns hosts and ports in the order in which to try them. Ready endpoints come first, since a
/// server without nodes may have no service proxy. The cluster IP then reaches containers, and pods
/// on other hosts.
pub(super) async fn addresses(
    api: &Api,
    namespace: &str,
    name: &str,
    port: u16,
) -> Result<Vec<(String, u16)>, SendError> {
    let stored = api.get_local(&Key::new(Kind::Service, namespace, name)).await.ok();
    let service = stored.as_ref().and_then(|stored| stored.typed::<Service>());
    let service = service.ok_or_else(|| SendError::NoService(name.into()))?;
    if let Some(host) = service.external_name() {
        return Ok(vec![(host, port)]);
    }
    let spec = &service.spec;
    let listed = spec.ports.iter().find(|listed| listed.port == i32::from(port));
    let port_name = &listed.ok_or_else(|| format!("no service port {port} found for service {name:?}"))?.name;
    let labels = Selector::parse(&format!("kubernetes.io/service-name={name}"))?;
    let selection =
        Selection { scope: Scope::namespaced(Kind::EndpointSlice, namespace), labels, ..Selection::default() };
    let page = api.list_page(&selection, &PageQuery { cached: true, ..PageQuery::default() }).await;
    let mut found = Vec::new();
    for slice in
        page.map_err(|error| error.to_string())?.items.iter().filter_map(|stored| stored.typed::<EndpointSlice>())
    {
        let target = slice.ports.iter().find(|target| target.name.as_deref().unwrap_or_default() == port_name);
        let Some(target) = target.and_then(|target| u16::try_from(target.port?).ok()) else { continue };
        let ready = slice.endpoints.iter().filter(|endpoint| endpoint.conditions.ready != Some(false));
        found.extend(ready.filter_map(|endpoint| Some((endpoint.addresses.first()?.to_string(), target))));
    }
    if found.is_empty() {
        return Err(SendError::NoEndpoints(name.into()));
    }
    let first = api.entropy().random() as usize % found.len();
    found.rotate_left(first);
    let endpoints = found.len();
    let system = api.get_local(&ClusterCidr::key()).await;
    let containers = system.map(|system| ClusterCidr::recorded_in(system.object.meta())).unwrap_or_default();
    found.retain(|(host, _)| !host.parse().is_ok_and(|ip| containers.contains(ip)));
    let has_containers = found.len() < endpoints;
    found.truncate(MAX_ENDPOINTS);
    // Only addresses of the loopback range are served by the proxy.
    if spec.cluster_ip.starts_with("127.") {
        let remapped = (has_containers && port < FIRST_UNPRIVILEGED_PORT).then(|| port + LOW_PORT_OFFSET);
        found.extend([port].into_iter().chain(remapped).map(|port| (spec.cluster_ip.to_string(), port)));
    }
    Ok(found)
}
