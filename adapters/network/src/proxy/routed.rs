//! Traffic that the router cannot forward itself: to the host, to other machines, and to Services that
//! need the proxy.
//!
//! The first packet of a TCP connection waits here until its destination has accepted. So a `connect`
//! in a pod fails if the real one does, which scripts that wait for a port rely on. The packet then
//! goes back to the router, whose kernel accepts the connection.

use super::connection::{dial, relay_to, serve_dialed};
use super::port::Port;
use super::relay::with_scratch;
use super::server::Proxy;
use super::spec::Protocol;
use super::udp::Session;
use crate::dns::is_host_resolver;
use crate::echo::{self, Echo};
use crate::packets::{self, Flow};
use crate::router::Router;
use smoltcp::wire::{Icmpv4DstUnreachable as Unreachable, IpProtocol, Ipv4Packet, TcpPacket, UdpPacket};
use socket2::{SockRef, TcpKeepalive};
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_domain::compose::DOCKER_RESOLVER;
use steersman_domain::container_network::{
    NODE_LOOPBACK, is_metadata_service, is_private_to_host, is_proxied_address, range_of, seen_from_host,
};
use steersman_domain::network_policy::CLUSTER_DNS;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// Time for a client to complete its handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Idle time before probes, which find clients that have vanished.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(60);
/// Time after which a silent UDP flow is closed. Linux keeps its NAT entries as long.
const FLOW_TIMEOUT: Duration = Duration::from_secs(120);
/// That time for DNS and `ping`, where each query is a flow: the longest wait that `resolv.conf` can ask for.
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
/// That time once such a flow has a response.
const ANSWERED_TIMEOUT: Duration = Duration::from_secs(5);
/// UDP flows of one pod. All pods of the host share the descriptors.
const MAX_FLOWS_PER_CLIENT: usize = 512;
/// Datagrams that wait for the socket of one flow.
const MAX_QUEUED_DATAGRAMS: usize = 64;
/// Time for which the UDP flows of a retired proxy still get responses.
const LAST_RESPONSES: Duration = Duration::from_secs(1);
/// Delay after a failed accept, for descriptors to be freed.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The queue of each UDP flow, and the time of its last datagram.
type Flows = BTreeMap<Flow, (mpsc::Sender<Vec<u8>>, Instant)>;

/// Ends a flow of a client that has its share of them: a DNS query, or else the least recently used one.
fn make_room(flows: &mut Flows, client: Ipv4Addr) {
    let first = Flow { from: SocketAddrV4::new(client, 0), to: SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0) };
    let own = flows.range(first..).take_while(|(flow, _)| *flow.from.ip() == client);
    if own.clone().count() >= MAX_FLOWS_PER_CLIENT
        && let Some((&oldest, _)) = own.min_by_key(|(flow, (_, last_used))| (flow.to.port() != 53, *last_used))
    {
        flows.remove(&oldest);
    }
}

/// Queues a datagram for the task of its flow. Returns the queue if the flow is new, and so needs a task.
fn enqueue(flows: &mut Flows, flow: Flow, datagram: &[u8]) -> Option<mpsc::Receiver<Vec<u8>>> {
    let mut new = None;
    if flows.get(&flow).is_none_or(|(sender, _)| sender.is_closed()) {
        make_room(flows, *flow.from.ip());
        let (sender, datagrams) = mpsc::channel(MAX_QUEUED_DATAGRAMS);
        flows.insert(flow, (sender, Instant::now()));
        new = Some(datagrams);
    }
    let (sender, last_used) = flows.get_mut(&flow)?;
    *last_used = Instant::now();
    let _dropped = sender.try_send(datagram.to_vec());
    new
}

/// Where a flow leads.
enum Destination {
    Service(Arc<Port>),
    Outside(SocketAddrV4),
    Refused(Unreachable),
    /// A policy or a source range forbids it, so the packet is dropped.
    Denied,
}

