//! The registry of pod addresses in use on this host, across all clusters and users. Each shim
//! holds an abstract socket with the address in its name.
//!
//! The kernel frees the name when the shim ends for any reason, so nothing is left over after a
//! crash. Pods that outlive the program that started them keep their address.

use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use steersman_network::pod_sockets::{PREFIX, connect_to_shim};

/// Reserves an address until the returned socket is dropped. Only the shims of pods with a network
/// namespace accept connections on it.
pub(super) fn claim(ip: Ipv4Addr) -> io::Result<UnixListener> {
    let name = SocketAddr::from_abstract_name(format!("{PREFIX}{ip}"))?;
    UnixListener::bind_addr(&name).map_err(|error| match error.kind() {
        io::ErrorKind::AddrInUse => io::Error::new(
            io::ErrorKind::AddrInUse,
            format!("the pod address {ip} is in use by a pod from another cluster on this host: stop that pod"),
        ),
        _ => error,
    })
}

/// Returns whether a shim holds an address. The cost does not grow with the number of pods.
pub(super) fn is_claimed(ip: Ipv4Addr) -> bool {
    // A shim that accepts no connections has a full queue after a while.
    connect_to_shim(ip).map_or_else(|error| error.kind() == io::ErrorKind::WouldBlock, |_| true)
}

/// Returns the addresses of all pods that run as processes or containers on this host, of any cluster and user,
/// in no particular order. Pods in other network namespaces are not included, and cannot conflict.
///
/// # Errors
/// When the kernel's list of sockets (`/proc/net/unix`) cannot be read.
pub fn claimed_addresses() -> io::Result<Vec<Ipv4Addr>> {
    Ok(addresses(&fs::read_to_string("/proc/net/unix")?))
}

/// Extracts the addresses from the kernel's list, in which `@` marks abstract names.
pub(super) fn addresses(list: &str) -> Vec<Ipv4Addr> {
    let name = |line: &str| line.split_whitespace().nth(7)?.strip_prefix('@')?.strip_prefix(PREFIX)?.parse().ok();
    list.lines().filter_map(name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, Instant};

    #[test]
    fn an_address_is_claimed_once_and_seen() {
        // Outside the ranges of pods, so that nothing else on the host uses it.
        let [high, low, ..] = std::process::id().to_le_bytes();
        let ip = Ipv4Addr::new(127, 255, high, low);
        let held = claim(ip).unwrap();
        assert!(claimed_addresses().unwrap().contains(&ip));
        assert!((0..5000).all(|_| is_claimed(ip)), "also with a full queue");
        let error = claim(ip).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        assert!(error.to_string().contains(&ip.to_string()), "{error}");
        drop(held);
        // A child that a parallel test has forked holds the socket until it executes its program.
        let deadline = Instant::now() + Duration::from_secs(20);
        while claimed_addresses().unwrap().contains(&ip) || is_claimed(ip) {
            assert!(Instant::now() < deadline, "{ip} is still claimed");
            std::thread::yield_now();
        }
        claim(ip).unwrap();
    }

    #[test]
    fn other_sockets_are_ignored() {
        let list = "Num       RefCount Protocol Flags    Type St Inode Path\n\
            000000006e635d79: 00000002 00000000 00010000 0001 01 1 @steersman-pod-127.72.0.9\n\
            000000006e635d80: 00000002 00000000 00010000 0001 01 2 @steersman-addresses-0\n\
            000000006e635d81: 00000002 00000000 00010000 0001 01 3 /run/steersman-pod-127.72.0.8\n\
            000000006e635d82: 00000003 00000000 00000000 0001 03 4\n";
        assert_eq!(addresses(list), [Ipv4Addr::new(127, 72, 0, 9)]);
    }
}
