//! The administrator's own names, and forwarders for single domains.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// DNS port.
const PORT: u16 = 53;
/// Maximum number of forwarders of a domain. A query may need a socket for each.
const MAX_FORWARDERS: usize = 3;
const MAX_NAME_BYTES: usize = 253;
const MAX_LABEL_BYTES: usize = 63;

/// Names and forwarders outside the domain of the cluster. All names are in lower case and without the final dot.
#[derive(Debug, Default)]
pub struct CustomNames {
    hosts: BTreeMap<String, Vec<IpAddr>>,
    /// The addresses of all names below a domain.
    wildcards: BTreeMap<String, Vec<IpAddr>>,
    /// By domain. That of all names is empty.
    forwarders: BTreeMap<String, Vec<SocketAddr>>,
}

/// The reason why a line is ignored. Quoted words are cut off, since they end up in an Event.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidLine {
    /// The word in the place of an address.
    #[error("\"{0:.64}\" is not a valid IP address")]
    Address(String),
    /// The word in the place of a name.
    #[error("\"{0:.64}\" is not a valid DNS name")]
    Name(String),
    /// A name in the domain of the cluster.
    #[error("\"{0:.64}\" is in the cluster domain, which is reserved for Services")]
    InCluster(String),
    /// A line of `hosts` has no name.
    #[error("expected an address and at least one name")]
    NoName,
    /// A line of `forwarders` has too few or too many addresses.
    #[error("expected a domain and 1 to {MAX_FORWARDERS} addresses")]
    Forwarders,
    /// A domain that an earlier line has.
    #[error("\"{0:.64}\" already has forwarders: list them all on one line")]
    Repeated(String),
}

/// Returns a name and its parents, down to the empty one.
fn suffixes(name: &str) -> impl Iterator<Item = &str> {
    let parents = name.match_indices('.').map(move |(dot, _)| &name[dot + 1..]);
    std::iter::once(name).chain(parents).chain([""])
}

/// Returns the words of a line before its comment.
fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split('#').next().unwrap_or_default().split_ascii_whitespace()
}

fn is_label(label: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    (1..=MAX_LABEL_BYTES).contains(&label.len()) && label.bytes().all(is_allowed)
}

fn parse_name(word: &str, cluster: &str) -> Result<String, InvalidLine> {
    let name = word.strip_suffix('.').unwrap_or(word).to_ascii_lowercase();
    if name.len() > MAX_NAME_BYTES || !name.split('.').all(is_label) || name.parse::<IpAddr>().is_ok() {
        return Err(InvalidLine::Name(word.into()));
    }
    if suffixes(&name).any(|suffix| suffix == cluster) {
        return Err(InvalidLine::InCluster(word.into()));
    }
    Ok(name)
}

fn parse_forwarder(word: &str) -> Result<SocketAddr, InvalidLine> {
    match word.parse::<IpAddr>() {
        Ok(ip) => Ok(SocketAddr::new(ip, PORT)),
        Err(_) => word.parse().map_err(|_| InvalidLine::Address(word.into())),
    }
}

impl CustomNames {
    /// Adds a line as in `/etc/hosts`. A name may start with `*.`. `cluster` is the domain of the cluster.
    ///
    /// # Errors
    /// [`InvalidLine`]. Nothing has changed then.
    pub fn add_hosts(&mut self, line: &str, cluster: &str) -> Result<(), InvalidLine> {
        let mut words = words(line);
        let Some(first) = words.next() else { return Ok(()) };
        let address: IpAddr = first.parse().map_err(|_| InvalidLine::Address(first.into()))?;
        let mut names = Vec::new();
        for word in words {
            let domain = word.strip_prefix("*.");
            names.push((parse_name(domain.unwrap_or(word), cluster)?, domain.is_some()));
        }
        if names.is_empty() {
            return Err(InvalidLine::NoName);
        }
        for (name, is_wildcard) in names {
            let all = if is_wildcard { &mut self.wildcards } else { &mut self.hosts };
            all.entry(name).or_default().push(address);
        }
        Ok(())
    }

