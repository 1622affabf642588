//! Validation of NetworkPolicies, ServiceCIDRs and IPAddresses.

use super::field::Field;
use crate::validate::FieldErrorKind;
use crate::{Cidr, names};
use serde_json::Value;
use std::net::IpAddr;

const INVALID_IP: &str = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)";

/// Parses the CIDR in a field, and reports an error if it is invalid.
fn checked_cidr(field: &Field<'_>) -> Option<Cidr> {
    field.name(cidr);
    Cidr::parse_strict(field.text())
}

fn is_strict_subset(inner: Cidr, outer: Cidr) -> bool {
    inner.prefix() > outer.prefix() && outer.contains_network(inner)
}

pub(in crate::validate) fn cidr(text: &str) -> names::CheckResult {
    match Cidr::parse_strict(text) {
        Some(_) => Ok(()),
        None => Err("must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)".into()),
    }
}

pub(super) fn ip(text: &str) -> names::CheckResult {
    text.parse::<IpAddr>().map(drop).map_err(|_| INVALID_IP.into())
}

pub(super) fn policy(policy: &Field<'_>, _: &Value) {
    let spec = policy.get("spec");
    spec.get("podSelector").selector();
    for (direction, peers) in [("ingress", "from"), ("egress", "to")] {
        for rule in spec.get(direction).items() {
            rule.get("ports").items().for_each(|port| policy_port(&port));
            rule.get(peers).items().for_each(|peer| policy_peer(&peer));
        }
    }
    let types = spec.get("policyTypes");
    if types.list().len() > 2 {
        return types.invalid("may not specify more than two policyTypes");
    }
    types.items().for_each(|kind| kind.one_of(&["Ingress", "Egress"]));
}

fn policy_port(rule: &Field<'_>) {
    if let Some(protocol) = rule.optional("protocol") {
        protocol.one_of(&["TCP", "UDP", "SCTP"]);
    }
    let port = rule.get("port");
    if port.value.is_number() {
        port.port();
    }
    port.name(names::port_name);
    let Some(end) = rule.optional("endPort") else { return };
    match port.value {
        Value::Null => end.invalid("may not be specified when `port` is not specified"),
        Value::String(_) => end.invalid("may not be specified when `port` is non-numeric"),
        _ => {
            if end.number() < port.number() {
                end.invalid_as(port.number(), "must be greater than or equal to `port`");
            }
            end.port();
        }
    }
}

fn policy_peer(peer: &Field<'_>) {
    let selectors = ["podSelector", "namespaceSelector"].map(|name| peer.optional(name));
    selectors.iter().flatten().for_each(Field::selector);
    let has_selector = selectors.iter().any(Option::is_some);
    let Some(block) = peer.optional("ipBlock") else {
        if !has_selector {
            peer.missing("must specify a peer");
        }
        return;
    };
    if let Some(range) = Some(block.get("cidr")).filter(|cidr| cidr.require("")).as_ref().and_then(checked_cidr) {
        for except in block.get("except").items() {
            if checked_cidr(&except).is_some_and(|inner| !is_strict_subset(inner, range)) {
                except.invalid("must be a strict subset of `cidr`");
            }
        }
    }
    if has_selector {
        peer.error(FieldErrorKind::Forbidden, None, "may not specify both ipBlock and another peer");
    }
}

pub(super) fn service_cidr(object: &Field<'_>, old: &Value) {
    let list = object.get("spec.cidrs");
    list.require("at least one CIDR required");
    if list.list().len() > 2 {
        return list.invalid("may only hold up to 2 values");
    }
    let mut families = Vec::new();
    for field in list.items() {
        let Some(cidr) = checked_cidr(&field) else { continue };
        families.push(cidr.address().is_ipv4());
        if cidr.has_host_bits() {
            field.invalid("must not have bits set beyond the prefix length");
        }
    }
    if matches!(families[..], [first, second] if first == second) {
        list.invalid("may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64");
    }
    // An update may add a range for a second IP family, but may not change or remove one.
    let before = old["spec"]["cidrs"].as_array().map_or(&[][..], Vec::as_slice);
    if before.len() > list.list().len() {
        return list.invalid("field is immutable");
    }
    for (cidr, _) in list.items().zip(before).filter(|(cidr, before)| cidr.value != *before) {
        cidr.invalid("field is immutable");
    }
}

pub(super) fn ip_address(object: &Field<'_>, old: &Value) {
    object.get("metadata.name").name(|name| match name.parse::<IpAddr>() {
        Ok(address) if address.to_string() == name => Ok(()),
        Ok(address) => Err(format!("must be in canonical form (\"{address}\")")),
        Err(_) => Err(INVALID_IP.into()),
    });
    let parent = object.get("spec.parentRef");
    if !parent.require("") {
        return;
    }
    parent.get("group").name(names::subdomain);
    parent.get("resource").required_name(names::path_segment);
    parent.get("name").required_name(names::path_segment);
    parent.get("namespace").name(names::path_segment);
    if parent.differs(old) {
        parent.invalid_as(parent.internal_form(&["Group", "Resource", "Namespace", "Name"]), "field is immutable");
    }
}
