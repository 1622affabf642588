//! Validation of Services and endpoints.

use super::compose;
use super::container::port_or_name;
use super::meta;
use super::path::{Errors, Path};
use crate::{EndpointPort, EndpointSlice, Endpoints, Service, ServicePort, Str, names};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

const TYPES: &[&str] = &["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"];

/// Validates a Service: the fields of its type, and unique ports.
pub(super) fn check(service: &Service, errors: &mut Errors) {
    let root = Path::root();
    let path = root.field("spec");
    let spec = &service.spec;
    if !spec.kind.is_empty() {
        errors.one_of(&path.field("type"), &spec.kind, TYPES);
    }
    if service.has_node_ports() && service.is_headless() {
        errors.invalid(
            &path.field("clusterIP"),
            "None",
            format!("may not be set to 'None' for {} services", spec.kind),
        );
    }
    let external_name = service.external_name();
    if let Some(name) = &external_name {
        alias(service, name, &path, errors);
    }
    if service.is_load_balancer() {
        load_balancer(service, &path, errors);
    }
    node_ports(service, &path.field("ports"), errors);
    if spec.ports.is_empty() && !service.is_headless() && external_name.is_none() {
        errors.required(&path.field("ports"), "");
    }
    ports(&spec.ports, &path.field("ports"), errors);
    meta::labels(&spec.selector, &path.field("selector"), errors);
    if !matches!(spec.session_affinity.as_str(), "" | "None" | "ClientIP") {
        errors.unsupported(&path.field("sessionAffinity"), spec.session_affinity.as_str(), &["ClientIP", "None"]);
    }
    let timeout =
        spec.session_affinity_config.as_ref().and_then(|c| c.client_ip.as_ref()).and_then(|c| c.timeout_seconds);
    if let Some(secs) = timeout {
        let path = path.field("sessionAffinityConfig");
        let path = path.field("clientIP");
        if spec.session_affinity != "ClientIP" {
            errors.forbidden(&path, "must not be set when session affinity is None");
        } else if !(1..=86400).contains(&secs) {
            errors.invalid(&path.field("timeoutSeconds"), secs, "must be greater than 0 and at most 86400");
        }
    }
    addresses(service, &path, errors);
    compose::service(service, &root.field("metadata").field("annotations"), errors);
    errors.ratcheting(|errors| external_addresses(service, &path.field("externalIPs"), errors));
    errors.ratcheting(|errors| traffic_policies(service, &path, errors));
    errors.ratcheting(|errors| family_policy(service, &path, errors));
}

/// Rejects a Service that cannot work with IPv4 alone.
fn family_policy(service: &Service, path: &Path<'_>, errors: &mut Errors) {
    // A headless Service without a selector has no address of its own, and its owner writes its endpoints, so any
    // family works.
    let is_only_a_name = service.is_headless() && service.spec.selector.is_empty();
    let policy: Str = service.spec.extra.parse("ipFamilyPolicy");
    if policy == "RequireDualStack" && !is_only_a_name && service.external_name().is_none() {
        let detail = "this cluster is not configured for dual-stack services";
        errors.invalid(&path.field("ipFamilyPolicy"), policy.as_str(), detail);
    }
}

fn traffic_policies(service: &Service, path: &Path<'_>, errors: &mut Errors) {
    let spec = &service.spec;
    let policies = [
        ("externalTrafficPolicy", spec.external_traffic_policy.as_str()),
        ("internalTrafficPolicy", spec.internal_traffic_policy.as_str()),
    ];
    for (field, policy) in policies.iter().filter(|(_, policy)| !policy.is_empty()) {
        errors.one_of(&path.field(field), policy, &["Cluster", "Local"]);
    }
    let port = spec.health_check_node_port();
    if port != 0 && !service.needs_health_check_port() {
        let detail = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
        errors.invalid(&path.field("healthCheckNodePort"), port, detail);
    }
}

