//! The ways in which a Service requests an address, or agrees to share one. They match those of other load balancers, so
//! that existing manifests work.

use crate::gateway::{ADDRESSES, ENTRY_NAMESPACE, INGRESS_SERVICE, SERVICE_LABEL};
use crate::network::services::BalancerSettings;
use std::net::Ipv4Addr;
use steersman_domain::Service;

/// The annotations of MetalLB, kube-vip and Cilium.
const ADDRESS_ANNOTATIONS: [&str; 5] = [
    "metallb.io/loadBalancerIPs",
    "metallb.universe.tf/loadBalancerIPs",
    "kube-vip.io/loadbalancerIPs",
    "lbipam.cilium.io/ips",
    "io.cilium/lb-ipam-ips",
];
const SHARING_ANNOTATIONS: [&str; 3] =
    ["metallb.io/allow-shared-ip", "metallb.universe.tf/allow-shared-ip", "lbipam.cilium.io/sharing-key"];

/// A request for an address.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Request {
    /// The field or annotation.
    pub(super) source: &'static str,
    /// A comma-separated list. Dual-stack manifests have an IPv6 address in it too.
    pub(super) list: String,
}

impl Request {
    /// Returns the request that a Service makes by itself.
    pub(super) fn of(service: &Service) -> Option<Self> {
        if !service.is_balanced_by_hosts() {
            return None;
        }
        let annotations = &service.metadata.annotations;
        let annotated = ADDRESS_ANNOTATIONS.into_iter().find_map(|name| Some((name, annotations.get(name)?.as_str())));
        let field = service.spec_field("loadBalancerIP");
        let (source, list) = annotated.or(field.as_str().map(|address| ("loadBalancerIP", address)))?;
        if list.trim().is_empty() { None } else { Some(Request { source, list: list.trim().to_owned() }) }
    }

    /// Like [`Request::of`], but includes the pool addresses that are configured for the gateway.
    pub(super) fn including_gateway(service: &Service, settings: &BalancerSettings) -> Option<Self> {
        if let Some(address) = settings.ingress_address
            && is_ingress_service(service)
        {
            return Some(Request { source: "ingressAddress", list: address.to_string() });
        }
        if service.metadata.labels.contains_key(SERVICE_LABEL)
            && let Some(list) = service.metadata.annotations.get(ADDRESSES)
        {
            return Some(Request { source: "the Gateway's spec.addresses", list: list.to_string() });
        }
        Request::of(service)
    }

    /// Returns the first IPv4 address. A Service gets only one.
    pub(super) fn address(&self) -> Option<Ipv4Addr> {
        self.list.split(',').find_map(|entry| entry.trim().parse().ok())
    }
}

pub(super) fn is_ingress_service(service: &Service) -> bool {
    service.metadata.namespace == ENTRY_NAMESPACE && service.metadata.name == INGRESS_SERVICE
}

/// Returns the key that Services must have in common to share an address.
pub(super) fn sharing_key(service: &Service) -> Option<&str> {
    let key = SHARING_ANNOTATIONS.into_iter().find_map(|name| service.metadata.annotations.get(name))?;
    if key.is_empty() { None } else { Some(key.as_str()) }
}
