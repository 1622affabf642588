//! UDP ports. Each client address has its own endpoint and socket, so that responses can be
//! matched, until its idle timeout.

pub(super) mod datagrams;

use super::backend::Backend;
use super::listener::{Successor, hand_over};
use super::metrics::ActiveGuard;
use super::port::Port;
use super::relay::with_scratch;
use super::shared::halted;
use super::spec::Protocol;
use super::tunnel::Target;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::net::UdpSocket;
use tokio::sync::{OwnedSemaphorePermit, oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, timeout, timeout_at};

/// Maximum number of endpoints per datagram before it is dropped, as in any network.
const MAX_ATTEMPTS: usize = 4;

/// A client and its endpoint. Dropping it frees the file descriptors, and decrements the active
/// clients.
pub(super) struct Session {
    backend: Arc<Backend>,
    socket: UdpSocket,
    /// Relays datagrams to a pod on another node. Ends with the session.
    _bridge: Option<Bridge>,
    last_seen: Mutex<Instant>,
    _permit: OwnedSemaphorePermit,
    _active: ActiveGuard,
}

struct Bridge(AbortHandle);

impl Drop for Bridge {
    fn drop(&mut self) {
        self.0.abort();
    }
}

struct ClientEntry {
    session: Arc<Session>,
    relay: AbortHandle,
}

impl Drop for ClientEntry {
    fn drop(&mut self) {
        self.relay.abort();
    }
}

/// Runs a UDP port until the sender of `stop` is dropped or the proxy halts. Its clients end with
/// it.
///
/// # Errors
/// When the socket cannot be registered with tokio.
pub(super) async fn run(
    port: &Arc<Port>,
    socket: std::net::UdpSocket,
    mut stop: oneshot::Receiver<Successor>,
    mut halt: watch::Receiver<bool>,
) -> io::Result<()> {
    let socket = Arc::new(UdpSocket::from_std(socket)?);
    let mut clients: HashMap<SocketAddr, ClientEntry> = HashMap::new();
    // Dropped with this future, which ends all clients.
    let mut relays: JoinSet<(SocketAddr, Arc<Session>)> = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = halted(&mut halt) => return Ok(()),
            successor = &mut stop => {
                hand_over(&socket, successor.ok());
                return Ok(());
            }
            Some(ended) = relays.join_next() => {
                if let Ok((client, session)) = ended
                    && clients.get(&client).is_some_and(|entry| Arc::ptr_eq(&entry.session, &session))
                {
                    clients.remove(&client);
                }
            }
            ready = socket.readable() => {
                ready?;
                let received = with_scratch(|scratch| receive(&socket, scratch));
                if let Some((client, datagram)) = received.filter(|(client, _)| port.clients.lock().contains(client.ip())) {
                    forward(port, &socket, (&mut clients, &mut relays), client, &datagram).await;
                }
            }
        }
    }
}

fn receive(socket: &UdpSocket, scratch: &mut [u8]) -> Option<(SocketAddr, Vec<u8>)> {
    match socket.try_recv_from(scratch) {
        Ok((length, client)) => Some((client, scratch[..length].to_vec())),
        // A spurious wakeup, or the error of a response to a client that is gone.
        Err(_) => None,
    }
}

type Clients<'a> = (&'a mut HashMap<SocketAddr, ClientEntry>, &'a mut JoinSet<(SocketAddr, Arc<Session>)>);

/// Sends a datagram to its client's endpoint. Chooses one if the client is new or its endpoint is
/// no longer usable.
async fn forward(
    port: &Arc<Port>,
    socket: &Arc<UdpSocket>,
    (clients, relays): Clients<'_>,
    client: SocketAddr,
    datagram: &[u8],
) {
    let mut tried = Vec::new();
    while tried.len() < MAX_ATTEMPTS {
        let now = Instant::now();
        if clients.get(&client).is_some_and(|entry| !entry.session.backend.is_usable(now)) {
            clients.remove(&client);
        }
        if !clients.contains_key(&client) {
            evict_oldest(clients, port.shared.config.udp_clients_per_port);
            let Some(session) = Session::open(port, client.ip(), &tried).await else { break };
            let session = Arc::new(session);
            let handle = relays.spawn(relay_responses(port.clone(), socket.clone(), client, session.clone()));
            clients.insert(client, ClientEntry { session, relay: handle });
        }
        let Some(entry) = clients.get(&client) else { break };
        *entry.session.last_seen.lock() = now;
        // A missing endpoint responds by ICMP, which the kernel reports at the next call.
        match entry.session.socket.send(datagram).await {
            Ok(sent) => return port.counters.relayed.add_in(sent),
            Err(error) => {
                tracing::debug!(service = %port.binding.service, %error, "sending a datagram to another endpoint");
                port.suspect(&entry.session.backend);
                tried.push(entry.session.backend.clone());
                port.counters.retry();
                clients.remove(&client);
            }
        }
    }
    port.counters.refuse();
}

