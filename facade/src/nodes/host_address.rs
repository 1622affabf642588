//! The address of the nodes of this host. A cloud machine does not have its public address: NAT translates that to a
//! private one. Its nodes listen on the private address, and publish the public one.

use super::machine;
use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::path::Path;

/// The file with the last given address that this host had itself.
///
/// Such an address is missing while its device is down, as that of a VPN is early in a boot. If it counted as translated
/// then, the nodes would listen in another network, which may be the internet, and never on that address.
const OWN_ADDRESS_FILE: &str = "own-address";

/// The address of a host, from the inside and from the outside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HostAddress {
    /// The address on which the nodes listen.
    pub(crate) local: IpAddr,
    /// The address by which other hosts reach them.
    pub(crate) published: IpAddr,
}

/// Returns whether this host lacks an address that NAT could translate. NAT is not supported for IPv6.
pub(crate) fn is_foreign(address: IpAddr) -> bool {
    address.is_ipv4() && UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

impl HostAddress {
    /// Returns an address that is not translated.
    pub(crate) fn direct(address: IpAddr) -> Self {
        HostAddress { local: address, published: address }
    }

    /// Decides where the nodes listen if the settings give their address. `default` is their address without that setting.
    ///
    /// If the host has nothing to put in place of a foreign address, that address is returned, and listening on it fails.
    pub(crate) fn of(given: IpAddr, default: IpAddr, data_dir: &Path) -> Self {
        let file = data_dir.join(OWN_ADDRESS_FILE);
        let was_own = fs::read_to_string(&file).is_ok_and(|last| last == given.to_string());
        if !is_foreign(given) {
            if !was_own && let Err(error) = fs::write(&file, given.to_string()) {
                tracing::warn!(%error, "cannot record that this host has the address {given}");
            }
            return Self::direct(given);
        }
        if was_own {
            tracing::warn!(
                "this host had the address {given} at an earlier start: bring its device up, or remove {} if NAT \
                 translates the address now",
                file.display()
            );
            return Self::direct(given);
        }
        let is_usable = default.is_ipv4() && !default.is_loopback();
        let local = if is_usable { Some(default) } else { machine::main_address() };
        let Some(local) = local else { return Self::direct(given) };
        tracing::info!("this host does not have the address {given}, so NAT must forward its ports to {local}");
        HostAddress { local, published: given }
    }

    /// Returns the published address if NAT translates it.
    pub(crate) fn translated(self) -> Option<IpAddr> {
        (self.published != self.local).then_some(self.published)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    const PUBLIC: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 7));
    const PRIVATE: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2));

    #[test]
    fn a_foreign_address_is_published_and_the_default_one_is_bound() {
        let dir = tempfile::tempdir().expect("a directory");
        let address = HostAddress::of(PUBLIC, PRIVATE, dir.path());
        assert_eq!((address.local, address.translated()), (PRIVATE, Some(PUBLIC)));
        assert_eq!(HostAddress::of(PUBLIC, PRIVATE, dir.path()), address, "the next start decides the same");
    }

    #[test]
    fn an_address_that_the_host_once_had_is_not_taken_for_a_translated_one() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join(OWN_ADDRESS_FILE);
        let own = IpAddr::V4(Ipv4Addr::LOCALHOST);
        assert_eq!(HostAddress::of(own, PRIVATE, dir.path()), HostAddress::direct(own));
        assert_eq!(fs::read_to_string(&file).expect("a record"), "127.0.0.1");
        fs::write(&file, PUBLIC.to_string()).expect("written");
        assert_eq!(HostAddress::of(PUBLIC, PRIVATE, dir.path()), HostAddress::direct(PUBLIC));
    }
}
