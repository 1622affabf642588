//! Node ports of services of type NodePort and LoadBalancer. Allocated ports are recorded in the
//! ledger of cluster IPs, so that two services never share one.

use super::open_ledger::OpenLedger;
use crate::api::write::batch::WriteBatch;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use steersman_application::client::ApiError;
use steersman_domain::validate::{FieldError, FieldErrorKind, NODE_PORTS};
use steersman_domain::{AddressLedger, Preserved, Protocol, Service, Str};

/// Formats a node port as in the ledger.
fn entry(protocol: Protocol, port: i32) -> Str {
    format!("{protocol}/{port}").into()
}

fn allocated_ports(service: &Service) -> impl Iterator<Item = Str> {
    let ports = service.spec.ports.iter().filter(|p| p.node_port > 0).map(|p| entry(p.protocol, p.node_port));
    ports.chain(health_check_port(service).map(health_check_entry))
}

/// Returns the `healthCheckNodePort` of a service that needs and has one.
fn health_check_port(service: &Service) -> Option<i32> {
    Some(service.spec.health_check_node_port()).filter(|port| *port != 0 && service.needs_health_check_port())
}

fn health_check_entry(port: i32) -> Str {
    entry(Protocol::Tcp, port)
}

fn set_health_check_port(service: &mut Service, port: i32) {
    service.spec.health_check_node_port = Preserved::new(port);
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
        new.spec.external_traffic_policy.clear();
    }
    match (health_check_port(old), new.spec.health_check_node_port()) {
        (Some(previous), 0) if new.needs_health_check_port() => set_health_check_port(new, previous),
        (Some(previous), requested) if requested == previous && !new.needs_health_check_port() => {
            new.spec.health_check_node_port.clear();
        }
        _ => {}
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
        take(&mut taken, port.protocol, port.node_port, format!("spec.ports[{at}].nodePort"))?;
    }
    let path = "spec.healthCheckNodePort".to_owned();
    match health_check_port(new) {
        // Earlier releases stored the field unchecked, so an unchanged value is never refused.
        Some(port) if old.and_then(health_check_port) == Some(port) => drop(taken.insert(health_check_entry(port))),
        Some(port) => take(&mut taken, Protocol::Tcp, port, path)?,
        None if new.needs_health_check_port() => {
            let port = take_free(&mut taken, Protocol::Tcp, random, path)?;
            set_health_check_port(new, port);
        }
        None => {}
    }
    let allocates = new.is_node_port() || new.spec.allocate_load_balancer_node_ports.get() != Some(&false);
    for (at, port) in new.spec.ports.iter_mut().enumerate().filter(|(_, p)| allocates && p.node_port == 0) {
        port.node_port = take_free(&mut taken, port.protocol, random, format!("spec.ports[{at}].nodePort"))?;
    }
    ledger.node_ports = taken.into_iter().collect();
    Ok(())
}

/// Allocates the node port that the field at `path` requests.
fn take(taken: &mut BTreeSet<Str>, protocol: Protocol, port: i32, path: String) -> Result<(), FieldError> {
    let detail = if !NODE_PORTS.contains(&port) {
        let first = NODE_PORTS.start();
        let last = NODE_PORTS.end();
        format!("provided port is not in the valid range. The range of valid ports is {first}-{last}")
    } else if !taken.insert(entry(protocol, port)) {
        "provided port is already allocated".into()
    } else {
        return Ok(());
    };
    Err(FieldError::new(FieldErrorKind::Invalid, path, detail).value(port))
}

/// Allocates a free node port. The search starts at random, so that a released port is not reused at
/// once.
fn take_free(taken: &mut BTreeSet<Str>, protocol: Protocol, random: u64, path: String) -> Result<i32, FieldError> {
    let range: RangeInclusive<i32> = NODE_PORTS;
    let count = range.end() - range.start() + 1;
    let start = i32::try_from(random % u64::from(count.unsigned_abs())).unwrap_or(0);
    let ports = (0..count).map(|step| range.start() + (start + step) % count);
    ports.into_iter().find(|port| taken.insert(entry(protocol, *port))).ok_or_else(|| {
        FieldError::new(
            FieldErrorKind::Invalid,
            path,
            "all node ports are allocated: delete a service of type NodePort",
        )
    })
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