impl Proxy {
    /// Relays the traffic of the proxy's router until its future is dropped, which ends all of it.
    pub async fn relay_routed(self: Arc<Self>) -> io::Result<()> {
        let Some(router) = self.shared.router.get() else { return Ok(()) };
        // Accepted connections inherit it.
        keep_alive(&SockRef::from(&router.listener));
        let mut buffer = Vec::with_capacity(1 << 16);
        let mut handshakes: HashMap<Flow, oneshot::Sender<TcpStream>> = HashMap::new();
        let mut flows = Flows::new();
        let mut tasks = JoinSet::new();
        let mut retired = self.shared.retired.subscribe();
        loop {
            buffer.clear();
            let is_retired = *retired.borrow_and_update();
            tokio::select! {
                _ = retired.changed() => {}
                () = async { tokio::time::sleep(LAST_RESPONSES).await }, if is_retired && !flows.is_empty() => flows.clear(),
                Some(Ok(flow)) = tasks.join_next() => {
                    if handshakes.get(&flow).is_some_and(oneshot::Sender::is_closed) {
                        handshakes.remove(&flow);
                    }
                    if flows.get(&flow).is_some_and(|(sender, _)| sender.is_closed()) {
                        flows.remove(&flow);
                    }
                }
                accepted = router.listener.accept() => match accepted {
                    Ok((client, SocketAddr::V4(from))) => if let Ok(SocketAddr::V4(to)) = client.local_addr() {
                        hand_over(client, handshakes.remove(&Flow { from, to }));
                    },
                    Ok(_) | Err(_) => tokio::time::sleep(ACCEPT_RETRY_INTERVAL).await,
                },
                length = router.out.receive(&mut buffer), if !is_retired => {
                    let bytes = &buffer[..length?];
                    let Ok(packet) = Ipv4Packet::new_checked(bytes) else { continue };
                    match (packet.next_header(), Flow::of(&packet)) {
                        (IpProtocol::Tcp, Some(flow)) => {
                            let is_first = TcpPacket::new_checked(packet.payload()).is_ok_and(|tcp| tcp.syn() && !tcp.ack());
                            if is_first && handshakes.get(&flow).is_none_or(oneshot::Sender::is_closed) {
                                let (waiting, client) = oneshot::channel();
                                handshakes.insert(flow, waiting);
                                tasks.spawn(self.clone().relay_stream(router.clone(), flow, bytes.to_vec(), client));
                            }
                        }
                        (IpProtocol::Udp, Some(flow)) if flow.to.port() != echo::PORT => {
                            let Ok(datagram) = UdpPacket::new_checked(packet.payload()) else { continue };
                            if let Some(datagrams) = enqueue(&mut flows, flow, datagram.payload()) {
                                tasks.spawn(self.clone().relay_datagrams(router.clone(), flow, datagrams));
                            }
                        }
                        _ if packets::is_error(&packet) => {}
                        _ => match echo::flow_of(&packet) {
                            Some(flow) => if let Some(requests) = enqueue(&mut flows, flow, packet.payload()) {
                                tasks.spawn(self.clone().relay_echoes(router.clone(), flow, requests));
                            },
                            None => router.out.send(&packets::rejection(&packet, Unreachable::CommProhibited)),
                        },
                    }
                }
            }
        }
    }

    fn destination(&self, router: &Router, protocol: Protocol, Flow { from, to }: Flow) -> Destination {
        if to.ip() == DOCKER_RESOLVER.ip() {
            let port = if to == DOCKER_RESOLVER { self.dns_port(protocol) } else { None };
            return port.map_or(Destination::Refused(Unreachable::PortUnreachable), Destination::Service);
        }
        let on_host = SocketAddrV4::new(seen_from_host(*to.ip()), to.port());
        let is_blocked = router.host_loopback(*from.ip()).blocks(to, is_host_resolver);
        let target = self.target(protocol, on_host);
        if target.as_ref().is_some_and(|(port, _)| self.is_only_on_loopback(port, protocol, on_host)) {
            if is_blocked {
                return Destination::Refused(Unreachable::CommProhibited);
            }
            // The port is published for programs on the host, so a pod that may use it connects as one of them. That
            // would bypass the pod's own egress rules, if it has any.
            if !router.restricts_egress(*from.ip()) {
                return Destination::Outside(on_host);
            }
        }
        match target {
            Some((port, clients)) if clients.contains((*from.ip()).into()) => Destination::Service(port),
            Some(_) => Destination::Denied,
            // On the host, another program might listen there.
            None if is_proxied_address(*to.ip()) => Destination::Refused(Unreachable::PortUnreachable),
            // Policies allow this address for the DNS. It must not lead to the programs of the host.
            None if to.ip() == CLUSTER_DNS.ip() => Destination::Refused(Unreachable::PortUnreachable),
            None if self.shared.config.cluster_cidr.contains(*to.ip()) => match router.node_port(*from.ip(), to) {
                Some(own) if protocol == Protocol::Tcp => Destination::Outside(own),
                // Unlike the kernel's error, this one has no rate limit, and a source that other hosts accept.
                _ => Destination::Refused(Unreachable::HostUnreachable),
            },
            None if is_metadata_service(to) || to.ip().is_multicast() || to.ip().is_broadcast() => {
                Destination::Refused(Unreachable::CommProhibited)
            }
            None if is_blocked => Destination::Refused(Unreachable::CommProhibited),
            None if router.allows(*from.ip(), to, protocol.into()) => Destination::Outside(on_host),
            None => Destination::Denied,
        }
    }

