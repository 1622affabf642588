//! Packets between the routers of hosts. The owner provides the links, as authenticated streams in
//! either direction. A frame is a length of 32 bits, a type, and its content.

use super::{Router, Withdrawal};
use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Protocol;
use steersman_domain::container_network::range_of;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpSocket;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

/// An IPv4 packet after its offload header.
const PACKET: u8 = 0;
/// The address of a pod that must get no new connections.
const WITHDRAW: u8 = 1;
/// The response to that, without content.
const WITHDRAWN: u8 = 2;

const HEADER_BYTES: usize = 5;
const OFFLOAD_HEADER_BYTES: usize = 10;
const MAX_FRAME_BYTES: usize = OFFLOAD_HEADER_BYTES + (1 << 16);
/// Size from which a packet keeps the buffer that it was read into. Copying a smaller one is cheaper.
const BULK_BYTES: usize = 16 * 1024;
/// The place of a packet in its buffer. From the start of a page, rustls would copy to 5 bytes after the start of
/// another one, which takes 30 times as long on some processors of AMD.
const PACKET_START: usize = 128;
const FRAME_START: usize = PACKET_START - HEADER_BYTES;
/// Packets that wait for one link. Later ones are dropped, which tells TCP to slow down.
const MAX_QUEUED: usize = 64;
/// Time for other hosts to withdraw a pod. One that is unreachable sends it no traffic either.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a response to `WITHDRAW` waits for this host's requests to the pod. By then they have reached the pod, whose
/// own host sees them and keeps waiting. It leaves time for the response to arrive within [`WITHDRAW_TIMEOUT`].
const IN_FLIGHT_WAIT: Duration = Duration::from_millis(500);

#[derive(Debug)]
struct Link {
    nodes: Vec<String>,
    frames: mpsc::Sender<Bytes>,
    /// The callers that wait for a response, in the order of their requests.
    waiting: Mutex<VecDeque<oneshot::Sender<()>>>,
}

/// The links of one router.
#[derive(Debug)]
pub struct Mesh {
    router: Arc<Router>,
    /// By node, the newest last.
    links: Mutex<BTreeMap<String, Vec<Arc<Link>>>>,
}

fn header(kind: u8, length: usize) -> [u8; HEADER_BYTES] {
    let [a, b, c, d] = (length as u32).to_be_bytes();
    [a, b, c, d, kind]
}

fn frame(kind: u8, content: &[u8]) -> Bytes {
    [&header(kind, content.len()), content].concat().into()
}

fn address_at(bytes: &[u8], offset: usize) -> Option<Ipv4Addr> {
    Some(Ipv4Addr::from(*bytes.get(offset..)?.first_chunk::<4>()?))
}

impl Mesh {
    /// Creates a mesh without links.
    pub fn new(router: Arc<Router>) -> Self {
        Mesh { router, links: Mutex::default() }
    }

    /// Returns whether a link to a node is open.
    pub fn is_linked(&self, node: &str) -> bool {
        self.links.lock().contains_key(node)
    }

    /// Returns a socket, and the address at which it reaches the port of a linked node. That needs no connection
    /// to the node's host, which may be behind NAT.
    pub fn way_to(&self, node: &str) -> Option<(TcpSocket, Ipv4Addr)> {
        let address = *self.router.ranges.read().others.iter().find(|(_, name)| ***name == *node)?.0;
        let socket = self.is_linked(node).then(|| self.router.socket(Protocol::Tcp, Ipv4Addr::LOCALHOST, address))?;
        Some((TcpSocket::from_std_stream(socket.ok()?.into()), address))
    }

