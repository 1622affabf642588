//! The port at which other hosts reach the first node of a data directory, unless one is set.
//!
//! Earlier releases took a free port. A firewall may have been opened for the range of those ports, so a node that other
//! hosts have reached that way stays with them. A file tells the data directories apart.

use super::handover::DIR;
use std::fs::{self, DirBuilder};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

/// The port. It is fixed so that a firewall can admit it.
pub(crate) const DEFAULT_PORT: u16 = 6450;
/// The file with the address of the first node, as the last data path has served it.
const FILE: &str = "address";

/// The port that a node takes by default.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DefaultPort {
    /// [`DEFAULT_PORT`], if it is free.
    Fixed {
        /// True if the last data path had it. That one gives the port up, unlike another cluster.
        was_served: bool,
    },
    /// A free one, since no firewall is in the way of a loopback address, and many clusters may share that address.
    FreeOnLoopback,
    /// A free one, as with the earlier release that has used the data directory.
    FreeAsBefore,
}

impl DefaultPort {
    /// Decides for a data directory. Call it before the agents of the first start create their directories.
    pub(crate) fn of(data_dir: &Path, ip: IpAddr) -> Self {
        if ip.is_loopback() {
            return DefaultPort::FreeOnLoopback;
        }
        match fs::read_to_string(data_dir.join(DIR).join(FILE)) {
            Ok(last) => DefaultPort::Fixed { was_served: last == SocketAddr::new(ip, DEFAULT_PORT).to_string() },
            Err(_) if data_dir.join("nodes").exists() => DefaultPort::FreeAsBefore,
            Err(_) => DefaultPort::Fixed { was_served: false },
        }
    }

    /// Records the address that the node has got.
    pub(crate) fn record(&self, data_dir: &Path, address: SocketAddr) {
        if *self == DefaultPort::FreeAsBefore && address.port() != DEFAULT_PORT {
            return;
        }
        let dir = data_dir.join(DIR);
        let created = DirBuilder::new().mode(0o700).recursive(true).create(&dir);
        if let Err(error) = created.and_then(|()| fs::write(dir.join(FILE), address.to_string())) {
            tracing::warn!(%error, "failed to save this node's tunnel port, so the port may change after a restart");
        }
    }

    /// Tells the administrator about a free port, which no firewall expects.
    pub(crate) fn report(&self, address: SocketAddr) {
        match self {
            DefaultPort::Fixed { .. } if address.port() != DEFAULT_PORT => tracing::warn!(
                "port {DEFAULT_PORT} is in use, so other nodes connect to this node at {address}: if there is a \
                 firewall between them, choose a port with --tunnel-port and open it"
            ),
            DefaultPort::FreeAsBefore => tracing::info!(
                "other nodes still connect to this node at {address}, on the dynamic port chosen before the update: \
                 set --tunnel-port {DEFAULT_PORT} to use the same fixed port as new nodes"
            ),
            DefaultPort::Fixed { .. } | DefaultPort::FreeOnLoopback => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays a start that gets an address, and returns its default.
    fn start(data_dir: &Path, address: &str) -> DefaultPort {
        let address: SocketAddr = address.parse().expect("an address");
        let default = DefaultPort::of(data_dir, address.ip());
        default.record(data_dir, address);
        fs::create_dir_all(data_dir.join("nodes/a")).expect("a directory");
        default
    }

    #[test]
    fn a_new_node_gets_the_fixed_port_once_other_hosts_can_reach_it() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(start(dir.path(), "127.0.0.1:40000"), DefaultPort::FreeOnLoopback);
        assert_eq!(start(dir.path(), "192.0.2.1:40001"), DefaultPort::Fixed { was_served: false });
        assert_eq!(start(dir.path(), "192.0.2.1:6450"), DefaultPort::Fixed { was_served: false });
        assert_eq!(start(dir.path(), "192.0.2.1:6450"), DefaultPort::Fixed { was_served: true });
    }

    #[test]
    fn a_node_of_an_earlier_release_keeps_free_ports_until_the_fixed_one_is_set() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir_all(dir.path().join("nodes/a")).expect("a directory");
        for address in ["192.0.2.1:40000", "192.0.2.1:40001", "192.0.2.1:6450"] {
            assert_eq!(start(dir.path(), address), DefaultPort::FreeAsBefore);
        }
        assert_eq!(start(dir.path(), "192.0.2.1:6450"), DefaultPort::Fixed { was_served: true });
    }
}