    /// Returns whether a port is published only on the host's loopback interface, as `127.0.0.1:5432:5432` is.
    fn is_only_on_loopback(&self, port: &Port, protocol: Protocol, on_host: SocketAddrV4) -> bool {
        if !is_private_to_host(*on_host.ip()) || port.is_handled() {
            return false;
        }
        let on_node = self.target(protocol, SocketAddrV4::new(NODE_LOOPBACK, on_host.port()));
        on_node.is_none_or(|(other, _)| other.binding.service != port.binding.service)
    }

    async fn relay_stream(
        self: Arc<Self>,
        router: Arc<Router>,
        flow: Flow,
        first: Vec<u8>,
        client: oneshot::Receiver<TcpStream>,
    ) -> Flow {
        let from = IpAddr::V4(*flow.from.ip());
        let refuse = |reason| router.out.send(&packets::refusal(&Ipv4Packet::new_unchecked(&first), reason));
        let accept = async || {
            // The packet would reach the listener of the successor, which gets the client's next one instead.
            if *self.shared.retired.borrow() {
                return None;
            }
            router.out.send(&first);
            timeout(HANDSHAKE_TIMEOUT, client).await.ok()?.ok()
        };
        // Without descriptors, the client's retransmission tries again.
        let Some(_permit) = self.shared.budget.routed_connection(*flow.from.ip()) else { return flow };
        match self.destination(&router, Protocol::Tcp, flow) {
            Destination::Denied => {}
            Destination::Refused(reason) => refuse(reason),
            Destination::Service(port) if port.is_denied_to(from) => {}
            Destination::Service(port) if port.is_handled() && !may_reach_gateway(&router, flow, &port) => {}
            // Clients on the host get a response that explains a failure.
            Destination::Service(port) if port.is_handled() || port.is_http() && from.is_loopback() => {
                if let Some(client) = accept().await {
                    serve_dialed(client, from, &port, None).await;
                }
            }
            Destination::Service(port) => match dial(&port, from).await {
                Ok(endpoint) => {
                    if let Some(client) = accept().await {
                        serve_dialed(client, from, &port, Some(endpoint)).await;
                    }
                }
                Err(_) => {
                    port.counters.refuse();
                    refuse(Unreachable::PortUnreachable);
                }
            },
            Destination::Outside(to) => match TcpStream::connect(to).await.map_err(|error| error.kind()) {
                Ok(server) => {
                    let _works_without = server.set_nodelay(true);
                    if let Some(client) = accept().await {
                        relay_to(client, server, to).await;
                    }
                }
                Err(io::ErrorKind::NetworkUnreachable) => refuse(Unreachable::NetUnreachable),
                Err(io::ErrorKind::HostUnreachable | io::ErrorKind::TimedOut) => refuse(Unreachable::HostUnreachable),
                Err(_) => refuse(Unreachable::PortUnreachable),
            },
        }
        flow
    }

    async fn relay_datagrams(
        self: Arc<Self>,
        router: Arc<Router>,
        flow: Flow,
        datagrams: mpsc::Receiver<Vec<u8>>,
    ) -> Flow {
        let from = IpAddr::V4(*flow.from.ip());
        let exchanged = match self.destination(&router, Protocol::Udp, flow) {
            Destination::Denied => Ok(()),
            Destination::Service(port) if port.is_denied_to(from) => Ok(()),
            Destination::Refused(_) => Err(io::ErrorKind::ConnectionRefused.into()),
            Destination::Service(port) => match Session::open(&port, from, &[]).await {
                Some(session) => {
                    exchange(&router, flow, session.socket(), None, datagrams, || session.is_usable()).await
                }
                None => Err(io::ErrorKind::ConnectionRefused.into()),
            },
            Destination::Outside(to) => {
                let Some(_permit) = self.shared.budget.try_take(1) else { return flow };
                let relayed = async {
                    let source = if to.ip().is_loopback() { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
                    let socket = UdpSocket::bind((source, 0)).await?;
                    socket.connect(to).await?;
                    exchange(&router, flow, &socket, None, datagrams, || true).await
                };
                relayed.await
            }
        };
        if exchanged.is_err() {
            router.out.send(&packets::datagram_rejection(flow));
        }
        flow
    }

    async fn relay_echoes(
        self: Arc<Self>,
        router: Arc<Router>,
        flow: Flow,
        mut requests: mpsc::Receiver<Vec<u8>>,
    ) -> Flow {
        let from = *flow.from.ip();
        let to = *flow.to.ip();
        if !router.allows_echo(from, to) {
            return flow;
        }
        let Some(_permit) = self.shared.budget.try_take(1) else { return flow };
        let opened = if self.shared.config.cluster_cidr.contains(to) {
            Err(io::ErrorKind::HostUnreachable.into())
        } else if router.host_loopback(from).blocks(flow.to, is_host_resolver) {
            Err(io::ErrorKind::PermissionDenied.into())
        } else {
            Echo::open(flow).and_then(|(socket, echo)| Ok((UdpSocket::from_std(socket)?, echo)))
        };
        match opened {
            // A policy that comes later also ends a `ping` that runs.
            Ok((socket, echo)) => {
                let _lost =
                    exchange(&router, flow, &socket, Some(&echo), requests, || router.allows_echo(from, to)).await;
            }
            Err(error) => {
                if let Ok(request) = requests.try_recv() {
                    router.out.send(&echo::rejection(flow, &request, &error));
                }
            }
        }
        flow
    }
}

/// Returns whether policies let a client reach a port of the gateway, which they know by the address of the client's
/// node. An address of the host counts too, since machines outside reach the gateway there. A cluster IP does not.
fn may_reach_gateway(router: &Router, Flow { from, to }: Flow, port: &Port) -> bool {
    let gateway = SocketAddrV4::new(range_of(*from.ip()), port.service_port.load(Ordering::Relaxed));
    router.allows(*from.ip(), gateway, Protocol::Tcp.into())
        || (!is_proxied_address(*to.ip()) && router.allows(*from.ip(), to, Protocol::Tcp.into()))
}

/// Gives an accepted connection to the task that has connected to its server. If that task has given up, the
/// connection is reset, so that the client does not take its end for an empty response.
fn hand_over(client: TcpStream, waiting: Option<oneshot::Sender<TcpStream>>) {
    let unclaimed = match waiting {
        Some(waiting) => waiting.send(client).err(),
        None => Some(client),
    };
    if let Some(client) = unclaimed {
        let _already_closed = client.set_zero_linger();
    }
}

fn keep_alive(socket: &SockRef<'_>) {
    // The connection works without either.
    let _ = socket.set_tcp_nodelay(true);
    let _ = socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEP_ALIVE_INTERVAL));
}

