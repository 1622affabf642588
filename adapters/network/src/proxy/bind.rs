//! Binds Service ports. An error names the address, the cause and the remedy.

use super::spec::{Protocol, ServiceKey};
use parking_lot::Mutex;
use socket2::{Domain, SockRef, Socket, Type};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::sync::Arc;

/// First unprivileged port on Linux by default.
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

const EVERYWHERE: &str = "another program is listening on all addresses";

/// The reason why a port could not be bound.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProblemKind {
    /// Another socket uses the address, often by listening on 0.0.0.0.
    InUse,
    /// The process lacks the privilege to bind the port.
    Privilege,
    /// The process has too few file descriptors left.
    Descriptors,
    /// Any other error of the operating system.
    Other,
}

/// A Service port that could not be bound as requested.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortProblem {
    /// The service.
    pub service: ServiceKey,
    /// The transport protocol.
    pub protocol: Protocol,
    /// The service port.
    pub port: u16,
    /// The type of the problem, for the reason of a condition.
    pub kind: ProblemKind,
    /// The cause, as a phrase without a full stop.
    pub cause: String,
    /// The remedy, as a phrase without a full stop.
    pub remedy: String,
}

/// The state of a Service port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PortState {
    /// Listening on the Service port.
    Listening {
        /// The address and the Service port.
        address: SocketAddr,
    },
    /// Listening on another port of the virtual IP, for lack of privilege.
    Remapped {
        /// The address and the actual port.
        address: SocketAddr,
        /// The cause, and how to get the Service port.
        problem: PortProblem,
    },
    /// Not listening. The bind is retried with exponential backoff.
    Blocked {
        /// The cause and the remedy.
        problem: PortProblem,
    },
}

/// A change of a port's state, for an Event and the Service's conditions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortReport {
    /// The service.
    pub service: ServiceKey,
    /// The transport protocol.
    pub protocol: Protocol,
    /// The service port.
    pub port: u16,
    /// The new state.
    pub state: PortState,
}

/// A bound socket, non-blocking.
#[derive(Debug)]
pub(super) enum BoundSocket {
    Tcp(TcpListener),
    Udp(UdpSocket),
}

/// Binds addresses. Tests inject errors.
pub(super) trait Binder: Send + Sync {
    fn bind(&self, protocol: Protocol, address: SocketAddr, backlog: i32) -> io::Result<BoundSocket>;

    /// Replaces the sockets that are used in place of new ones.
    fn inherit(&self, _sockets: Vec<OwnedFd>) {}

    /// Replaces the addresses that may be bound although the host does not have them.
    fn allow_foreign(&self, _addresses: BTreeSet<Ipv4Addr>) {}
}

/// Binds addresses through the operating system.
#[derive(Default)]
pub(super) struct SystemBinder {
    inherited: Mutex<BTreeMap<(Protocol, SocketAddr), BoundSocket>>,
    foreign: Mutex<BTreeSet<Ipv4Addr>>,
}

impl Binder for SystemBinder {
    fn inherit(&self, sockets: Vec<OwnedFd>) {
        let entry = |socket: Socket| {
            let address = socket.local_addr().ok()?.as_socket()?;
            Some(match socket.r#type().ok()? {
                Type::STREAM => ((Protocol::Tcp, address), BoundSocket::Tcp(socket.into())),
                _ => ((Protocol::Udp, address), BoundSocket::Udp(socket.into())),
            })
        };
        *self.inherited.lock() = sockets.into_iter().map(Socket::from).filter_map(entry).collect();
    }

    fn allow_foreign(&self, addresses: BTreeSet<Ipv4Addr>) {
        *self.foreign.lock() = addresses;
    }

    fn bind(&self, protocol: Protocol, address: SocketAddr, backlog: i32) -> io::Result<BoundSocket> {
        if let Some(inherited) = self.inherited.lock().remove(&(protocol, address)) {
            return Ok(inherited);
        }
        let kind = if protocol == Protocol::Tcp { Type::STREAM } else { Type::DGRAM };
        let socket = Socket::new(Domain::for_address(address), kind, None)?;
        if address.is_ipv6() {
            // Clients of IPv4 have listeners of their own, with their own claims.
            socket.set_only_v6(true)?;
        }
        #[cfg(target_os = "linux")]
        if matches!(address.ip(), IpAddr::V4(ip) if self.foreign.lock().contains(&ip)) {
            socket.set_ip_transparent_v4(true)?;
        }
        socket.set_nonblocking(true)?;
        if protocol == Protocol::Udp {
            // With address reuse, another program could share a UDP address unnoticed.
            socket.bind(&address.into())?;
            return Ok(BoundSocket::Udp(socket.into()));
        }
        socket.set_reuse_address(true)?;
        tune_for_loopback(&SockRef::from(&socket));
        socket.bind(&address.into())?;
        socket.listen(backlog)?;
        Ok(BoundSocket::Tcp(socket.into()))
    }
}

