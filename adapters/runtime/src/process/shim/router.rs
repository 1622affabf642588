//! The holder of a host's router: a process in that network namespace, which creates sockets there for
//! [`steersman_network::router`]. Like a shim it outlives the agent, for as long as pods are plugged in.

use super::isolation::set_sysctl;
use super::network::open_tun;
use crate::id_map::IdMap;
use crate::process::claim;
use crate::process::oom;
use crate::process::sys::exec;
use crate::process::sys::namespaces::{create_tun, defer_port, unshare};
use crate::process::wire::READY;
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::net::{AddressFamily, Protocol, SocketFlags, SocketType, netlink};
use rustix::thread::UnshareFlags;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use steersman_network::descriptors;
use steersman_network::netlink::Netlink;
use steersman_network::router::{Held, SOCKET, load_connection_tracking, pod_device};

/// Time for the agent that has started the holder to connect.
const FIRST_WAIT: Timespec = Timespec { tv_sec: 30, tv_nsec: 0 };
/// Interval at which a holder without an agent looks for its pods.
const POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 200_000_000 };

/// Settings below `net.ipv4`. A new namespace inherits some from the host.
const SETTINGS: [(&str, &str); 13] = [
    ("ip_forward", "1"),
    ("conf.all.route_localnet", "1"),
    ("conf.all.send_redirects", "0"),
    ("conf.default.send_redirects", "0"),
    ("conf.all.rp_filter", "0"),
    ("conf.out.rp_filter", "0"),
    ("conf.mesh.rp_filter", "0"),
    // The mesh has checked the source, so the kernel need not look it up.
    ("conf.mesh.accept_local", "1"),
    // Pods cannot forge their source address.
    ("conf.default.rp_filter", "1"),
    // Below the ports that pods and hosts choose, since the proxy connects with their addresses.
    ("ip_local_port_range", "1024 32767"),
    ("tcp_tw_reuse", "1"),
    // A new connection would meet the closed socket of an earlier one with its ports, and not be forwarded.
    ("ip_early_demux", "0"),
    ("icmp_ratelimit", "0"),
];

/// Settings that a kernel may lack.
const OPTIONAL_SETTINGS: [(&str, &str); 4] = [
    ("net.ipv6.conf.all.disable_ipv6", "1"),
    ("net.ipv4.tcp_congestion_control", "reno"),
    ("net.netfilter.nf_conntrack_tcp_be_liberal", "1"),
    // Only the host can raise the limit of tracked connections.
    ("net.netfilter.nf_conntrack_tcp_timeout_time_wait", "5"),
];

const SOCKET_FLAGS: SocketFlags = SocketFlags::CLOEXEC.union(SocketFlags::NONBLOCK);

fn netlink(protocol: Option<Protocol>) -> io::Result<OwnedFd> {
    Ok(rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, SOCKET_FLAGS, protocol)?)
}

fn tun(name: &str, has_offloads: bool) -> io::Result<OwnedFd> {
    let tun = open_tun()?;
    create_tun(tun.as_fd(), name, has_offloads)
        .map_err(|error| explain(&format!("cannot create the tun device {name}"), &error))?;
    Ok(tun)
}

fn explain(step: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{step}: {error}"))
}

struct Holder {
    listener: UnixListener,
    out: OwnedFd,
    mesh: OwnedFd,
    /// The list of Unix sockets on the host, in which shims claim their addresses.
    claims: File,
}

/// Runs the holder in the calling process. Closes `report` once its socket is ready.
pub(super) fn run(dir: &Path, mut report: File) -> ! {
    match Holder::create(dir) {
        Ok(holder) => {
            let _agent_gone = report.write_all(READY.as_bytes());
            drop(report);
            holder.serve();
        }
        Err(error) => drop(write!(report, "{error}")),
    }
    exec::exit_now(0)
}

