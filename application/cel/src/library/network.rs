//! IP addresses and networks.

use crate::budget::{Budget, Fault, fail};
use crate::value::{Outcome, Val};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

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
        ("ip", [Val::Cidr(ip, _)]) => Val::Ip(*ip),
        ("cidr", [Val::Str(text)]) => network(text).map(|(ip, bits)| Val::Cidr(ip, bits))?,
        ("isIP", [Val::Str(text)]) => Val::Bool(address(text).is_ok()),
        ("isCIDR", [Val::Str(text)]) => Val::Bool(network(text).is_ok()),
        ("ip.isCanonical", [Val::Str(text)]) => Val::Bool(address(text)?.to_string() == **text),
        ("string", [Val::Ip(ip)]) => Val::string(ip.to_string()),
        ("string", [Val::Cidr(ip, bits)]) => Val::string(format!("{ip}/{bits}")),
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
        ("masked", [Val::Cidr(ip, bits)]) => Val::Cidr(masked(*ip, *bits), *bits),
        ("prefixLength", [Val::Cidr(_, bits)]) => Val::Int((*bits).into()),
        ("containsIP" | "containsCIDR", [Val::Cidr(ip, bits), other]) => {
            let (other, other_bits) = match (name, other) {
                ("containsIP", Val::Ip(other)) => (*other, u8::MAX),
                ("containsIP", Val::Str(text)) => (address(text)?, u8::MAX),
                ("containsCIDR", Val::Cidr(other, bits)) => (*other, *bits),
                ("containsCIDR", Val::Str(text)) => network(text)?,
                _ => return Err(Fault::NoOverload),
            };
            Val::Bool(other_bits >= *bits && masked(other, *bits) == masked(*ip, *bits))
        }
        _ => return Err(Fault::NoOverload),
    })
}

fn address(text: &str) -> Result<IpAddr, Fault> {
    match text.parse() {
        Ok(IpAddr::V6(ip)) if ip.to_ipv4_mapped().is_some() => {
            fail(format!("IPv4-mapped IPv6 address {text:?} is not allowed"))
        }
        Ok(ip) => Ok(ip),
        Err(error) => fail(format!("IP Address {text:?} parse error during conversion from string: {error}")),
    }
}

fn network(text: &str) -> Result<(IpAddr, u8), Fault> {
    let parsed = text.split_once('/').and_then(|(ip, length)| {
        let ip = address(ip).ok()?;
        let bits = length.parse::<u8>().ok()?;
        (bits.to_string() == length && bits <= if ip.is_ipv4() { 32 } else { 128 }).then_some((ip, bits))
    });
    parsed.ok_or_else(|| Fault::Failed(format!("network address parse error during conversion from string: {text:?}")))
}

fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

fn masked(ip: IpAddr, bits: u8) -> IpAddr {
    match ip {
        IpAddr::V4(ip) => Ipv4Addr::from_bits(ip.to_bits() & !u32::MAX.unbounded_shr(bits.into())).into(),
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & !u128::MAX.unbounded_shr(bits.into())).into(),
    }
}
