//! The address range for a cluster's containers.

use crate::{Cidr, Key, Kind, ObjectMeta};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

/// The prefix length of one node's range.
const NODE_PREFIX: u8 = 24;
/// The prefix length of the largest private network.
const SHORTEST_PREFIX: u8 = 8;

/// The networks that the container range must not overlap, each with its purpose.
const RESERVED: [(ClusterCidr, &str); 4] = [
    (ClusterCidr { network: Ipv4Addr::UNSPECIFIED, prefix: 8 }, "unspecified addresses"),
    (ClusterCidr { network: Ipv4Addr::new(127, 0, 0, 0), prefix: 8 }, "loopback, Services and processes"),
    (ClusterCidr { network: Ipv4Addr::new(169, 254, 0, 0), prefix: 16 }, "link-local addresses"),
    (ClusterCidr { network: Ipv4Addr::new(224, 0, 0, 0), prefix: 3 }, "multicast and future use"),
];

/// The IPv4 range from which each node in a cluster gets a /24 for its containers. Defaults to 10.216.0.0/13.
///
/// ```
/// use steersman_domain::container_network::ClusterCidr;
///
/// let range: ClusterCidr = "10.42.0.0/16".parse()?;
/// assert!(range.contains([10, 42, 7, 1].into()));
/// # Ok::<(), steersman_domain::container_network::InvalidClusterCidr>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ClusterCidr {
    network: Ipv4Addr,
    prefix: u8,
}

/// An error returned when a string is not a valid [`ClusterCidr`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidClusterCidr {
    /// The string is not a single IPv4 network.
    #[error("expected one IPv4 network, such as 10.42.0.0/16")]
    Syntax,
    /// The range is too small for even one node.
    #[error("the range is too small: each node needs a /24, so a /16 has room for 256 nodes")]
    TooSmall,
    /// The range is larger than any private network.
    #[error("the range is too large: use a prefix of 8 to 24 bits")]
    TooLarge,
    /// The address has host bits set. Contains the network it belongs to.
    #[error("the address has host bits set: use {0}")]
    HostBits(ClusterCidr),
    /// The range overlaps a reserved network. Contains that network and its purpose.
    #[error("the range overlaps {0}, which is reserved for {1}: use a private network, such as 10.42.0.0/16")]
    Reserved(String, &'static str),
}

impl ClusterCidr {
    /// On the `kube-system` namespace: the container address range, if it is not the default. It is set when the
    /// cluster is created, and never changes.
    pub const ANNOTATION: &str = "steersman.io/cluster-cidr";

    /// Returns the key of the object that has [`ClusterCidr::ANNOTATION`].
    pub fn key() -> Key {
        Key::cluster(Kind::Namespace, "kube-system")
    }

    /// Returns a cluster's range, given the metadata of the object at [`ClusterCidr::key`].
    pub fn recorded_in(system: &ObjectMeta) -> Self {
        system.annotations.get(Self::ANNOTATION).and_then(|text| text.parse().ok()).unwrap_or_default()
    }

    /// Returns the first address.
    pub fn network(self) -> Ipv4Addr {
        self.network
    }

    /// Returns the network mask.
    pub fn mask(self) -> Ipv4Addr {
        Ipv4Addr::from(mask(self.prefix))
    }

    /// Returns the number of nodes that fit in the range.
    pub fn nodes(self) -> u32 {
        1 << (NODE_PREFIX - self.prefix)
    }

    /// Returns whether the range contains an address.
    pub fn contains(self, ip: Ipv4Addr) -> bool {
        self.overlaps(ip, 32)
    }

    /// Returns whether the range overlaps another network.
    pub fn overlaps(self, network: Ipv4Addr, prefix: u8) -> bool {
        (self.network.to_bits() ^ network.to_bits()) & mask(self.prefix.min(prefix)) == 0
    }
}

fn mask(prefix: u8) -> u32 {
    !u32::MAX.checked_shr(prefix.into()).unwrap_or(0)
}

impl Default for ClusterCidr {
    fn default() -> Self {
        ClusterCidr { network: Ipv4Addr::new(10, 216, 0, 0), prefix: 13 }
    }
}

impl FromStr for ClusterCidr {
    type Err = InvalidClusterCidr;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let cidr = Cidr::parse_lenient(text.trim()).ok_or(InvalidClusterCidr::Syntax)?;
        let IpAddr::V4(network) = cidr.masked().address() else { return Err(InvalidClusterCidr::Syntax) };
        let prefix = cidr.prefix();
        let range = ClusterCidr { network, prefix };
        if prefix > NODE_PREFIX {
            return Err(InvalidClusterCidr::TooSmall);
        }
        if prefix < SHORTEST_PREFIX {
            return Err(InvalidClusterCidr::TooLarge);
        }
        if let Some((reserved, purpose)) = RESERVED.iter().find(|(reserved, _)| reserved.overlaps(network, prefix)) {
            return Err(InvalidClusterCidr::Reserved(reserved.to_string(), purpose));
        }
        // A cluster's range can never change, so reject what may be a typo instead of silently correcting it.
        if cidr.has_host_bits() {
            return Err(InvalidClusterCidr::HostBits(range));
        }
        Ok(range)
    }
}

impl fmt::Display for ClusterCidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.network, self.prefix)
    }
}

impl TryFrom<String> for ClusterCidr {
    type Error = InvalidClusterCidr;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<ClusterCidr> for String {
    fn from(range: ClusterCidr) -> Self {
        range.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_knows_its_addresses() {
        let range: ClusterCidr = "10.42.0.0/16".parse().expect("valid");
        assert_eq!((range.to_string().as_str(), range.nodes()), ("10.42.0.0/16", 256));
        let addresses = [[10, 41, 255, 255], [10, 42, 0, 0], [10, 42, 255, 255], [10, 43, 0, 0]];
        assert_eq!(addresses.map(|ip| range.contains(ip.into())), [false, true, true, false]);
        let networks = [([0, 0, 0, 0], 0), ([10, 0, 0, 0], 8), ([10, 42, 9, 0], 24), ([10, 40, 0, 0], 15)];
        assert_eq!(networks.map(|(ip, prefix)| range.overlaps(ip.into(), prefix)), [true, true, true, false]);
    }

    #[test]
    fn unusable_ranges_are_refused_with_their_reason() {
        for (text, reason) in [
            ("10.42.0.0", "expected one IPv4 network"),
            ("10.42.0.0/33", "expected one IPv4 network"),
            ("10.42.0.0/16,2001:db8::/56", "expected one IPv4 network"),
            ("10.42.0.0/25", "too small"),
            ("10.0.0.0/7", "too large"),
            ("10.42.1.0/16", "use 10.42.0.0/16"),
            ("127.64.0.0/16", "overlaps 127.0.0.0/8"),
            ("169.0.0.0/8", "overlaps 169.254.0.0/16"),
            ("240.0.0.0/16", "overlaps 224.0.0.0/3"),
        ] {
            let error = text.parse::<ClusterCidr>().expect_err(text).to_string();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