/// Validates a change to a Service.
pub(super) fn update(new: &Service, old: &Service, errors: &mut Errors) {
    // A stored Service may have an invalid port, or none. It is still allowed to get a valid one.
    let port = old.spec.health_check_node_port();
    let has_port = old.needs_health_check_port() && NODE_PORTS.contains(&port);
    if has_port && new.needs_health_check_port() && new.spec.health_check_node_port() != port {
        errors.forbidden(&Path::root().field("spec").field("healthCheckNodePort"), "field is immutable");
    }
    let class = new.spec.load_balancer_class.get();
    if new.is_load_balancer() && old.is_load_balancer() && class != old.spec.load_balancer_class.get() {
        errors.invalid(
            &Path::root().field("spec").field("loadBalancerClass"),
            class.map(Str::as_str),
            "may not change once set",
        );
    }
}

fn alias(service: &Service, name: &str, path: &Path<'_>, errors: &mut Errors) {
    const FORBIDDEN: &str = "may not be set for ExternalName services";
    if !service.spec.cluster_ip.is_empty() || !service.spec.cluster_ips.is_empty() {
        errors.forbidden(&path.field("clusterIPs"), FORBIDDEN);
    }
    for field in ["ipFamilies", "ipFamilyPolicy"].into_iter().filter(|field| service.spec.extra.get(field).is_some()) {
        errors.forbidden(&path.field(field), FORBIDDEN);
    }
    if name.is_empty() {
        errors.required(&path.field("externalName"), "");
    } else {
        errors.check_name(&path.field("externalName"), name, names::subdomain(name));
    }
}

fn load_balancer(service: &Service, path: &Path<'_>, errors: &mut Errors) {
    if let Some(class) = service.spec.load_balancer_class.get() {
        errors.check_name(&path.field("loadBalancerClass"), class, names::qualified_name(class));
    }
    for (at, range) in service.spec.load_balancer_source_ranges.as_slice().iter().enumerate() {
        let checked = super::builtin::cidr(range.trim());
        errors.check_name(&path.field("LoadBalancerSourceRanges").index(at), range, checked);
    }
}

fn external_addresses(service: &Service, path: &Path<'_>, errors: &mut Errors) {
    let addresses = service.spec.external_ips();
    for (at, address) in addresses.iter().enumerate().filter(|(_, address)| address.parse::<IpAddr>().is_err()) {
        errors.invalid(&path.index(at), address.as_str(), "must be a valid IP address");
    }
}

/// Range of node ports, as in Kubernetes.
pub const NODE_PORTS: RangeInclusive<i32> = 30_000..=32_767;

fn node_ports(service: &Service, path: &Path<'_>, errors: &mut Errors) {
    let mut seen = BTreeSet::new();
    for (at, port) in service.spec.ports.iter().enumerate().filter(|(_, port)| port.node_port != 0) {
        let path = path.index(at);
        let path = path.field("nodePort");
        if !service.has_node_ports() {
            errors.forbidden(&path, "may not be used when `type` is 'ClusterIP'");
        } else if !NODE_PORTS.contains(&port.node_port) {
            let first = NODE_PORTS.start();
            let last = NODE_PORTS.end();
            errors.invalid(
                &path,
                port.node_port,
                format!("provided port is not in the valid range: must be between {first} and {last}"),
            );
        } else if !seen.insert((port.protocol, port.node_port)) {
            errors.duplicate(&path, port.node_port);
        }
    }
}

fn addresses(service: &Service, path: &Path<'_>, errors: &mut Errors) {
    let spec = &service.spec;
    let list = path.field("clusterIPs");
    let valid = |text: &str| text.is_empty() || text == "None" || text.parse::<Ipv4Addr>().is_ok();
    if !valid(&spec.cluster_ip) {
        errors.invalid(&path.field("clusterIP"), spec.cluster_ip.as_str(), "must be a valid IPv4 address or 'None'");
    }
    if let [_, second, ..] = spec.cluster_ips.as_slice() {
        errors.invalid(&list.index(1), second.as_str(), "only one address is supported: this cluster only uses IPv4");
    }
    if let Some(first) = spec.cluster_ips.first() {
        if !valid(first) {
            errors.invalid(&list.index(0), first.as_str(), "must be a valid IPv4 address or 'None'");
        } else if !spec.cluster_ip.is_empty() && *first != spec.cluster_ip {
            errors.invalid(&list, first.as_str(), "first value must match `clusterIP`");
        }
    }
}