    /// Adds a line with a domain, or a dot for all, and the addresses of its servers with optional ports.
    ///
    /// # Errors
    /// As [`CustomNames::add_hosts`].
    pub fn add_forwarders(&mut self, line: &str, cluster: &str) -> Result<(), InvalidLine> {
        let mut words = words(line);
        let Some(first) = words.next() else { return Ok(()) };
        let domain = if first == "." { String::new() } else { parse_name(first, cluster)? };
        let servers: Vec<SocketAddr> = words.map(parse_forwarder).collect::<Result<_, _>>()?;
        if !(1..=MAX_FORWARDERS).contains(&servers.len()) {
            return Err(InvalidLine::Forwarders);
        }
        if self.forwarders.contains_key(&domain) {
            return Err(InvalidLine::Repeated(first.into()));
        }
        self.forwarders.insert(domain, servers);
        Ok(())
    }

    /// Returns the addresses of a name: its own, or else those of the longest wildcard.
    pub(super) fn addresses(&self, name: &str) -> Option<&[IpAddr]> {
        let found = self.hosts.get(name).or_else(|| suffixes(name).skip(1).find_map(|it| self.wildcards.get(it)));
        found.map(Vec::as_slice)
    }

    /// Returns the longest domain of a name that has forwarders, and those.
    pub(super) fn forwarders(&self, name: &str) -> Option<(&str, &[SocketAddr])> {
        let (domain, servers) = suffixes(name).find_map(|domain| self.forwarders.get_key_value(domain))?;
        Some((domain.as_str(), servers.as_slice()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: &str = "cluster.local";

    #[test]
    fn the_longest_match_wins() {
        let mut custom = CustomNames::default();
        for line in ["", "# none", "192.0.2.1 NAS.home. *.home # all", "192.0.2.2 *.apps.home", "2001:db8::1 nas.home"]
        {
            custom.add_hosts(line, CLUSTER).unwrap();
        }
        let found = |name| format!("{:?}", custom.addresses(name).unwrap_or_default());
        let names = ["nas.home", "a.b.home", "a.apps.home", "home", "nothome"];
        assert_eq!(names.map(found), ["[192.0.2.1, 2001:db8::1]", "[192.0.2.1]", "[192.0.2.2]", "[]", "[]"]);

        for line in ["corp 192.0.2.1 [2001:db8::1]:5353", "lab.corp. 192.0.2.2:54", ". 192.0.2.3"] {
            custom.add_forwarders(line, CLUSTER).unwrap();
        }
        let found = |name| format!("{:?}", custom.forwarders(name).unwrap().1);
        let expected = ["[192.0.2.1:53, [2001:db8::1]:5353]", "[192.0.2.2:54]", "[192.0.2.3:53]"];
        assert_eq!(["corp", "a.lab.corp", "notcorp"].map(found), expected);
    }

    #[test]
    fn an_invalid_line_changes_nothing() {
        let mut custom = CustomNames::default();
        for (line, expected) in [
            ("nas.home 192.0.2.1", InvalidLine::Address("nas.home".into())),
            ("192.0.2.1", InvalidLine::NoName),
            ("192.0.2.1 nas.home a..b", InvalidLine::Name("a..b".into())),
            ("192.0.2.1 nas.home a.cluster.local", InvalidLine::InCluster("a.cluster.local".into())),
        ] {
            assert_eq!(custom.add_hosts(line, CLUSTER), Err(expected));
        }
        assert_eq!(custom.addresses("nas.home"), None);
        custom.add_forwarders("corp 192.0.2.1", CLUSTER).unwrap();
        for (line, expected) in [
            ("192.0.2.1 lab", InvalidLine::Name("192.0.2.1".into())),
            ("lab", InvalidLine::Forwarders),
            ("lab ::1 ::2 ::3 ::4", InvalidLine::Forwarders),
            ("lab ns.lab", InvalidLine::Address("ns.lab".into())),
            ("corp 192.0.2.2", InvalidLine::Repeated("corp".into())),
        ] {
            assert_eq!(custom.add_forwarders(line, CLUSTER), Err(expected));
        }
        assert_eq!(custom.forwarders("lab"), None);
    }
}
