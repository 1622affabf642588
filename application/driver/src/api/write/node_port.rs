//! Node ports of services of type NodePort and LoadBalancer. Allocated ports are recorded in the
//! ledger of cluster IPs, so that two services never share one.

use super::open_ledger::OpenLedger;
use crate::api::write::batch::WriteBatch;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use steersman_application::client::ApiError;
use steersman_domain::validate::{FieldError, FieldErrorKind, NODE_PORTS};
use steersman_domain::{AddressLedger, Protocol, Service, Str};

/// Formats a node port as in the ledger.
fn entry(protocol: Protocol, port: i32) -> Str {
    format!("{protocol}/{port}").into()
}

fn allocated_ports(service: &Service) -> impl Iterator<Item = Str> {
    service.spec.ports.iter().filter(|p| p.node_port > 0).map(|p| entry(p.protocol, p.node_port))
}

impl WriteBatch<'_> {
    /// Allocates the requested node ports of a service, or free ones, and releases those it no
    /// longer uses. Returns the ledger or a validation error; `None`: no node port is involved.
    pub(crate) async fn allocate_node_ports(
        &mut self,
        new: &mut Service,
        old: Option<&Service>,
    ) -> Result<Result<Option<usize>, FieldError>, ApiError> {
        if !new.has_node_ports() && !old.is_some_and(Service::has_node_ports) {
            return Ok(Ok(None));
        }
        let random = self.api.entropy.random();
        let index = self.open_address_ledger().await?;
        let Some(ledger) = self.ledger_mut(index).and_then(OpenLedger::addresses) else { return Ok(Ok(None)) };
        Ok(allocate_ports(ledger, new, old, random).map(|()| Some(index)))
    }
}

/// Returns the node port that a service had for one of its ports; 0: none.
fn previous_port(old: Option<&Service>, protocol: Protocol, port: i32) -> i32 {
    let mut ports = old.into_iter().flat_map(|o| &o.spec.ports).filter(|p| (p.protocol, p.port) == (protocol, port));
    ports.next().map_or(0, |p| p.node_port)
}

/// Keeps the node ports of a service if an update omits them. They are released when the type
/// changes, unless the client sets them: then validation rejects the update.
pub(crate) fn preserve(new: &mut Service, old: &Service) {
    let has_node_ports = new.has_node_ports();
    if old.has_node_ports() && !has_node_ports && new.spec.external_ips().is_empty() {
        // This default came with the node ports.
        new.spec.extra.remove("externalTrafficPolicy");
    }
    for port in &mut new.spec.ports {
        let previous = previous_port(Some(old), port.protocol, port.port);
        match (has_node_ports, port.node_port) {
            (true, 0) => port.node_port = previous,
            (false, requested) if requested == previous => port.node_port = 0,
            _ => {}
        }
    }
}

/// Releases the node ports of a deleted service.
pub(crate) fn release(ledger: &mut AddressLedger, service: &Service) {
    let released: BTreeSet<Str> = allocated_ports(service).collect();
    ledger.node_ports.retain(|port| !released.contains(port));
}

/// Allocates all ports or none.
fn allocate_ports(
    ledger: &mut AddressLedger,
    new: &mut Service,
    old: Option<&Service>,
    random: u64,
) -> Result<(), FieldError> {
    let before: BTreeSet<Str> = old.into_iter().flat_map(allocated_ports).collect();
    let mut taken: BTreeSet<Str> = ledger.node_ports.iter().filter(|p| !before.contains(*p)).cloned().collect();
    if !new.has_node_ports() {
        ledger.node_ports = taken.into_iter().collect();
        return Ok(());
    }
    // Requested ports are allocated first, so that none of them goes to another port of the
    // service.
    for (at, port) in new.spec.ports.iter().enumerate().filter(|(_, p)| p.node_port != 0) {
        let path = format!("spec.ports[{at}].nodePort");
        if !NODE_PORTS.contains(&port.node_port) {
            let first = NODE_PORTS.start();
            let last = NODE_PORTS.end();
            let detail = format!("provided port is not in the valid range. The range of valid ports is {first}-{last}");
            return Err(FieldError::new(FieldErrorKind::Invalid, path, detail).value(port.node_port));
        }
        if !taken.insert(entry(port.protocol, port.node_port)) {
            let detail = "provided port is already allocated";
            return Err(FieldError::new(FieldErrorKind::Invalid, path, detail).value(port.node_port));
        }
    }
    let allocates = new.is_node_port() || new.spec.allocate_load_balancer_node_ports() != Some(false);
    for (at, port) in new.spec.ports.iter_mut().enumerate().filter(|(_, p)| allocates && p.node_port == 0) {
        let Some(free) = find_free(&taken, port.protocol, random) else {
            let detail = "all node ports are allocated: delete a service of type NodePort";
            return Err(FieldError::new(FieldErrorKind::Invalid, format!("spec.ports[{at}].nodePort"), detail));
        };
        port.node_port = free;
        taken.insert(entry(port.protocol, free));
    }
    ledger.node_ports = taken.into_iter().collect();
    Ok(())
}

/// Returns a free node port. The search starts at random, so that a released port is not reused at
/// once.
fn find_free(taken: &BTreeSet<Str>, protocol: Protocol, random: u64) -> Option<i32> {
    let range: RangeInclusive<i32> = NODE_PORTS;
    let count = range.end() - range.start() + 1;
    let start = i32::try_from(random % u64::from(count.unsigned_abs())).unwrap_or(0);
    let ports = (0..count).map(|step| range.start() + (start + step) % count);
    ports.into_iter().find(|port| !taken.contains(&entry(protocol, *port)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn service(kind: &str, ports: serde_json::Value) -> Service {
        serde_json::from_value(json!({"metadata": {"name": "web"}, "spec": {"type": kind, "ports": ports}}))
            .expect("a service")
    }

    fn ports(service: &Service) -> Vec<i32> {
        service.spec.ports.iter().map(|p| p.node_port).collect()
    }

    #[test]
    fn ports_are_allocated_preserved_and_released() {
        let mut ledger = AddressLedger::default();
        let mut web =
            service("NodePort", json!([{"name": "a", "port": 80}, {"name": "b", "port": 81, "nodePort": 30005}]));
        allocate_ports(&mut ledger, &mut web, None, 5).expect("free");
        assert_eq!(ports(&web), [30006, 30005], "a requested port is not allocated to another");
        let mut other = service("NodePort", json!([{"port": 80, "nodePort": 30006}]));
        let error = allocate_ports(&mut ledger, &mut other, None, 0).expect_err("taken");
        assert_eq!(
            (error.path.as_str(), error.detail.as_str()),
            ("spec.ports[0].nodePort", "provided port is already allocated")
        );
        let mut outside = service("NodePort", json!([{"port": 80, "nodePort": 80}]));
        assert!(allocate_ports(&mut ledger, &mut outside, None, 0).is_err());
        assert_eq!(ledger.node_ports.len(), 2, "a refusal takes nothing");

        let mut less = service("NodePort", json!([{"name": "a", "port": 80}]));
        preserve(&mut less, &web);
        allocate_ports(&mut ledger, &mut less, Some(&web), 99).expect("its own");
        assert_eq!((ports(&less), ledger.node_ports.len()), (vec![30006], 1));
        let mut plain = service("ClusterIP", json!([{"name": "a", "port": 80, "nodePort": 30006}]));
        preserve(&mut plain, &less);
        allocate_ports(&mut ledger, &mut plain, Some(&less), 0).expect("given back");
        assert_eq!((ports(&plain), ledger.node_ports.len()), (vec![0], 0));
    }
}