fn ports(ports: &[ServicePort], path: &Path<'_>, errors: &mut Errors) {
    let mut seen_names = BTreeSet::new();
    let mut seen_ports = BTreeSet::new();
    for (at, port) in ports.iter().enumerate() {
        let path = path.index(at);
        if port.name.is_empty() {
            if ports.len() > 1 {
                errors.required(&path.field("name"), "");
            }
        } else {
            errors.check_name(&path.field("name"), &port.name, names::label(&port.name));
            if !seen_names.insert(&port.name) {
                errors.duplicate(&path.field("name"), port.name.as_str());
            }
        }
        errors.port(&path.field("port"), port.port);
        if let Some(protocol) = &port.app_protocol {
            let path = path.field("appProtocol");
            errors.ratcheting(|errors| errors.check_name(&path, protocol, names::qualified_name(protocol)));
        }
        if let Some(target) = &port.target_port {
            port_or_name(target, &path.field("targetPort"), errors);
        }
        if !seen_ports.insert((port.protocol, port.port)) {
            errors.duplicate(&path, format!("{}/{}", port.protocol, port.port));
        }
    }
}

/// Validates legacy Endpoints.
pub(super) fn endpoints(endpoints: &Endpoints, errors: &mut Errors) {
    let root = Path::root();
    for (at, subset) in endpoints.subsets.iter().enumerate() {
        let list = root.field("subsets");
        let path = list.index(at);
        if subset.addresses.is_empty() && subset.not_ready_addresses.is_empty() {
            errors.required(&path, "must specify `addresses` or `notReadyAddresses`");
        }
        for (field, list) in [("addresses", &subset.addresses), ("notReadyAddresses", &subset.not_ready_addresses)] {
            for (at, address) in list.iter().enumerate() {
                if address.ip.parse::<IpAddr>().is_err() {
                    let path = path.field(field);
                    let path = path.index(at);
                    errors.invalid(&path.field("ip"), address.ip.as_str(), "must be a valid IP address");
                }
            }
        }
        endpoint_ports(&subset.ports, &path.field("ports"), errors);
    }
}

fn endpoint_ports(ports: &[EndpointPort], path: &Path<'_>, errors: &mut Errors) {
    let mut seen = BTreeSet::new();
    for (at, port) in ports.iter().enumerate() {
        let path = path.index(at);
        let name = port.name.as_deref().unwrap_or("");
        if name.is_empty() && ports.len() > 1 {
            errors.required(&path.field("name"), "");
        } else if !name.is_empty() {
            errors.check_name(&path.field("name"), name, names::label(name));
        }
        if !seen.insert(name) {
            errors.duplicate(&path.field("name"), name);
        }
        if let Some(number) = port.port {
            errors.port(&path.field("port"), number);
        }
    }
}

/// Validates an EndpointSlice.
pub(super) fn endpoint_slice(slice: &EndpointSlice, errors: &mut Errors) {
    let root = Path::root();
    errors.one_of(&root.field("addressType"), &slice.address_type, &["IPv4", "IPv6", "FQDN"]);
    let list = root.field("endpoints");
    if slice.endpoints.len() > 1000 {
        errors.push(super::FieldErrorKind::TooMany, &list, "must have at most 1000 items");
    }
    for (at, endpoint) in slice.endpoints.iter().enumerate() {
        let path = list.index(at);
        let path = path.field("addresses");
        if endpoint.addresses.is_empty() {
            errors.required(&path, "must contain at least 1 address");
        }
        for (at, address) in endpoint.addresses.iter().enumerate() {
            let ok = match slice.address_type.as_str() {
                "IPv4" => address.parse::<Ipv4Addr>().is_ok(),
                "IPv6" => address.parse::<Ipv6Addr>().is_ok(),
                _ => names::subdomain(address).is_ok(),
            };
            if !ok {
                let detail = format!("must be an address of type {}", slice.address_type);
                errors.invalid(&path.index(at), address.as_str(), detail);
            }
        }
    }
    endpoint_ports(&slice.ports, &root.field("ports"), errors);
}
