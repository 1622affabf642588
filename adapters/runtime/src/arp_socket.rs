//! A packet socket for ARP.

use std::io;
use std::os::fd::OwnedFd;
use tokio::io::unix::AsyncFd;

/// Opens a socket that reads and writes the ARP frames of one interface. It needs `CAP_NET_RAW`.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "no safe wrapper has sockaddr_ll")]
pub fn open_arp_socket(interface: u32) -> io::Result<AsyncFd<OwnedFd>> {
    use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
    use std::os::fd::AsRawFd as _;

    // Without a protocol, the socket receives nothing until it is bound.
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(AddressFamily::PACKET, SocketType::RAW, flags, None)?;
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: (libc::ETH_P_ARP as u16).to_be(),
        sll_ifindex: interface.cast_signed(),
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    let length = size_of_val(&address) as libc::socklen_t;
    // SAFETY: The pointer and the length describe `address`, which outlives the call.
    match unsafe { libc::bind(socket.as_raw_fd(), (&raw const address).cast(), length) } {
        0 => crate::process::readable(socket),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Fails, because only Linux has packet sockets.
#[cfg(not(target_os = "linux"))]
pub fn open_arp_socket(_interface: u32) -> io::Result<AsyncFd<OwnedFd>> {
    Err(io::ErrorKind::Unsupported.into())
}
