//! A connection of a client, from its first bytes to its end.

use crate::client::Client;
use crate::gateway::Gateway;
use crate::request::handle;
use crate::sender::MAX_HEAD_BYTES;
use crate::streams::Streams;
use crate::upstream::pick;
use crate::visitor::relays_requests;
use crate::{linger, proxy_protocol};
use async_trait::async_trait;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::server::{Accepted, Acceptor};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_application::gateway::{Listener, Protocol, Query, ServiceRef};
use steersman_network::proxy::{Handler, PodStream, ServiceKey};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::server::StartHandshake;

/// The concurrent requests of one connection with HTTP/2, as in nginx.
const MAX_STREAMS: u32 = 128;
/// The size of the first message of a TLS client.
const MAX_HELLO_BYTES: usize = 64 * 1024;
/// The first bytes of a client that speaks HTTP/2 without TLS.
const HTTP2_START: [u8; 4] = *b"PRI ";
/// The pause before another look at first bytes that do not yet tell the protocol.
const PEEK_INTERVAL: Duration = Duration::from_millis(10);
/// A fatal TLS alert `unrecognized_name`.
const UNRECOGNIZED_NAME: [u8; 7] = [21, 3, 3, 0, 2, 2, 112];

#[async_trait]
impl Handler for Gateway {
    async fn serve(self: Arc<Self>, stream: TcpStream, peer: IpAddr, service: &ServiceKey, port: u16) {
        let at = ServiceRef { namespace: (*service.namespace).into(), name: (*service.name).into(), port };
        if let Err(error) = Box::pin(serve_connection(self, stream, peer, at)).await {
            tracing::trace!(%error, %peer, "a connection to the gateway failed");
        }
    }
}

async fn serve_connection(
    gateway: Arc<Gateway>,
    mut stream: TcpStream,
    peer: IpAddr,
    at: ServiceRef,
) -> io::Result<()> {
    let Ok(_descriptors) = gateway.descriptors.clone().try_acquire_many_owned(2) else {
        return stream.set_zero_linger();
    };
    let deadline = Instant::now() + gateway.limits.handshake;
    let settings = gateway.settings();
    let mut proxied = None;
    if settings.uses_proxy_protocol && settings.trusted_proxies.contains(peer) {
        let read = timeout_at(deadline, proxy_protocol::read(&mut stream)).await?;
        if let Err(error) = &read
            && error.kind() == io::ErrorKind::InvalidData
        {
            gateway.recorder.refused(peer, 400, error);
        }
        proxied = read?;
    }
    let from = proxied.as_ref().map_or(peer, |proxied| proxied.client);
    let Some(_seat) = gateway.seat(from, relays_requests(&settings, from)) else { return stream.set_zero_linger() };

    // These options end the connection of a client that has vanished or does not read. It also works without them.
    let socket = SockRef::from(&stream);
    let _ = socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(gateway.limits.silence));
    #[cfg(target_os = "linux")]
    let _ = socket.set_tcp_user_timeout(Some(gateway.limits.silence));
    let protocol = gateway.table.read().listeners().get(&at).and_then(|all| Some(all.first()?.protocol));
    let client = Client::new(gateway, from, at, proxied.map(|proxied| proxied.port));
    match protocol {
        Some(Protocol::Http) => Box::pin(serve_plain(stream, client, deadline)).await,
        Some(_) => Box::pin(serve_tls(stream, client, deadline)).await,
        None => Ok(()),
    }
}

async fn serve_plain(stream: TcpStream, client: Client, deadline: Instant) -> io::Result<()> {
    let is_http2 = timeout_at(deadline, starts_with_http2(&stream)).await??;
    serve_http(Box::new(stream), client, is_http2).await
}

