//! Cluster IPs of services.

use super::address;
use super::create::{immutable, invalid};
use super::node_port;
use super::open_ledger::OpenLedger;
use crate::api::write::batch::WriteBatch;
use serde_json::value::RawValue;
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{Object, Preserved, Service};

const PATH: &str = "spec.clusterIPs[0]";

impl WriteBatch<'_> {
    /// Allocates the cluster IP of a new service: the requested one, none, or a free one.
    pub(crate) async fn allocate_cluster_ip(&mut self, service: &mut Service) -> Result<Option<usize>, ApiError> {
        if service.spec.kind.is_empty() {
            service.spec.kind = "ClusterIP".into();
        }
        if service.external_name().is_some() {
            return Ok(None);
        }
        if service.spec.cluster_ip.is_empty() {
            service.spec.cluster_ip = service.spec.cluster_ips.first().cloned().unwrap_or_default();
        }
        for (field, json) in [("ipFamilies", r#"["IPv4"]"#), ("ipFamilyPolicy", r#""SingleStack""#)] {
            if service.spec.extra.get(field).is_none()
                && let Ok(raw) = RawValue::from_string(json.into())
            {
                service.spec.extra.insert(field, raw);
            }
        }
        if service.is_headless() {
            service.spec.cluster_ips = vec!["None".into()];
            return Ok(None);
        }
        let index = self.open_address_ledger().await?;
        let cidr = self.api.config.service_cidr;
        let random = self.api.entropy.random();
        let Some(ledger) = self.ledger_mut(index).and_then(OpenLedger::addresses) else { return Ok(None) };
        let requested = service.spec.cluster_ip.clone();
        let refuse = |service: &Service, detail: String| {
            let error = FieldError::new(FieldErrorKind::Invalid, PATH, detail).value(requested.as_str());
            Err(invalid(&Object::Service(Arc::new(service.clone())), error))
        };
        let address = if requested.is_empty() {
            match cidr.find_free(ledger, random) {
                Some(address) => address,
                None => return refuse(service, format!("failed to allocate an address: the range {cidr} is full")),
            }
        } else {
            match requested.parse::<Ipv4Addr>() {
                Ok(address) if cidr.is_assignable(address) => address,
                _ => {
                    return refuse(
                        service,
                        format!(
                            "failed to allocate IP {requested}: the provided IP is not in the valid range. \
                             The range of valid IPs is {cidr}"
                        ),
                    );
                }
            }
        };
        if address::is_allocated(ledger, address) {
            return refuse(service, format!("failed to allocate IP {address}: provided IP is already allocated"));
        }
        if let Err(error) = self.allocate_node_ports(service, None).await? {
            return Err(invalid(&Object::Service(Arc::new(service.clone())), error));
        }
        if let Some(ledger) = self.ledger_mut(index).and_then(OpenLedger::addresses) {
            address::allocate(ledger, address);
        }
        service.spec.cluster_ip = address.to_string().into();
        service.spec.cluster_ips = vec![service.spec.cluster_ip.clone()];
        Ok(Some(index))
    }

    /// Allocates and releases the cluster IP and the node ports of an updated service.
    pub(crate) async fn reallocate(&mut self, new: &mut Service, old: &Service) -> Result<Option<usize>, ApiError> {
        match (old.external_name(), new.external_name()) {
            (Some(_), _) => self.allocate_cluster_ip(new).await,
            (None, Some(_)) => self.release_cluster_ip(old).await,
            (None, None) => {
                let allocated = self.allocate_node_ports(new, Some(old)).await?;
                allocated.map_err(|error| invalid(&Object::Service(Arc::new(new.clone())), error))
            }
        }
    }

    /// Releases the cluster IP of a deleted service.
    pub(crate) async fn release_cluster_ip(&mut self, service: &Service) -> Result<Option<usize>, ApiError> {
        let Ok(address) = service.spec.cluster_ip.parse::<Ipv4Addr>() else { return Ok(None) };
        let index = self.open_address_ledger().await?;
        if let Some(ledger) = self.ledger_mut(index).and_then(OpenLedger::addresses) {
            address::release(ledger, address);
            node_port::release(ledger, service);
        }
        Ok(Some(index))
    }
}

/// Removes the unchanged fields that only the previous type of a service has.
fn drop_fields_of_old_type(new: &mut Service, old: &Service) {
    if old.is_load_balancer() && !new.is_load_balancer() {
        clear_if_unchanged(
            &mut new.spec.allocate_load_balancer_node_ports,
            &old.spec.allocate_load_balancer_node_ports,
        );
        clear_if_unchanged(&mut new.spec.load_balancer_class, &old.spec.load_balancer_class);
        new.status.load_balancer.clear();
    }
    if old.external_name().is_none() && new.external_name().is_some() {
        clear_if_unchanged(&mut new.spec.internal_traffic_policy, &old.spec.internal_traffic_policy);
        for field in ["ipFamilies", "ipFamilyPolicy"] {
            if new.spec_field(field) == old.spec_field(field) {
                new.spec.extra.remove(field);
            }
        }
        if new.spec.cluster_ip.is_empty() || new.spec.cluster_ip == old.spec.cluster_ip {
            (new.spec.cluster_ip, new.spec.cluster_ips) = Default::default();
        }
    }
}

fn clear_if_unchanged<T>(new: &mut Preserved<T>, old: &Preserved<T>) {
    if *new == *old {
        new.clear();
    }
}

/// Keeps the cluster IP if an update omits it, and rejects a change. Only a service of type
/// `ExternalName` has none.
pub(crate) fn preserve_cluster_ip(new: &mut Service, old: &Service) -> Option<FieldError> {
    if new.spec.kind.is_empty() {
        new.spec.kind = old.spec.kind.clone();
    }
    drop_fields_of_old_type(new, old);
    if old.external_name().is_some() || new.external_name().is_some() {
        return None;
    }
    let spec = &mut new.spec;
    if spec.cluster_ip.is_empty() {
        spec.cluster_ip = old.spec.cluster_ip.clone();
    }
    if spec.cluster_ips.is_empty() {
        spec.cluster_ips = old.spec.cluster_ips.clone();
    }
    for field in ["ipFamilies", "ipFamilyPolicy"] {
        if let (None, Some(json)) = (spec.extra.get(field), old.spec.extra.get(field))
            && let Ok(raw) = RawValue::from_string(json.into())
        {
            spec.extra.insert(field, raw);
        }
    }
    if spec.cluster_ip != old.spec.cluster_ip {
        return Some(immutable("spec.clusterIP").value(spec.cluster_ip.as_str()));
    }
    (spec.cluster_ips != old.spec.cluster_ips)
        .then(|| immutable(PATH).value(spec.cluster_ips.first().map_or("", |s| s.as_str())))
}