/// Removes the client that was idle for longest if the table is full.
fn evict_oldest(clients: &mut HashMap<SocketAddr, ClientEntry>, limit: usize) {
    while clients.len() >= limit.max(1) {
        let oldest = clients.iter().min_by_key(|(_, entry)| *entry.session.last_seen.lock()).map(|(client, _)| *client);
        let Some(oldest) = oldest else { return };
        clients.remove(&oldest);
    }
}

impl Session {
    pub(super) fn socket(&self) -> &UdpSocket {
        &self.socket
    }

    pub(super) fn is_usable(&self) -> bool {
        self.backend.is_usable(Instant::now())
    }

    pub(super) async fn open(port: &Port, client: IpAddr, tried: &[Arc<Backend>]) -> Option<Session> {
        // One for the socket, and one for the other end of a bridge.
        let permit = port.shared.budget.try_take(2)?;
        // Datagrams are not counted on the pod, since the end of an exchange is unknown.
        let backend = port.pick(client, tried)?.backend.clone();
        let routed = backend.node.is_none().then(|| port.routed_socket(client, &backend)).flatten();
        let (socket, bridge) = match (&backend.node, routed) {
            (None, Some(socket)) => {
                let socket = UdpSocket::from_std(socket.ok()?.into()).ok()?;
                socket.connect(backend.address).await.ok()?;
                (socket, None)
            }
            (None, None) => {
                let config = &port.shared.config;
                let connected =
                    timeout(config.dial_timeout, crate::pod_sockets::connect_udp(backend.address, config.cluster_cidr));
                (connected.await.ok()?.ok()?, None)
            }
            (Some(node), _) => {
                let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.ok()?;
                let bridge = bridge(port, client, node, &backend, &socket).await?;
                (socket, Some(bridge))
            }
        };
        let last_seen = Mutex::new(Instant::now());
        Some(Session { backend, socket, _bridge: bridge, last_seen, _permit: permit, _active: port.counters.open() })
    }
}

/// Connects the socket to one that relays its datagrams to a pod on another node.
async fn bridge(port: &Port, client: IpAddr, node: &str, backend: &Backend, socket: &UdpSocket) -> Option<Bridge> {
    let origin = port.shared.origin_of(client);
    let target = Target { pod: backend.pod.uid.clone(), address: backend.address, protocol: Protocol::Udp, origin };
    let opened =
        timeout(port.shared.config.dial_timeout, port.shared.tunnel.as_ref()?.open(node, &target)).await.ok()?;
    let mut stream = match opened {
        Ok(stream) => stream,
        Err(error) => {
            tracing::debug!(service = %port.binding.service, %error, "cannot reach a pod on another node");
            port.suspect(backend);
            return None;
        }
    };
    let peer = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.ok()?;
    peer.connect(socket.local_addr().ok()?).await.ok()?;
    socket.connect(peer.local_addr().ok()?).await.ok()?;
    let idle = port.shared.config.udp_idle;
    let task = tokio::spawn(async move { drop(datagrams::bridge(&peer, &mut stream, idle).await) });
    Some(Bridge(task.abort_handle()))
}

/// Relays responses until the idle timeout, or until the endpoint turns out to be missing.
async fn relay_responses(
    port: Arc<Port>,
    socket: Arc<UdpSocket>,
    client: SocketAddr,
    session: Arc<Session>,
) -> (SocketAddr, Arc<Session>) {
    loop {
        let deadline = *session.last_seen.lock() + port.shared.config.udp_idle;
        let received = match timeout_at(deadline, session.socket.readable()).await {
            Ok(Ok(())) => {
                with_scratch(|scratch| session.socket.try_recv(scratch).map(|length| scratch[..length].to_vec()))
            }
            Ok(Err(error)) => Err(error),
            Err(_) if *session.last_seen.lock() + port.shared.config.udp_idle > Instant::now() => continue,
            Err(_) => break,
        };
        match received {
            Ok(datagram) => {
                *session.last_seen.lock() = Instant::now();
                port.counters.relayed.add_out(datagram.len());
                // The response to a client that is gone is lost, as in any network.
                let _ = socket.send_to(&datagram, client).await;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(_) => {
                port.suspect(&session.backend);
                break;
            }
        }
    }
    (client, session)
}