/// Selects the simplest congestion control for connections within this host, which have no network
/// path to probe. One with pacing (bbr) costs up to a fifth of the connections. Accepted sockets
/// inherit the setting.
pub(super) fn tune_for_loopback(socket: &SockRef<'_>) {
    // Every kernel has it. If it is rejected, the system's default works as well.
    #[cfg(target_os = "linux")]
    let _ = socket.set_tcp_congestion(b"reno");
    #[cfg(not(target_os = "linux"))]
    let _ = socket;
}

/// The Service port and address of a bind.
#[derive(Debug, Clone)]
pub(super) struct BindRequest {
    pub(super) service: ServiceKey,
    pub(super) protocol: Protocol,
    pub(super) port: u16,
    pub(super) address: IpAddr,
}

/// Binds the Service port, or, for lack of privilege, the port that is `offset` higher.
pub(super) fn bind_port(
    binder: &Arc<dyn Binder>,
    request: &BindRequest,
    backlog: i32,
    offset: u16,
) -> Result<(BoundSocket, PortState), PortProblem> {
    let address = SocketAddr::new(request.address, request.port);
    let error = match binder.bind(request.protocol, address, backlog) {
        Ok(bound) => return Ok((bound, PortState::Listening { address })),
        Err(error) => error,
    };
    let Some(mapped) = mapped_port(request.port, &error, offset) else {
        return Err(problem(request, address, &error));
    };
    let mapped = SocketAddr::new(request.address, mapped);
    match binder.bind(request.protocol, mapped, backlog) {
        Ok(bound) => {
            let mut problem = problem(request, address, &error);
            problem.cause = format!("{}; listening on {mapped} instead", problem.cause);
            Ok((bound, PortState::Remapped { address: mapped, problem }))
        }
        Err(error) => Err(problem(request, mapped, &error)),
    }
}

/// Returns the problem of a Service without a file descriptor for its listener.
pub(super) fn out_of_descriptors(request: &BindRequest) -> PortProblem {
    let address = SocketAddr::new(request.address, request.port);
    problem(request, address, &io::Error::from_raw_os_error(libc::EMFILE))
}

/// Returns the problem of a Service whose port is reserved.
pub(super) fn reserved(request: &BindRequest) -> PortProblem {
    let BindRequest { service, protocol, port, address } = request.clone();
    let address = SocketAddr::new(address, port);
    let cause = format!("not listening on {protocol} {address}: the port is reserved for the host");
    let remedy =
        "change the Service port, or remove it from --reserved-ports if neither the API server nor the node uses it"
            .into();
    PortProblem { service, protocol, port, kind: ProblemKind::InUse, cause, remedy }
}

/// Returns the problem of a Service whose address and port belong to another one.
pub(super) fn outranked(request: &BindRequest, owner: &ServiceKey) -> PortProblem {
    let BindRequest { service, protocol, port, address } = request.clone();
    let address = SocketAddr::new(address, port);
    let cause = format!("not listening on {protocol} {address}, which belongs to {owner}");
    let remedy = "choose another port or address".into();
    PortProblem { service, protocol, port, kind: ProblemKind::InUse, cause, remedy }
}

/// Returns whether another program has the port of a single address on all addresses.
pub(super) fn is_taken_everywhere(request: &BindRequest) -> bool {
    let address = SocketAddr::new(request.address, request.port);
    !address.ip().is_unspecified() && describe_conflict(request.protocol, address).starts_with(EVERYWHERE)
}

fn mapped_port(port: u16, error: &io::Error, offset: u16) -> Option<u16> {
    let privilege = port < FIRST_UNPRIVILEGED_PORT && error.kind() == io::ErrorKind::PermissionDenied;
    if privilege { port.checked_add(offset) } else { None }
}

fn problem(request: &BindRequest, address: SocketAddr, error: &io::Error) -> PortProblem {
    let protocol = request.protocol;
    let (kind, cause, remedy) = match (error.kind(), error.raw_os_error()) {
        (io::ErrorKind::AddrInUse, _) => (
            ProblemKind::InUse,
            format!("cannot bind {protocol} {address}: {}", describe_conflict(protocol, address)),
            format!(
                "stop the program that uses port {port}, make it listen on a single address such as 127.0.0.1, or \
                 change the Service port (`ss -lnp 'sport = :{port}'` shows the program)",
                port = address.port()
            ),
        ),
        (io::ErrorKind::PermissionDenied, _) => (
            ProblemKind::Privilege,
            format!("cannot bind {protocol} {address}: this process is not allowed to bind ports below 1024"),
            "use port 1024 or higher, lower net.ipv4.ip_unprivileged_port_start, or grant CAP_NET_BIND_SERVICE".into(),
        ),
        (io::ErrorKind::AddrNotAvailable, _) | (_, Some(libc::EAFNOSUPPORT)) => (
            ProblemKind::Other,
            format!("cannot bind {protocol} {address}: this host does not have that address"),
            "add the address to a network interface, or correct the node's addresses".into(),
        ),
        (_, Some(libc::EMFILE | libc::ENFILE)) => (
            ProblemKind::Descriptors,
            format!("cannot bind {protocol} {address}: too few file descriptors are left"),
            "raise the open file limit (`ulimit -n`), or reduce the number of Service ports in this namespace".into(),
        ),
        _ => (
            ProblemKind::Other,
            format!("cannot bind {protocol} {address}: {error}"),
            "fix the reported error; the bind is retried automatically".into(),
        ),
    };
    PortProblem { service: request.service.clone(), protocol, port: request.port, kind, cause, remedy }
}

