//! Creates the network namespace of a pod, with its devices, addresses and route.

use super::device::{MTU, hardware_address};
use crate::process::shim::isolation::set_sysctl;
use crate::process::sys::namespaces::{create_tap, unshare};
use rustix::fs::{Mode, OFlags};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use rustix::thread::UnshareFlags;
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd as _, OwnedFd};
use steersman_domain::Str;

const DEVICE: &str = "eth0";
/// The index of `lo` in every namespace.
const LOOPBACK_INDEX: u32 = 1;
/// Leaves 127.64.0.0 and above, where the Services and processes of the host are, to the route.
const LOOPBACK_PREFIX: u8 = 10;

/// Runs a function on a thread of its own, which may change its network namespace. The shim itself
/// cannot: without root there is no way back.
pub(super) fn on_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, work)?;
        thread.join().map_err(|_| io::Error::other("a thread of the shim panicked"))?
    })
}

/// Returns the namespace, and the shim's end of its device.
pub(super) fn create(ip: Ipv4Addr, sysctls: &[(Str, Str)]) -> io::Result<(OwnedFd, OwnedFd)> {
    on_thread(|| {
        unshare(UnshareFlags::NEWNET)?;
        let tap = rustix::fs::open("/dev/net/tun", OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty());
        let tap = tap.map_err(|error| io::Error::other(format!("/dev/net/tun: {error}")))?;
        create_tap(tap.as_fd(), DEVICE)?;
        set_sysctl("net.ipv4.conf.eth0.route_localnet", "1")?;
        set_sysctl("net.ipv4.ip_unprivileged_port_start", "0")?;
        // The kernel may lack IPv6, and a user namespace most groups.
        let _optional = set_sysctl("net.ipv6.conf.eth0.disable_ipv6", "1");
        let _optional = ["0 2147483647", "0 0"].iter().find(|all| set_sysctl("net.ipv4.ping_group_range", all).is_ok());
        sysctls
            .iter()
            .filter(|(name, _)| name.starts_with("net."))
            .try_for_each(|(name, value)| set_sysctl(name, value))?;
        configure(ip)?;
        Ok((File::open("/proc/thread-self/ns/net")?.into(), tap))
    })
}

fn configure(ip: Ipv4Addr) -> io::Result<()> {
    let netlink =
        Netlink(rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None)?);
    let device = rustix::net::netdevice::name_to_index(&netlink.0, DEVICE)?;
    netlink.set_link(LOOPBACK_INDEX, libc::IFF_UP, &[])?;
    netlink.change_address(libc::RTM_DELADDR, LOOPBACK_INDEX, Ipv4Addr::LOCALHOST, 8)?;
    netlink.change_address(libc::RTM_NEWADDR, LOOPBACK_INDEX, Ipv4Addr::LOCALHOST, LOOPBACK_PREFIX)?;
    // Without ARP, every frame goes to the device's own address, and the shim takes them all.
    let attributes = [(libc::IFLA_MTU, &MTU.to_ne_bytes()[..]), (libc::IFLA_ADDRESS, &hardware_address(ip))];
    netlink.set_link(device, libc::IFF_UP | libc::IFF_NOARP, &attributes)?;
    netlink.change_address(libc::RTM_NEWADDR, device, ip, 24)?;
    // Programs find their own address by a default route with a gateway. No pod has that address.
    let gateway = Ipv4Addr::new(169, 254, 1, 1).octets();
    // `struct rtmsg`, whose flag 4 says that the gateway is on the link.
    let route = [libc::AF_INET as u8, 0, 0, 0, libc::RT_TABLE_MAIN, libc::RTPROT_BOOT, 0, libc::RTN_UNICAST];
    let attributes =
        [(libc::RTA_OIF, &device.to_ne_bytes()[..]), (libc::RTA_GATEWAY, &gateway), (libc::RTA_PREFSRC, &ip.octets())];
    netlink.request(libc::RTM_NEWROUTE, &[&route[..], &4_u32.to_ne_bytes()].concat(), &attributes)
}

/// A socket for the kernel's routing interface.
struct Netlink(OwnedFd);

impl Netlink {
    fn set_link(&self, index: u32, flags: i32, attributes: &[(u16, &[u8])]) -> io::Result<()> {
        // `struct ifinfomsg`: family and type, index, flags, and the flags to change.
        let link = [[0; 4], index.to_ne_bytes(), flags.to_ne_bytes(), flags.to_ne_bytes()];
        self.request(libc::RTM_SETLINK, link.as_flattened(), attributes)
    }

    fn change_address(&self, kind: u16, index: u32, ip: Ipv4Addr, prefix: u8) -> io::Result<()> {
        let scope = if ip.is_loopback() { libc::RT_SCOPE_HOST } else { libc::RT_SCOPE_UNIVERSE };
        // `struct ifaddrmsg`
        let address = [[libc::AF_INET as u8, prefix, 0, scope], index.to_ne_bytes()];
        self.request(
            kind,
            address.as_flattened(),
            &[(libc::IFA_LOCAL, &ip.octets()), (libc::IFA_ADDRESS, &ip.octets())],
        )
    }

    fn request(&self, kind: u16, body: &[u8], attributes: &[(u16, &[u8])]) -> io::Result<()> {
        let flags = (libc::NLM_F_REQUEST | libc::NLM_F_ACK | libc::NLM_F_CREATE) as u16;
        // `struct nlmsghdr`: length, type, flags, and two numbers that are not needed.
        let mut message = [&[0; 4][..], &kind.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], body].concat();
        for (kind, value) in attributes {
            message.extend([&(4 + value.len() as u16).to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat());
            message.resize(message.len().next_multiple_of(4), 0);
        }
        let length = message.len() as u32;
        message[..4].copy_from_slice(&length.to_ne_bytes());
        rustix::net::send(&self.0, &message, SendFlags::empty())?;
        // The acknowledgement has a negative error number after its header.
        let mut response = [0; 20];
        rustix::net::recv(&self.0, &mut response, RecvFlags::empty())?;
        let [.., a, b, c, d] = response;
        match i32::from_ne_bytes([a, b, c, d]) {
            0 => Ok(()),
            error => Err(io::Error::other(format!("netlink request {kind}: {}", io::Error::from_raw_os_error(-error)))),
        }
    }
}
