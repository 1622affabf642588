//! Validation of network policies and of the kinds for service addresses.

use super::field::Field;
use crate::names;
use crate::validate::FieldErrorKind;
use serde_json::Value;
use std::net::IpAddr;

const INVALID_IP: &str = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)";

/// An address range.
#[derive(Clone, Copy)]
struct Cidr {
    is_v4: bool,
    /// The address, aligned to the highest bit.
    bits: u128,
    length: u32,
}

impl Cidr {
    fn parse(text: &str) -> Option<Self> {
        let (address, length) = text.split_once('/')?;
        let length = length.parse().ok().filter(|number: &u32| number.to_string() == length)?;
        match address.parse().ok()? {
            IpAddr::V4(v4) if length <= 32 => Some(Cidr { is_v4: true, bits: u128::from(v4.to_bits()) << 96, length }),
            IpAddr::V6(v6) if length <= 128 => Some(Cidr { is_v4: false, bits: v6.to_bits(), length }),
            _ => None,
        }
    }

    fn of(field: &Field<'_>) -> Option<Self> {
        field.name(cidr);
        Self::parse(field.text())
    }

    fn strictly_contains(self, other: Cidr) -> bool {
        self.is_v4 == other.is_v4
            && self.length < other.length
            && (self.bits ^ other.bits).leading_zeros() >= self.length
    }
}

pub(in crate::validate) fn cidr(text: &str) -> names::CheckResult {
    Cidr::parse(text).map(drop).ok_or_else(|| "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)".into())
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
    if let Some(range) = Some(block.get("cidr")).filter(|cidr| cidr.require("")).as_ref().and_then(Cidr::of) {
        for except in block.get("except").items() {
            if Cidr::of(&except).is_some_and(|inner| !range.strictly_contains(inner)) {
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
        let Some(cidr) = Cidr::of(&field) else { continue };
        families.push(cidr.is_v4);
        if cidr.bits.trailing_zeros() < 128 - cidr.length {
            field.invalid("must not have bits set beyond the prefix length");
        }
    }
    if matches!(families[..], [first, second] if first == second) {
        list.invalid("may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64");
    }
    // A second family may be added.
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