/// Relays datagrams in both directions, until the flow is idle or its endpoint is no longer usable. With `echo`, they
/// are the messages of `ping`.
async fn exchange(
    router: &Router,
    flow: Flow,
    socket: &UdpSocket,
    echo: Option<&Echo>,
    mut datagrams: mpsc::Receiver<Vec<u8>>,
    is_usable: impl Fn() -> bool,
) -> io::Result<()> {
    let is_query = flow.to.port() == 53 || echo.is_some();
    let mut idle = if is_query { QUERY_TIMEOUT } else { FLOW_TIMEOUT };
    // A raw socket also receives the messages of other flows, which must not keep this one open.
    let mut last_used = Instant::now();
    let respond = |scratch: &mut [u8]| {
        let length = SockRef::from(socket).take_error()?.map_or_else(|| socket.try_recv(scratch), Err)?;
        let packet = match echo {
            Some(echo) => echo.reply(&scratch[..length]).ok_or(io::ErrorKind::WouldBlock)?,
            None => packets::datagram(Flow { from: flow.to, to: flow.from }, &scratch[..length]),
        };
        router.out.send(&packet);
        io::Result::Ok(())
    };
    loop {
        tokio::select! {
            () = tokio::time::sleep_until(last_used + idle) => return Ok(()),
            datagram = datagrams.recv() => {
                last_used = Instant::now();
                let datagram = match echo {
                    Some(echo) => datagram.and_then(|message| echo.request(&message)),
                    None => datagram,
                };
                match datagram {
                    Some(datagram) if is_usable() => drop(socket.send(&datagram).await?),
                    Some(_) | None => return Ok(()),
                }
            }
            ready = socket.ready(tokio::io::Interest::READABLE | tokio::io::Interest::ERROR) => {
                if ready?.is_error() {
                    return Err(io::ErrorKind::ConnectionRefused.into());
                }
                match with_scratch(respond) {
                    Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                    Err(_) => {}
                    Ok(()) => {
                        last_used = Instant::now();
                        if is_query {
                            idle = ANSWERED_TIMEOUT;
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_make_room_before_other_flows_and_only_those_of_the_same_client() {
        let flow = |host, port, to| Flow {
            from: SocketAddrV4::new(Ipv4Addr::new(10, 216, 0, host), port),
            to: SocketAddrV4::new(Ipv4Addr::LOCALHOST, to),
        };
        let kept = [flow(1, 1, 53), flow(2, 1, 123), flow(3, 1, 53)];
        let mut flows = Flows::new();
        for flow in kept.into_iter().chain((2..2000).map(|port| flow(2, port, 53))) {
            make_room(&mut flows, *flow.from.ip());
            flows.insert(flow, (mpsc::channel(1).0, Instant::now()));
        }
        assert_eq!(flows.len(), MAX_FLOWS_PER_CLIENT + 2);
        assert!(kept.iter().all(|flow| flows.contains_key(flow)));
    }
}