/// Returns whether a client without TLS speaks HTTP/2. Its bytes stay in the socket.
async fn starts_with_http2(stream: &TcpStream) -> io::Result<bool> {
    let mut start = [0; HTTP2_START.len()];
    loop {
        let length = stream.peek(&mut start).await?;
        if length == 0 || !HTTP2_START.starts_with(&start[..length]) {
            return Ok(false);
        }
        if length == start.len() {
            return Ok(true);
        }
        tokio::time::sleep(PEEK_INTERVAL).await;
    }
}

/// Reads the first message of a client. Returns it with all bytes that were read.
async fn read_hello(stream: &mut TcpStream) -> io::Result<(Accepted, Vec<u8>)> {
    let mut acceptor = Acceptor::default();
    let mut bytes = Vec::with_capacity(2048);
    loop {
        let start = bytes.len();
        if stream.read_buf(&mut bytes).await? == 0 || bytes.len() > MAX_HELLO_BYTES {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut new = &bytes[start..];
        while !new.is_empty() && acceptor.read_tls(&mut new)? > 0 {}
        match acceptor.accept() {
            Ok(Some(accepted)) => return Ok((accepted, bytes)),
            Ok(None) => {}
            // A request of plain HTTP begins with its method.
            Err((error, _)) if bytes[0].is_ascii_uppercase() => {
                let response = "HTTP/1.1 400 Bad Request\r\nconnection: close\r\n\r\nthis port needs HTTPS\n";
                stream.write_all(response.as_bytes()).await?;
                return Err(io::Error::other(error));
            }
            Err((error, mut alert)) => {
                bytes.clear();
                alert.write_all(&mut bytes)?;
                stream.write_all(&bytes).await?;
                return Err(io::Error::other(error));
            }
        }
    }
}

async fn serve_tls(mut stream: TcpStream, mut client: Client, deadline: Instant) -> io::Result<()> {
    let (hello, bytes) = timeout_at(deadline, read_hello(&mut stream)).await??;
    let name = hello.client_hello().server_name().unwrap_or_default().to_ascii_lowercase();
    let gateway = client.gateway.clone();
    let Some(listener) = gateway.table.read().listener(&client.at, &name).cloned() else { return Ok(()) };
    if listener.protocol == Protocol::Passthrough {
        return relay(Box::new(stream), &bytes, &client, &listener, &name).await;
    }
    let of_ingress =
        if listener.id == Listener::INGRESS { gateway.table.read().key_pair(&name).cloned() } else { None };
    let Some(config) = gateway.tls.server(&listener, of_ingress.as_slice(), &name) else {
        gateway.sites.lock().note_miss(&listener, &name, None, Instant::now().into_std());
        return stream.write_all(&UNRECOGNIZED_NAME).await;
    };
    let stream = timeout_at(deadline, StartHandshake::from_parts(hello, stream).into_stream(config)).await??;
    if listener.protocol == Protocol::Terminate {
        return relay(Box::new(stream), &[], &client, &listener, &name).await;
    }
    let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
    client.secured_by = Some(listener.id.clone());
    serve_http(Box::new(stream), client, is_http2).await
}

/// Relays a connection to a backend of the TLSRoute for a server name. `first` has the bytes that were already read.
async fn relay(
    mut stream: Box<dyn PodStream>,
    first: &[u8],
    client: &Client,
    listener: &Listener,
    host: &str,
) -> io::Result<()> {
    let gateway = &client.gateway;
    let query = || Query { host, path: b"/", method: "", query: "", header: &|_| None };
    let choice = gateway.table.read().find(listener, &query()).map_err(io::Error::other)?;
    let found = choice.ok_or(io::ErrorKind::NotFound)?.found;
    let target = pick(&found.rule().backends).and_then(|backend| backend.target.as_ref().ok());
    let target = target.ok_or(io::ErrorKind::NotFound)?;
    let mut tried = Vec::new();
    while let Some(exchange) = gateway.exchange(&target.service, &client.scratch, client.from, &tried, None) {
        if let Ok((mut backend, _permit)) = exchange.connect().await {
            exchange.upgrade();
            if listener.protocol == Protocol::Terminate
                && let Some(tls) = &target.tls
            {
                let config = crate::tls::client(tls, listener.identity.as_deref(), None)?;
                backend = crate::tls::connect(config, tls, &target.service, backend).await?;
            }
            backend.write_all(first).await?;
            return tokio::io::copy_bidirectional(&mut stream, &mut backend).await.map(drop);
        }
        tried.push(exchange.endpoint());
    }
    Err(io::ErrorKind::ConnectionRefused.into())
}

async fn serve_http(stream: Box<dyn PodStream>, client: Client, is_http2: bool) -> io::Result<()> {
    if is_http2 {
        return serve_http2(stream, Arc::new(client)).await;
    }
    // A task of its own saves CPU, since its polls do not pass through the futures of the proxy and of the handshake.
    // The set aborts the task if this future is dropped.
    let mut task = JoinSet::new();
    task.spawn(serve_http1(stream, Arc::new(client)));
    match task.join_next().await {
        Some(joined) => joined?,
        None => Ok(()),
    }
}

async fn serve_http1(stream: Box<dyn PodStream>, client: Arc<Client>) -> io::Result<()> {
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(client.gateway.limits.silence);
    builder.max_header_size(MAX_HEAD_BYTES).max_buf_size(MAX_HEAD_BYTES);
    // Copying a small message costs less than a vectored write.
    builder.writev(false);
    let service = service_fn(|request| handle(client.clone(), request));
    let mut connection = builder.serve_connection(TokioIo::new(stream), service).with_upgrades();
    match (&mut connection).await {
        Ok(()) => {}
        // hyper has responded to the malformed head.
        Err(error) if error.is_parse() => {
            let status = if error.is_parse_too_large() { 431 } else { 400 };
            client.gateway.recorder.refused(client.from, status, &format_args!("the request is malformed: {error}"));
        }
        Err(error) => return Err(io::Error::other(error)),
    }
    // After an upgrade, the tunnel has the stream.
    let closing = connection.into_parts().map(|parts| parts.io.into_inner());
    if let Some(stream) = closing {
        linger::drain_connection(stream).await;
    }
    let Some(tunnel) = client.tunnel.lock().take() else { return Ok(()) };
    tunnel.await
}

async fn serve_http2(stream: Box<dyn PodStream>, client: Arc<Client>) -> io::Result<()> {
    let silence = client.gateway.limits.silence;
    let service = {
        let client = client.clone();
        service_fn(move |request| handle(client.clone(), request))
    };
    let mut builder = http2::Builder::new(Streams(silence));
    builder.timer(TokioTimer::new()).keep_alive_interval(silence);
    builder.max_concurrent_streams(MAX_STREAMS).max_header_list_size(MAX_HEAD_BYTES as u32);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        result = &mut connection => return result.map_err(io::Error::other),
        () = until_idle(&client) => {}
        () = until_retired(&client.gateway) => {}
    }
    // Requests in flight go on, and the client sends further ones on a new connection.
    connection.as_mut().graceful_shutdown();
    tokio::select! {
        result = connection => result.map_err(io::Error::other),
        () = until_idle(&client) => Ok(()),
    }
}

/// Waits until a connection with HTTP/2 has no request in flight, and has begun none for the limit of silence.
async fn until_idle(client: &Arc<Client>) {
    loop {
        tokio::time::sleep(client.gateway.limits.silence).await;
        let was_used = client.was_used.swap(false, Ordering::Relaxed);
        // `serve_http2` and its service hold one reference each. Every other one belongs to a request.
        let has_requests = Arc::strong_count(client) > 2;
        if !was_used && !has_requests {
            return;
        }
    }
}

/// Waits until the proxy retires or has ended.
async fn until_retired(gateway: &Gateway) {
    let mut retired = gateway.retired.clone();
    let _has_ended = retired.wait_for(|is_retired| *is_retired).await.is_err();
}
