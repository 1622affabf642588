//! IP addresses and networks.

use crate::budget::{Budget, Fault, fail};
use crate::value::{Outcome, Val};
use std::net::{IpAddr, Ipv4Addr};
use steersman_domain::Cidr;

pub(super) const SIGNATURES: &[(&str, &str)] = &[
    ("ip", "string>ip .cidr>ip"),
    ("cidr", "string>cidr"),
    ("isIP isCIDR ip.isCanonical", "string>bool"),
    ("string", "ip>string cidr>string"),
    ("family", ".ip>int"),
    ("isUnspecified isLoopback isLinkLocalMulticast isLinkLocalUnicast isGlobalUnicast", ".ip>bool"),
    ("containsIP", ".cidr,ip>bool .cidr,string>bool"),
    ("containsCIDR", ".cidr,cidr>bool .cidr,string>bool"),
    ("masked", ".cidr>cidr"),
    ("prefixLength", ".cidr>int"),
];

pub(super) fn call<'a>(name: &str, arguments: &[Val<'a>], _: &mut Budget) -> Outcome<'a> {
    Ok(match (name, arguments) {
        ("ip", [Val::Str(text)]) => Val::Ip(address(text)?),
        ("ip", [Val::Cidr(cidr)]) => Val::Ip(cidr.address()),
        ("cidr", [Val::Str(text)]) => Val::Cidr(network(text)?),
        ("isIP", [Val::Str(text)]) => Val::Bool(address(text).is_ok()),
        ("isCIDR", [Val::Str(text)]) => Val::Bool(network(text).is_ok()),
        ("ip.isCanonical", [Val::Str(text)]) => Val::Bool(address(text)?.to_string() == **text),
        ("string", [Val::Ip(ip)]) => Val::string(ip.to_string()),
        ("string", [Val::Cidr(cidr)]) => Val::string(cidr.to_string()),
        ("family", [Val::Ip(ip)]) => Val::Int(if ip.is_ipv4() { 4 } else { 6 }),
        ("isUnspecified", [Val::Ip(ip)]) => Val::Bool(ip.is_unspecified()),
        ("isLoopback", [Val::Ip(ip)]) => Val::Bool(ip.is_loopback()),
        ("isLinkLocalUnicast", [Val::Ip(ip)]) => Val::Bool(is_link_local(*ip)),
        ("isLinkLocalMulticast", [Val::Ip(IpAddr::V4(ip))]) => Val::Bool(ip.octets()[..3] == [224, 0, 0]),
        ("isLinkLocalMulticast", [Val::Ip(IpAddr::V6(ip))]) => Val::Bool(ip.segments()[0] & 0xff0f == 0xff02),
        ("isGlobalUnicast", [Val::Ip(ip)]) => {
            let is_local = ip.is_unspecified() || ip.is_loopback() || is_link_local(*ip);
            Val::Bool(!is_local && !ip.is_multicast() && *ip != Ipv4Addr::BROADCAST)
        }
        ("masked", [Val::Cidr(cidr)]) => Val::Cidr(cidr.masked()),
        ("prefixLength", [Val::Cidr(cidr)]) => Val::Int(cidr.prefix().into()),
        ("containsIP", [Val::Cidr(cidr), Val::Ip(ip)]) => Val::Bool(cidr.contains(*ip)),
        ("containsIP", [Val::Cidr(cidr), Val::Str(text)]) => Val::Bool(cidr.contains(address(text)?)),
        ("containsCIDR", [Val::Cidr(cidr), Val::Cidr(other)]) => Val::Bool(cidr.contains_network(*other)),
        ("containsCIDR", [Val::Cidr(cidr), Val::Str(text)]) => Val::Bool(cidr.contains_network(network(text)?)),
        _ => return Err(Fault::NoOverload),
    })
}

fn address(text: &str) -> Result<IpAddr, Fault> {
    match text.parse() {
        Ok(ip) if is_ipv4_mapped(ip) => fail(format!("IPv4-mapped IPv6 address {text:?} is not allowed")),
        Ok(ip) => Ok(ip),
        Err(error) => fail(format!("IP Address {text:?} parse error during conversion from string: {error}")),
    }
}

fn network(text: &str) -> Result<Cidr, Fault> {
    let parsed = Cidr::parse_strict(text).filter(|cidr| !is_ipv4_mapped(cidr.address()));
    parsed.ok_or_else(|| Fault::Failed(format!("network address parse error during conversion from string: {text:?}")))
}

fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

fn is_ipv4_mapped(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if ip.to_ipv4_mapped().is_some())
}