impl Holder {
    fn create(dir: &Path) -> io::Result<Self> {
        rustix::process::setsid()?;
        oom::protect_from_oom_killer();
        rustix::thread::set_name(c"steer-router")?;
        std::env::set_current_dir(dir)?;
        let null = File::options().read(true).write(true).open("/dev/null")?;
        rustix::stdio::dup2_stdout(&null)?;
        rustix::stdio::dup2_stderr(&null)?;
        let claims = File::open("/proc/self/net/unix")?;
        if IdMap::detect() != IdMap::Host {
            IdMap::Single.enter()?;
        }
        unshare(UnshareFlags::NEWNET).map_err(|error| explain("cannot create a network namespace", &error))?;
        Netlink::routing()?.start_loopback()?;
        let out = tun("out", false)?;
        let mesh = tun("mesh", true)?;
        SETTINGS.iter().try_for_each(|(name, value)| set_sysctl(&format!("net.ipv4.{name}"), value))?;
        let filter = netlink(Some(netlink::NETFILTER)).map_err(|error| {
            explain("cannot open a netfilter socket, which requires the nfnetlink kernel module", &error)
        })?;
        let _optional = load_connection_tracking(&filter.into());
        OPTIONAL_SETTINGS.iter().for_each(|(name, value)| drop(set_sysctl(name, value)));
        let _missing = fs::remove_file(SOCKET);
        let listener = UnixListener::bind(SOCKET)?;
        std::env::set_current_dir("/")?;
        Ok(Holder { listener, out, mesh, claims })
    }

    /// Serves until there is neither an agent nor a pod. A retired network process still counts as an agent.
    fn serve(&self) -> ! {
        let mut agents: Vec<UnixStream> = Vec::new();
        let mut wait = FIRST_WAIT;
        loop {
            let sockets = agents.iter().map(UnixStream::as_fd).chain([self.listener.as_fd()]);
            let mut polled: Vec<_> = sockets.map(|socket| PollFd::from_borrowed_fd(socket, PollFlags::IN)).collect();
            let _interrupted = rustix::event::poll(&mut polled, agents.is_empty().then_some(&wait));
            let ready: Vec<bool> = polled.iter().map(|socket| !socket.revents().is_empty()).collect();
            let mut ready = ready.into_iter();
            let has_left = |agent: &mut UnixStream| ready.next() == Some(true) && self.respond(agent).is_err();
            // They stay open during the decision, for those that wait for the end of this process.
            let _left: Vec<UnixStream> = agents.extract_if(.., has_left).collect();
            if ready.next() == Some(true) {
                agents.extend(self.listener.accept().map(|(agent, _)| agent));
            }
            if agents.is_empty() && self.has_pods().is_ok_and(|has_pods| !has_pods) {
                // Closing connections keep the namespace for minutes, and with it the routes of the host.
                let _not_root = Netlink::routing().map(|netlink| netlink.remove_device("host"));
                exec::exit_now(0);
            }
            wait = POLL_INTERVAL;
        }
    }

    /// Returns whether a pod is plugged in and runs. Its device alone may outlast it.
    fn has_pods(&self) -> io::Result<bool> {
        let devices = fs::read_to_string("/proc/self/net/dev")?;
        let mut claims = Vec::new();
        (&self.claims).rewind().and_then(|()| (&self.claims).read_to_end(&mut claims))?;
        let running = claim::addresses(&String::from_utf8_lossy(&claims));
        Ok(running.into_iter().any(|pod| devices.contains(&pod_device(pod))))
    }

    fn respond(&self, mut agent: &UnixStream) -> io::Result<()> {
        let mut request = [0];
        agent.read_exact(&mut request)?;
        let descriptor = Held::from_byte(request[0]).and_then(|held| self.descriptor(held).ok());
        descriptors::send(agent.as_fd(), &request, descriptor.as_ref().map(OwnedFd::as_fd))
    }

    fn descriptor(&self, held: Held) -> io::Result<OwnedFd> {
        let transparent = |kind| {
            let socket = rustix::net::socket_with(AddressFamily::INET, kind, SOCKET_FLAGS, None)?;
            socket2::SockRef::from(&socket).set_ip_transparent_v4(true)?;
            defer_port(socket.as_fd()).map(|()| socket)
        };
        match held {
            Held::Namespace => Ok(File::open("/proc/self/ns/net")?.into()),
            Held::Out => self.out.try_clone(),
            Held::Mesh => self.mesh.try_clone(),
            Held::Routing => netlink(None),
            Held::Filter => netlink(Some(netlink::NETFILTER)),
            Held::Tcp => transparent(SocketType::STREAM),
            Held::Udp => transparent(SocketType::DGRAM),
        }
    }
}