    /// Sends the router's packets to their hosts, until its future is dropped.
    pub async fn run(&self) -> io::Result<()> {
        let mut buffer = vec![0; PACKET_START];
        loop {
            buffer.resize(PACKET_START, 0);
            buffer.reserve_exact(MAX_FRAME_BYTES);
            let length = self.router.mesh.receive(&mut buffer).await?;
            buffer[FRAME_START..PACKET_START].copy_from_slice(&header(PACKET, length));
            let to = address_at(&buffer, PACKET_START + OFFLOAD_HEADER_BYTES + 16);
            let node = to.and_then(|to| self.router.node_of(to));
            let Some(link) = node.and_then(|node| self.links.lock().get(&*node)?.last().cloned()) else { continue };
            if length < BULK_BYTES {
                let _dropped = link.frames.try_send(Bytes::copy_from_slice(&buffer[FRAME_START..]));
            } else {
                let _dropped = link.frames.try_send(Bytes::from(std::mem::take(&mut buffer)).slice(FRAME_START..));
                // The link encrypts it while it is in the cache.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Asks all other hosts to send a pod no new connections, and waits until they have responded.
    pub async fn withdraw(&self, pod: Ipv4Addr) {
        let links: Vec<Arc<Link>> = self.links.lock().values().filter_map(|links| links.last().cloned()).collect();
        let mut responses = tokio::task::JoinSet::new();
        for link in links {
            responses.spawn(async move {
                let (sender, response) = oneshot::channel();
                let place = link.frames.reserve().await.ok()?;
                link.waiting.lock().push_back(sender);
                place.send(frame(WITHDRAW, &pod.octets()));
                response.await.ok()
            });
        }
        let _unreachable = tokio::time::timeout(WITHDRAW_TIMEOUT, responses.join_all()).await;
    }

    /// Uses a stream to the host of these nodes, until it fails or the future is dropped.
    ///
    /// The proxy and the gateway choose pods without the router's rules. So when that host drains a pod, `withdraw` must
    /// steer them away from it, and return a future that completes when their requests to the pod have finished.
    pub async fn serve<F: Future<Output = ()> + Send + 'static>(
        &self,
        nodes: Vec<String>,
        stream: impl AsyncRead + AsyncWrite,
        withdraw: impl Fn(Ipv4Addr) -> F,
    ) -> io::Result<()> {
        let (frames, mut queued) = mpsc::channel(MAX_QUEUED);
        let link = Arc::new(Link { nodes, frames, waiting: Mutex::default() });
        let _registered = Registration::new(self, link.clone());
        let (reader, mut writer) = tokio::io::split(stream);
        let sending = async {
            let mut joined = Vec::new();
            while let Some(mut frame) = queued.recv().await {
                // Small packets share a record and a system call.
                joined.clear();
                while joined.len() + frame.len() < 4096
                    && let Ok(next) = queued.try_recv()
                {
                    joined.extend_from_slice(&std::mem::replace(&mut frame, next));
                }
                writer.write_all_buf(&mut Buf::chain(&joined[..], frame)).await?;
                writer.flush().await?;
            }
            Ok(())
        };
        tokio::select! {
            result = sending => result,
            result = self.receive(&link, reader, withdraw) => result,
        }
    }

    async fn receive<F: Future<Output = ()> + Send + 'static>(
        &self,
        link: &Link,
        mut reader: impl AsyncRead + Unpin,
        withdraw: impl Fn(Ipv4Addr) -> F,
    ) -> io::Result<()> {
        // A host speaks only for the addresses of its own nodes.
        let is_theirs =
            |ip: &Ipv4Addr| self.router.node_of(*ip).is_some_and(|node| link.nodes.iter().any(|own| **own == *node));
        let mut content = Vec::new();
        let mut last_response = None;
        loop {
            let mut header = [0; HEADER_BYTES];
            reader.read_exact(&mut header).await?;
            let [length @ .., kind] = header;
            let length = u32::from_be_bytes(length) as usize;
            if length > MAX_FRAME_BYTES {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("a frame of {length} bytes is too large"),
                ));
            }
            content.resize(content.len().max(length), 0);
            let content = &mut content[..length];
            reader.read_exact(content).await?;
            let field = |offset| address_at(content, OFFLOAD_HEADER_BYTES + offset);
            match kind {
                PACKET
                    if content.get(OFFLOAD_HEADER_BYTES).is_some_and(|first| first >> 4 == 4)
                        && field(12).is_some_and(|from| is_theirs(&from))
                        && field(16).is_some_and(|to| self.router.is_own_range(range_of(to))) =>
                {
                    self.router.mesh.send(content);
                }
                WITHDRAW => {
                    let in_flight = address_at(content, 0).filter(is_theirs).map(|pod| {
                        self.router.withdraw(pod, Withdrawal::Draining);
                        withdraw(pod)
                    });
                    // Waiting here would hold up the packets of those requests, and could block both ends.
                    let response = confirm_withdrawal(in_flight, last_response.take(), link.frames.clone());
                    last_response = Some(tokio::spawn(response));
                }
                WITHDRAWN => drop(link.waiting.lock().pop_front().map(|waiting| waiting.send(()))),
                // Later releases may add types.
                _ => {}
            }
        }
    }
}

/// Responds to `WITHDRAW`. The other host matches responses to requests by their order, so this follows `previous`.
async fn confirm_withdrawal(
    in_flight: Option<impl Future<Output = ()>>,
    previous: Option<JoinHandle<()>>,
    frames: mpsc::Sender<Bytes>,
) {
    if let Some(in_flight) = in_flight {
        let _still_running = tokio::time::timeout(IN_FLIGHT_WAIT, in_flight).await;
    }
    if let Some(previous) = previous {
        let _cancelled = previous.await;
    }
    let _link_closed = frames.send(frame(WITHDRAWN, &[])).await;
}

/// Keeps a link in its mesh until it is dropped.
struct Registration<'a>(&'a Mesh, Arc<Link>);

impl<'a> Registration<'a> {
    fn new(mesh: &'a Mesh, link: Arc<Link>) -> Self {
        link.nodes.iter().for_each(|node| mesh.links.lock().entry(node.clone()).or_default().push(link.clone()));
        Registration(mesh, link)
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.links.lock().retain(|_, links| {
            links.retain(|link| !Arc::ptr_eq(link, &self.1));
            !links.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn withdrawals_are_confirmed_in_order_after_their_requests_or_a_shared_time_limit() {
        let (frames, mut sent) = mpsc::channel(MAX_QUEUED);
        let start = Instant::now();
        let mut previous = None;
        for request_millis in [100, 0, 60_000, 60_000] {
            let in_flight = sleep(Duration::from_millis(request_millis));
            previous = Some(tokio::spawn(confirm_withdrawal(Some(in_flight), previous, frames.clone())));
        }
        for expected_millis in [100, 100, 500, 500] {
            assert_eq!(sent.recv().await, Some(frame(WITHDRAWN, &[])));
            assert_eq!(start.elapsed(), Duration::from_millis(expected_millis));
        }
    }
}
