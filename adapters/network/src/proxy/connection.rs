//! A client connection from accept to close: choose an endpoint, connect, relay.

use super::activity::{Activity, Sender};
use super::backend::{Backend, Lease};
use super::bind::tune_for_loopback;
use super::outside::OutsideServer;
use super::port::Port;
use super::shared::halted;
use super::tunnel::{Target, TunnelError, Upstream};
use super::{http, relay, splice};
use socket2::SockRef;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::task::Context;
use std::time::Duration;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::network_policy::Origin;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

/// Maximum number of retries for connects that fail for lack of local resources. Delays start at 10
/// ms and double, 310 ms in all; then the client gets an error.
const MAX_LOCAL_FAILURES: u32 = 5;

/// Limits in time and bytes for reading from a client after its connection was closed. Dropping a
/// socket with unread data sends a reset, which could discard the last response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_LINGER_BYTES: usize = 64 * 1024;

/// Idle timeout of a client between two requests after its endpoint has gone. The endpoint's own
/// server would have closed the connection after about this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// The pause between two background connects to an endpoint that does not answer.
const RETEST_INTERVAL: Duration = Duration::from_secs(1);

/// An endpoint that has accepted a connection.
type Dialed = (Lease, Upstream);

/// Serves `client` until the connection ends. Drop the future to close it.
pub(super) async fn serve(client: TcpStream, from: IpAddr, port: Arc<Port>) {
    let is_container = matches!(port.shared.origin_of(from), Origin::Container(_));
    if !port.clients.lock().contains(from) || (is_container && port.is_denied_to(from)) {
        port.counters.refuse();
        return drop(client.set_zero_linger());
    }
    // Otherwise small responses wait for acknowledgements. The error is harmless.
    let _ = client.set_nodelay(true);
    serve_dialed(client, from, &port, None).await;
}

/// Serves a client, with the endpoint that has accepted it already, if any.
pub(super) async fn serve_dialed(mut client: TcpStream, from: IpAddr, port: &Arc<Port>, mut first: Option<Dialed>) {
    let _active = port.counters.open();
    if port.is_handled() {
        if let Some(handler) = port.shared.handler.get().and_then(Weak::upgrade) {
            handler.serve(client, from, &port.binding.service, port.service_port.load(Ordering::Relaxed)).await;
        }
        return;
    }
    let is_dialed = first.is_some();
    let mut next = async || match first.take() {
        Some(dialed) => Ok(dialed),
        None => dial(port, from).await,
    };
    if !port.is_http() {
        return match next().await {
            Ok(dialed) => serve_bytes(client, port, dialed).await,
            Err(tried) => reject(client, port, tried, false).await,
        };
    }
    // An HTTP client speaks first. The endpoint is chosen only then, so that connections without a
    // request are not assigned to endpoints.
    let mut has_request = is_dialed || matches!(client.peek(&mut [0]).await, Ok(1..));
    while has_request {
        let (lease, mut endpoint) = match next().await {
            Ok(connected) => connected,
            Err(tried) => return reject(client, port, tried, true).await,
        };
        match http::relay::copy(&mut client, &mut endpoint, &lease, &port.counters.relayed).await {
            Ok(http::relay::End::Closed) => break,
            Ok(http::relay::End::BetweenRequests) => {}
            Err(_) => return reset(&client, &endpoint),
        }
        drop((endpoint, lease));
        // The client's next request goes to another endpoint.
        has_request = matches!(timeout(IDLE_TIMEOUT, client.peek(&mut [0])).await, Ok(Ok(1..)));
    }
    linger(client).await;
}

/// Relays between a client and a server that is no endpoint.
pub(super) async fn relay_to(mut client: TcpStream, mut server: TcpStream, address: SocketAddrV4) {
    let watch = OutsideServer::watch(&server, address);
    if splice::copy(&mut client, &mut server, watch).await.is_err() {
        reset(&client, &Upstream::Local(server));
    }
}

async fn serve_bytes(mut client: TcpStream, port: &Port, dialed: Dialed) {
    let (lease, mut endpoint) = dialed;
    lease.guard.set(Activity::connected());
    let on_bytes = |sender, data: &[u8]| {
        lease.guard.set(Activity::after_bytes(sender));
        match sender {
            Sender::Client => port.counters.relayed.add_in(data.len()),
            Sender::Endpoint => port.counters.relayed.add_out(data.len()),
        }
    };
    // An EndpointSlice that is written by hand can name a server outside the cluster.
    let address = lease.backend.address;
    let mut watch = match &endpoint {
        Upstream::Local(server) if !port.shared.config.cluster_cidr.contains(*address.ip()) => {
            OutsideServer::watch(server, address)
        }
        Upstream::Local(_) | Upstream::Remote(_) => None,
    };
    let check =
        |cx: &mut Context<'_>, client: &TcpStream| watch.as_mut().map_or(Ok(()), |it| it.poll_check(cx, client));
    if relay::copy(&mut client, &mut endpoint, on_bytes, check).await.is_err() {
        reset(&client, &endpoint);
    }
}

/// Propagates an error of one side as a reset, so that it does not look like a normal end.
fn reset(client: &TcpStream, endpoint: &Upstream) {
    let _ = client.set_zero_linger();
    endpoint.reset();
}

