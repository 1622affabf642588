//! The port at which other hosts reach the first node of a data directory, unless `--tunnel-port` is set.

use super::stored_formats;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

/// The usual port. It is fixed so that a firewall can admit it.
pub const DEFAULT_PORT: u16 = 6450;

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
    /// A free one, because that is the default saved in the data directory.
    Free,
}

impl DefaultPort {
    /// Decides for a data directory. Call it before the agents of the first start create their directories.
    pub(crate) fn of(data_dir: &Path, ip: IpAddr) -> Self {
        if ip.is_loopback() {
            return DefaultPort::FreeOnLoopback;
        }
        if stored_formats::default_port(data_dir, DEFAULT_PORT) == 0 {
            return DefaultPort::Free;
        }
        let was_served = stored_formats::last_address(data_dir) == Some(SocketAddr::new(ip, DEFAULT_PORT));
        DefaultPort::Fixed { was_served }
    }

    /// Records the address that the node got.
    pub(crate) fn record(&self, data_dir: &Path, address: SocketAddr) {
        if *self != DefaultPort::Free {
            stored_formats::save_address(data_dir, address);
        }
    }

    /// Tells the administrator about a free port, which no firewall expects.
    pub(crate) fn report(&self, address: SocketAddr) {
        match self {
            DefaultPort::Fixed { .. } if address.port() != DEFAULT_PORT => tracing::warn!(
                "port {DEFAULT_PORT} is in use, so other nodes connect to this node at {address}: if there is a \
                 firewall between them, choose a port with --tunnel-port and open it"
            ),
            DefaultPort::Free => tracing::info!(
                "other nodes connect to this node at {address}, which changes with every start: set --tunnel-port \
                 {DEFAULT_PORT} to use a fixed port"
            ),
            DefaultPort::Fixed { .. } | DefaultPort::FreeOnLoopback => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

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
    fn a_node_that_took_free_ports_saves_that_default() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir_all(dir.path().join("nodes/a")).expect("a directory");
        for address in ["192.0.2.1:40000", "192.0.2.1:40001"] {
            assert_eq!(start(dir.path(), address), DefaultPort::Free);
        }
        let saved = dir.path().join("network/default-port");
        assert_eq!(fs::read_to_string(&saved).expect("saved"), "0");
        assert!(!dir.path().join("network/address").exists(), "0.1.5 would move to the fixed port");

        fs::write(&saved, "6450\n").expect("written");
        assert_eq!(start(dir.path(), "192.0.2.1:6450"), DefaultPort::Fixed { was_served: false });
    }

    #[test]
    fn a_node_that_0_1_5_served_on_the_fixed_port_keeps_it() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir_all(dir.path().join("nodes/a")).expect("a directory");
        fs::create_dir_all(dir.path().join("network")).expect("a directory");
        fs::write(dir.path().join("network/address"), "192.0.2.1:6450").expect("written");
        assert_eq!(start(dir.path(), "192.0.2.1:6450"), DefaultPort::Fixed { was_served: true });
    }
}
