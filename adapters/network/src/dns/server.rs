//! The sockets of the DNS server.

use super::resolv_conf::resolvers;
use super::response::{Reply, Transport, error_response, queried_name, respond_to, respond_with};
use super::upstream::{Resolvers, Upstream, read_framed, write_framed};
use super::zone::Zone;
use dns_wire::base::Message;
use dns_wire::base::iana::Rcode;
use parking_lot::RwLock;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;

/// Maximum number of forwarded datagrams in flight. Further ones are dropped, and clients retry. The forwarders of
/// single domains have as many of their own, so that one which is gone leaves all other names working.
const MAX_FORWARDED: usize = 256;
/// Maximum number of TCP connections. Further ones wait in the backlog.
const MAX_CONNECTIONS: usize = 64;
/// Idle timeout of a connection (RFC 7766 recommends a few seconds).
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a query in a datagram.
const MAX_QUERY_SIZE: usize = 4096;
/// Delay after a failed accept. Connections that end free resources within moments.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of attempts to find a port that is free for both UDP and TCP.
const MAX_BIND_ATTEMPTS: usize = 16;

/// A DNS server on 127.0.0.1, behind the Service that has the public address. Dropping it ends it.
#[derive(Debug)]
pub struct DnsServer {
    address: SocketAddrV4,
    zone: Arc<RwLock<Zone>>,
    loops: [JoinHandle<()>; 2],
}

struct Inner {
    zone: Arc<RwLock<Zone>>,
    /// Lists the host's resolvers. Read for every forwarded query, since it may change at any time.
    resolv_conf: PathBuf,
    upstream: Upstream,
    forward_permits: Semaphore,
    domain_permits: Semaphore,
}

impl DnsServer {
    /// Starts the server on a free port and the current tokio runtime. `resolv_conf` lists the
    /// resolvers for all other names.
    ///
    /// # Errors
    /// When no port is available.
    pub async fn start(zone: Zone, resolv_conf: &Path) -> io::Result<Self> {
        let (datagrams, listener) = bind().await?;
        let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, listener.local_addr()?.port());
        let zone = Arc::new(RwLock::new(zone));
        let inner = Arc::new(Inner {
            zone: zone.clone(),
            resolv_conf: resolv_conf.to_owned(),
            upstream: Upstream::default(),
            forward_permits: Semaphore::new(MAX_FORWARDED),
            domain_permits: Semaphore::new(MAX_FORWARDED),
        });
        let loops = [
            tokio::spawn(keep_serving_udp(inner.clone(), Arc::new(datagrams))),
            tokio::spawn(serve_tcp(inner, listener)),
        ];
        Ok(DnsServer { address, zone, loops })
    }

    /// Returns the address of the server, for UDP and TCP.
    pub fn address(&self) -> SocketAddrV4 {
        self.address
    }

    /// Returns the zone, which the caller must keep up to date. Do not hold the lock across an
    /// await.
    pub fn zone(&self) -> &Arc<RwLock<Zone>> {
        &self.zone
    }
}

impl Drop for DnsServer {
    fn drop(&mut self) {
        for task in &self.loops {
            task.abort();
        }
    }
}

/// Binds the same port for UDP and TCP.
async fn bind() -> io::Result<(UdpSocket, TcpListener)> {
    let mut last = io::Error::from(io::ErrorKind::AddrInUse);
    for _ in 0..MAX_BIND_ATTEMPTS {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        match UdpSocket::bind(listener.local_addr()?).await {
            Ok(datagrams) => return Ok((datagrams, listener)),
            Err(error) => last = error,
        }
    }
    Err(last)
}