/// Describes the conflicting socket, as far as the system's socket tables show it.
fn describe_conflict(protocol: Protocol, address: SocketAddr) -> String {
    let table = if protocol == Protocol::Tcp { "tcp" } else { "udp" };
    // The state column: 0A is a listening TCP socket, 07 is an unconnected UDP socket.
    let state = if protocol == Protocol::Tcp { "0A" } else { "07" };
    let read = |path: String| std::fs::read_to_string(path).unwrap_or_default();
    let v4 = read(format!("/proc/thread-self/net/{table}"));
    let v6 = read(format!("/proc/thread-self/net/{table}6"));
    let is_bound = |ip: IpAddr| {
        let local = format!("{}:{:04X}", as_in_table(ip), address.port());
        let text = if ip.is_ipv4() { &v4 } else { &v6 };
        text.lines().any(|line| {
            let mut fields = line.split_ascii_whitespace().skip(1);
            fields.next() == Some(&*local) && fields.nth(1) == Some(state)
        })
    };
    if address.is_ipv4() && is_bound(Ipv4Addr::UNSPECIFIED.into()) {
        format!("{EVERYWHERE} ({}:{})", Ipv4Addr::UNSPECIFIED, address.port())
    } else if is_bound(Ipv6Addr::UNSPECIFIED.into()) {
        format!("{EVERYWHERE} ([{}]:{})", Ipv6Addr::UNSPECIFIED, address.port())
    } else if is_bound(address.ip()) {
        "another socket listens on the same address".into()
    } else {
        "the address is already in use".into()
    }
}

/// Returns an address as the socket tables have it: in hexadecimal words of native byte order.
fn as_in_table(address: IpAddr) -> String {
    let octets = match address {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let (words, _) = octets.as_chunks::<4>();
    words.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(port: u16) -> BindRequest {
        let service = ServiceKey::new("default", "shop");
        BindRequest { service, protocol: Protocol::Tcp, port, address: Ipv4Addr::new(127, 90, 1, 1).into() }
    }

    /// Rejects low ports, as the system does without the privilege.
    struct Unprivileged;

    impl Binder for Unprivileged {
        fn bind(&self, protocol: Protocol, address: SocketAddr, backlog: i32) -> io::Result<BoundSocket> {
            if address.port() < FIRST_UNPRIVILEGED_PORT {
                return Err(io::Error::from_raw_os_error(libc::EACCES));
            }
            SystemBinder::default().bind(protocol, address, backlog)
        }
    }

    #[test]
    fn a_low_port_is_remapped_without_privilege() {
        let binder: Arc<dyn Binder> = Arc::new(Unprivileged);
        let (_bound, state) = bind_port(&binder, &request(80), 16, 10_000).unwrap();
        let PortState::Remapped { address, problem } = state else { panic!("{state:?}") };
        assert_eq!(address.to_string(), "127.90.1.1:10080");
        assert_eq!(problem.kind, ProblemKind::Privilege);
        assert!(problem.cause.contains("cannot bind TCP 127.90.1.1:80") && problem.cause.contains("10080 instead"));
        let (_bound, state) = bind_port(&binder, &request(8080), 16, 10_000).unwrap();
        assert!(matches!(state, PortState::Listening { .. }));
    }

    #[test]
    fn only_a_missing_privilege_below_1024_is_mapped() {
        let denied = io::Error::from_raw_os_error(libc::EACCES);
        let in_use = io::Error::from_raw_os_error(libc::EADDRINUSE);
        assert_eq!(mapped_port(443, &denied, 10_000), Some(10_443));
        assert_eq!(mapped_port(443, &in_use, 10_000), None);
        assert_eq!(mapped_port(1024, &denied, 10_000), None);
        assert_eq!(mapped_port(1023, &denied, u16::MAX), None);
    }

    #[test]
    fn the_conflicting_socket_is_reported() {
        let all = TcpListener::bind("0.0.0.0:0").unwrap();
        let port = all.local_addr().unwrap().port();
        let binder: Arc<dyn Binder> = Arc::new(SystemBinder::default());
        let problem = bind_port(&binder, &request(port), 16, 10_000).unwrap_err();
        assert_eq!(problem.kind, ProblemKind::InUse);
        assert!(problem.cause.contains("is listening on all addresses (0.0.0.0"), "{}", problem.cause);
        let one = TcpListener::bind("127.90.1.1:0").unwrap();
        let problem = bind_port(&binder, &request(one.local_addr().unwrap().port()), 16, 10_000).unwrap_err();
        assert!(problem.cause.contains("another socket listens on the same address"), "{}", problem.cause);
    }
}