/// Connects to an endpoint, and tries each usable one once. On failure returns the number of
/// attempts.
pub(super) async fn dial(port: &Arc<Port>, from: IpAddr) -> Result<Dialed, usize> {
    let mut tried = Vec::new();
    let mut local_failures = 0;
    while let Some(lease) = port.pick(from, &tried) {
        if !tried.is_empty() || local_failures > 0 {
            port.counters.retry();
        }
        match connect_in_time(port, from, port.shared.origin_of(from), &lease.backend).await {
            Ok(endpoint) => {
                lease.backend.clear_suspicion();
                return Ok((lease, endpoint));
            }
            Err(error) if is_local_exhaustion(&error) && local_failures < MAX_LOCAL_FAILURES => {
                drop(lease);
                tokio::time::sleep(Duration::from_millis(10) * 2_u32.pow(local_failures)).await;
                local_failures += 1;
            }
            Err(_) => {
                port.suspect(&lease.backend);
                tried.push(lease.backend.clone());
            }
        }
    }
    Err(tried.len())
}

/// Connects to an endpoint within the dial timeout.
///
/// If the endpoint does not answer, as when its node has lost power, clients avoid it until a background connect succeeds.
/// Testing it again with a client's connection would make that client wait for the whole timeout.
pub(super) async fn connect_in_time(
    port: &Arc<Port>,
    from: IpAddr,
    origin: Origin,
    backend: &Arc<Backend>,
) -> io::Result<Upstream> {
    let result = connect_backend(port, from, origin, backend).await;
    if result.as_ref().is_err_and(is_unanswered) && !backend.set_silent(true) {
        tokio::spawn(retest(port.clone(), Arc::downgrade(backend)));
    }
    result
}

fn is_unanswered(error: &io::Error) -> bool {
    let of_tunnel = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::HostUnreachable)
        || matches!(of_tunnel, Some(TunnelError::Unreachable { .. }))
}

/// Connects to a silent endpoint until it answers, even with a refusal, or its Service no longer uses it.
async fn retest(port: Arc<Port>, backend: Weak<Backend>) {
    let retesting = async {
        loop {
            tokio::time::sleep(RETEST_INTERVAL).await;
            let Some(backend) = backend.upgrade() else { return };
            if backend.is_draining()
                || !connect_backend(&port, Ipv4Addr::LOCALHOST.into(), Origin::Gateway, &backend)
                    .await
                    .is_err_and(|error| is_unanswered(&error))
            {
                backend.set_silent(false);
                return;
            }
        }
    };
    let mut halt = port.shared.halt.subscribe();
    tokio::select! {
        () = retesting => {}
        () = halted(&mut halt) => {}
    }
}

pub(super) async fn connect(address: SocketAddrV4, cluster: ClusterCidr) -> io::Result<TcpStream> {
    connect_on(crate::pod_sockets::tcp_socket(*address.ip(), cluster).await?, address).await
}

async fn connect_on(socket: TcpSocket, address: SocketAddrV4) -> io::Result<TcpStream> {
    tune_for_loopback(&SockRef::from(&socket));
    let stream = socket.connect(address.into()).await?;
    // As for clients.
    let _ = stream.set_nodelay(true);
    Ok(stream)
}

async fn connect_backend(port: &Port, from: IpAddr, origin: Origin, backend: &Backend) -> io::Result<Upstream> {
    timeout(port.shared.config.dial_timeout, open_upstream(port, from, origin, backend)).await?
}

/// Connects to an endpoint on this or another node.
async fn open_upstream(port: &Port, from: IpAddr, origin: Origin, backend: &Backend) -> io::Result<Upstream> {
    let Some(node) = &backend.node else {
        return Ok(Upstream::Local(match port.routed_socket(from, backend) {
            Some(socket) => connect_on(TcpSocket::from_std_stream(socket?.into()), backend.address).await?,
            None => connect(backend.address, port.shared.config.cluster_cidr).await?,
        }));
    };
    let tunnel = port.shared.tunnel.as_ref().ok_or(io::ErrorKind::NetworkUnreachable)?;
    let target =
        Target { pod: backend.pod.uid.clone(), address: backend.address, protocol: port.binding.protocol, origin };
    tunnel.open(node, &target).await.map(Upstream::Remote).map_err(|error| {
        tracing::debug!(service = %port.binding.service, %error, "cannot reach a pod on another node");
        io::Error::other(error)
    })
}

/// Returns whether this host lacks sockets, memory or source ports, so that the endpoint is not at
/// fault.
pub(super) fn is_local_exhaustion(error: &io::Error) -> bool {
    let codes = [libc::EMFILE, libc::ENFILE, libc::ENOBUFS, libc::ENOMEM, libc::EADDRNOTAVAIL];
    error.raw_os_error().is_some_and(|code| codes.contains(&code))
}

/// Rejects the client at once: with a reset, or with an error response on HTTP ports.
async fn reject(mut client: TcpStream, port: &Port, tried: usize, http: bool) {
    port.counters.refuse();
    if !http {
        let _ = client.set_zero_linger();
        return;
    }
    let service = &port.binding.service;
    let number = port.binding.port;
    let body = match tried {
        0 => format!("service {service} has no ready endpoints for port {number}\n"),
        tried => {
            format!("service {service}: none of {tried} ready endpoints accepted a connection for port {number}\n")
        }
    };
    let response = format!(
        "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{body}",
        body.len()
    );
    if client.write_all(response.as_bytes()).await.is_ok() {
        linger(client).await;
    }
}

/// Closes the connection after the client had time to read everything.
async fn linger(mut client: TcpStream) {
    let discard = async {
        client.shutdown().await?;
        let mut buffer = [0; 512];
        let mut left = MAX_LINGER_BYTES;
        while left > 0 {
            match client.read(&mut buffer).await? {
                0 => break,
                count => left = left.saturating_sub(count),
            }
        }
        io::Result::Ok(())
    };
    // In any case, the socket is dropped now.
    let _ = timeout(LINGER_TIMEOUT, discard).await;
}
