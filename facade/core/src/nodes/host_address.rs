//! The address of the nodes of this host. A cloud machine does not have its public address: NAT translates that to a
//! private one. Its nodes listen on the private address, and publish the public one.

use super::machine;
use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::path::Path;

/// The file with the address on which the nodes listened at the last start.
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

/// Returns whether a foreign address may be that of a device which is down, as that of a VPN is early in a boot. If it
/// counted as translated, the nodes would listen in another network, which may be the internet.
///
/// Earlier releases have not recorded the `last` address. After them, every address that VPNs use is in doubt.
fn may_be_down(address: IpAddr, last: Option<&str>, data_dir: &Path) -> bool {
    match (last, address) {
        (Some(last), _) => last == address.to_string(),
        (None, IpAddr::V4(ip)) => {
            let is_shared_range = matches!(ip.octets(), [100, 64..=127, ..]);
            (ip.is_private() || is_shared_range) && data_dir.join("nodes").exists()
        }
        (None, IpAddr::V6(_)) => false,
    }
}

impl HostAddress {
    /// Returns an address that is not translated.
    pub(crate) fn direct(address: IpAddr) -> Self {
        HostAddress { local: address, published: address }
    }

    /// Decides where the nodes of a data directory listen, and records it. `given` is their address in the settings, and
    /// `default` their address without that setting. Call it before the agents create their directories.
    pub(crate) fn choose(given: Option<IpAddr>, default: IpAddr, data_dir: &Path) -> Self {
        let file = data_dir.join(OWN_ADDRESS_FILE);
        let last = fs::read_to_string(&file).ok();
        let chosen = match given {
            Some(given) if is_foreign(given) && may_be_down(given, last.as_deref(), data_dir) => {
                tracing::warn!(
                    "the address {given} is missing, but this host may have had it at its last start: bring that \
                     network interface up. If the address is behind NAT, run `truncate -s 0 {}`",
                    file.display()
                );
                return Self::direct(given);
            }
            Some(given) if is_foreign(given) => {
                let is_usable = default.is_ipv4() && !default.is_loopback();
                let local = if is_usable { Some(default) } else { machine::main_address() };
                // Listening on the foreign address fails, with an error that names the setting.
                let Some(local) = local else { return Self::direct(given) };
                // It is a warning because a mistyped address looks the same.
                tracing::warn!("this host does not have the address {given}, so NAT must forward its ports to {local}");
                HostAddress { local, published: given }
            }
            Some(own) => Self::direct(own),
            None => Self::direct(default),
        };
        let local = chosen.local.to_string();
        if last.as_ref() != Some(&local)
            && let Err(error) = fs::write(&file, local)
        {
            tracing::warn!(%error, "cannot record the address of this host");
        }
        chosen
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
        for _start in 0..2 {
            let address = HostAddress::choose(Some(PUBLIC), PRIVATE, dir.path());
            assert_eq!((address.local, address.translated()), (PRIVATE, Some(PUBLIC)));
        }
    }

    #[test]
    fn the_address_of_the_last_start_counts_as_translated_only_once_its_record_is_emptied() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(HostAddress::choose(None, PUBLIC, dir.path()), HostAddress::direct(PUBLIC));
        for _start in 0..2 {
            assert_eq!(HostAddress::choose(Some(PUBLIC), PRIVATE, dir.path()), HostAddress::direct(PUBLIC));
        }
        fs::write(dir.path().join(OWN_ADDRESS_FILE), "").expect("emptied");
        assert_eq!(HostAddress::choose(Some(PUBLIC), PRIVATE, dir.path()).local, PRIVATE);
    }

    #[test]
    fn after_an_earlier_release_only_a_public_address_counts_as_translated() {
        let dir = tempfile::tempdir().expect("a directory");
        let vpn = IpAddr::from([100, 64, 0, 5]);
        assert!(!may_be_down(vpn, None, dir.path()), "a new directory has had no address");
        fs::create_dir(dir.path().join("nodes")).expect("created");
        assert!(may_be_down(vpn, None, dir.path()) && may_be_down(PRIVATE, None, dir.path()));
        assert!(!may_be_down(PUBLIC, None, dir.path()));
    }
}
