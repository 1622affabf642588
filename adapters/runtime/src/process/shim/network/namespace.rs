//! Creates the network namespace of a pod, with its devices, addresses and route.

use super::device::hardware_address;
use crate::process::shim::isolation::set_sysctl;
use crate::process::sys::namespaces::{create_tap, unshare};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::thread::UnshareFlags;
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd as _, OwnedFd};
use steersman_domain::ports::SandboxOptions;
use steersman_network::links::LOOPBACK;
use steersman_network::netlink::Netlink;

const DEVICE: &str = "eth0";
/// Packets that wait for the shim: the default of TAP devices.
const QUEUE: u32 = 1000;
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

/// Opens the file from which tun and TAP devices are made.
pub(in crate::process::shim) fn open_tun() -> io::Result<OwnedFd> {
    let tun = rustix::fs::open("/dev/net/tun", OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty());
    tun.map_err(|error| {
        let advice = match error {
            Errno::NOENT | Errno::NODEV => "; load the tun kernel module, or pass the device to this container",
            Errno::ACCESS => "; set that file's mode to 666",
            _ => "",
        };
        io::Error::other(format!("cannot open /dev/net/tun: {error}{advice}"))
    })
}

/// Returns the namespace, and the shim's end of its device. A routed pod gets its device later.
pub(super) fn create(ip: Ipv4Addr, options: &SandboxOptions) -> io::Result<(OwnedFd, Option<OwnedFd>)> {
    on_thread(|| {
        unshare(UnshareFlags::NEWNET)?;
        set_sysctl("net.ipv4.conf.default.route_localnet", "1")?;
        set_sysctl("net.ipv4.ip_unprivileged_port_start", "0")?;
        // The kernel may lack IPv6, and a user namespace most groups.
        let _optional = set_sysctl("net.ipv6.conf.default.disable_ipv6", "1");
        let _optional = ["0 2147483647", "0 0"].iter().find(|all| set_sysctl("net.ipv4.ping_group_range", all).is_ok());
        let mut sysctls = options.sysctls.iter().filter(|(name, _)| name.starts_with("net."));
        sysctls.try_for_each(|(name, value)| set_sysctl(name, value))?;
        let netlink = Netlink::routing()?;
        netlink.start_loopback()?;
        netlink.add_address(LOOPBACK, Ipv4Addr::LOCALHOST, LOOPBACK_PREFIX)?;
        let tap = (!options.is_routed).then(open_tun).transpose()?;
        if let Some(tap) = &tap {
            create_tap(tap.as_fd(), DEVICE)?;
            // Without ARP, every frame goes to the device's own address, and the shim takes them all.
            netlink.configure_pod(netlink.start_device(DEVICE, QUEUE, Some(hardware_address(ip)))?, ip)?;
        }
        Ok((File::open("/proc/thread-self/ns/net")?.into(), tap))
    })
}