impl Inner {
    /// Returns the response to a query, from other resolvers if the reply needs them.
    async fn complete(&self, query: &[u8], reply: Reply, transport: Transport) -> Option<Vec<u8>> {
        let forwarded: &[u8] = match &reply {
            Reply::Forward => query,
            Reply::Follow(target) => target,
            Reply::Response(response) => return Some(response.clone()),
            Reply::Ignore => return None,
        };
        let (resolvers, permits) = self.resolvers_for(&queried_name(forwarded)?);
        let _permit = if transport == Transport::Datagram { Some(permits.try_acquire().ok()?) } else { None };
        let reply = match self.upstream.forward(&resolvers, forwarded, transport).await {
            followed if reply != Reply::Forward => {
                respond_with(query, &self.zone.read(), transport, Some(&followed.unwrap_or_default()))
            }
            Some(response) => Reply::Response(response),
            None => error_response(&Message::from_octets(query).ok()?, Rcode::SERVFAIL),
        };
        if let Reply::Response(response) = reply { Some(response) } else { None }
    }

    /// Returns the resolvers for a name with their permits. This server, under the address of its Service, is never
    /// one of them.
    fn resolvers_for(&self, name: &str) -> (Resolvers, &Semaphore) {
        let zone = self.zone.read();
        if let Some((domain, servers)) = zone.custom.forwarders(name) {
            let servers = servers.iter().copied().filter(|server| !zone.is_own_service(server.ip()));
            let permits = if domain.is_empty() { &self.forward_permits } else { &self.domain_permits };
            return (Resolvers::new(servers.collect()), permits);
        }
        let mut found = resolvers(&self.resolv_conf);
        found.addresses.retain(|address| !matches!(address, SocketAddr::V4(v4) if zone.contains(*v4.ip())));
        (found, &self.forward_permits)
    }
}

/// Serves datagrams, and goes on after a query that causes a panic. Each query over TCP has a task of its own anyway.
async fn keep_serving_udp(inner: Arc<Inner>, socket: Arc<UdpSocket>) {
    let mut serving = JoinSet::new();
    loop {
        serving.spawn(serve_udp(inner.clone(), socket.clone()));
        match serving.join_next().await {
            Some(Err(error)) if error.is_panic() => tracing::error!(%error, "the DNS server panicked: restarting it"),
            _ => return,
        }
    }
}

async fn serve_udp(inner: Arc<Inner>, socket: Arc<UdpSocket>) {
    let mut scratch = vec![0; MAX_QUERY_SIZE];
    loop {
        // The error belongs to an earlier response, whose client is gone.
        let Ok((length, client)) = socket.recv_from(&mut scratch).await else { continue };
        let query = &scratch[..length];
        let reply = respond_to(client, query, &inner.zone.read(), Transport::Datagram);
        match reply {
            Reply::Response(response) => drop(socket.send_to(&response, client).await),
            Reply::Ignore => {}
            Reply::Forward | Reply::Follow(_) => {
                let inner = inner.clone();
                let socket = socket.clone();
                let query = query.to_vec();
                tokio::spawn(async move {
                    if let Some(response) = inner.complete(&query, reply, Transport::Datagram).await {
                        drop(socket.send_to(&response, client).await);
                    }
                });
            }
        }
    }
}

async fn serve_tcp(inner: Arc<Inner>, listener: TcpListener) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        match listener.accept().await {
            Ok((stream, client)) => {
                let inner = inner.clone();
                tokio::spawn(async move {
                    let _permit = permit;
                    // The client has disconnected, so the error has no recipient.
                    let _gone = serve_connection(&inner, stream, client).await;
                });
            }
            // For example out of file descriptors. Connections that end free some.
            Err(error) => {
                tracing::debug!(%error, "cannot accept a DNS connection");
                tokio::time::sleep(ACCEPT_RETRY_INTERVAL).await;
            }
        }
    }
}

async fn serve_connection(inner: &Inner, mut stream: TcpStream, client: SocketAddr) -> io::Result<()> {
    while let Ok(query) = timeout(IDLE_TIMEOUT, read_framed(&mut stream)).await {
        let query = query?;
        let reply = respond_to(client, &query, &inner.zone.read(), Transport::Stream);
        let Some(response) = inner.complete(&query, reply, Transport::Stream).await else { return Ok(()) };
        write_framed(&mut stream, &response).await?;
    }
    Ok(())
}
