//! Server side of tunnels: authenticates the nodes of this cluster and passes each stream to a
//! handler.

use super::keys::TunnelKeys;
use super::link::{Buffered, PROTOCOL, buffered};
use super::monitoring::Monitoring;
use super::stream::TunnelStream;
use super::{CONNECTION_WINDOW, MAX_STREAMS, STREAM_WINDOW, TunnelTarget};
use crate::auth::pki::{self, Peer};
use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use h2::RecvStream;
use h2::server::SendResponse;
use http::{Method, Request, Response, StatusCode};
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use steersman_network::proxy::PodStream;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// Maximum connected nodes, with one connection each.
const MAX_CONNECTIONS: usize = 4096;
/// Timeout for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before the next accept when the process has run out of file descriptors.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Group of all nodes.
const NODES: &str = "system:nodes";

type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// A stream that another node requests.
#[derive(Debug)]
pub struct Call {
    target: TunnelTarget,
    respond: SendResponse<Bytes>,
    receive: RecvStream,
}

impl Call {
    /// Returns the requested target.
    pub fn target(&self) -> &TunnelTarget {
        &self.target
    }

    /// Accepts the stream.
    ///
    /// # Errors
    /// If the client has disconnected.
    pub fn accept(mut self) -> io::Result<TunnelStream> {
        let send = self.respond.send_response(Response::new(()), false).map_err(io::Error::other)?;
        Ok(TunnelStream::new(send, self.receive))
    }

    /// Rejects the stream with a message.
    pub fn refuse(self, reason: &str) {
        refuse(self.respond, StatusCode::SERVICE_UNAVAILABLE, reason);
    }
}

fn refuse(mut respond: SendResponse<Bytes>, status: StatusCode, reason: &str) {
    let mut response = Response::new(());
    *response.status_mut() = status;
    if let Ok(mut send) = respond.send_response(response, false)
        && let Err(error) = send.send_data(Bytes::copy_from_slice(reason.as_bytes()), true)
    {
        tracing::debug!(%error, "the client disconnected before it was rejected");
    }
}

/// Serves until its future is dropped, which ends all streams. `handler` handles each call in its
/// own task.
pub async fn serve_tunnel<F, A>(listener: TcpListener, keys: Arc<TunnelKeys>, handler: F)
where
    F: Fn(Call) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = ()> + Send + 'static,
{
    serve_node(listener, keys, handler, None).await;
}

/// Serves tunnels as [`serve_tunnel`] does, and on the same port the pages of the node.
pub async fn serve_node<F, A>(listener: TcpListener, keys: Arc<TunnelKeys>, handler: F, pages: Option<Arc<Monitoring>>)
where
    F: Fn(Call) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = ()> + Send + 'static,
{
    let pages = pages.map(|pages| Arc::new(move |stream, peer| pages.clone().serve(stream, peer).boxed()) as Pages);
    serve_port(listener, keys, handler, pages, watch::channel(false).1).await;
}

/// Serves the connection of a monitor.
pub type Pages = Arc<dyn Fn(Box<dyn PodStream>, Option<Peer>) -> BoxFuture<'static, ()> + Send + Sync>;

/// Serves as [`serve_node`] does. Once `retired` is true, it takes no more connections or streams, and
/// returns after the last one.
pub async fn serve_port<F, A>(
    listener: TcpListener,
    keys: Arc<TunnelKeys>,
    handler: F,
    pages: Option<Pages>,
    retired: watch::Receiver<bool>,
) where
    F: Fn(Call) -> A + Clone + Send + Sync + 'static,
    A: Future<Output = ()> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        // The semaphore is never closed.
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let accepted = tokio::select! {
            biased;
            () = retirement(retired.clone()) => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, from)) => {
                let keys = keys.clone();
                let handler = handler.clone();
                let pages = pages.clone();
                let retired = retired.clone();
                connections.spawn(async move {
                    if let Err(error) = serve_connection(stream, &keys, handler, pages, retired).await {
                        tracing::debug!(%error, %from, "tunnel closed with an error");
                    }
                    drop(permit);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a tunnel connection");
                tokio::time::sleep(ACCEPT_RETRY_INTERVAL).await;
            }
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

async fn retirement(mut retired: watch::Receiver<bool>) {
    if retired.wait_for(|is_retired| *is_retired).await.is_err() {
        std::future::pending().await
    }
}

async fn serve_connection<F, A>(
    stream: TcpStream,
    keys: &TunnelKeys,
    handler: F,
    pages: Option<Pages>,
    retired: watch::Receiver<bool>,
) -> Result<(), AnyError>
where
    F: Fn(Call) -> A,
    A: Future<Output = ()> + Send + 'static,
{
    super::client::keep_alive(&stream)?;
    let acceptor = TlsAcceptor::from(keys.configs().server);
    let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(buffered(stream))).await??;
    if stream.get_ref().1.alpn_protocol() == Some(PROTOCOL) {
        let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| pki::peer(chain.first()?));
        require_node(&certificate.ok_or("the client did not present a certificate with a name")?)?;
        let links = keys.links.get().ok_or("this node does not use routed networking")?;
        return links.send(keys.link(stream.into())).await.map_err(|_| "this node is stopping".into());
    }
    tokio::select! {
        biased;
        reason = keys.revocations.of_peer(stream.get_ref().1) => Err(reason.into()),
        served = serve_peer(stream, handler, pages, retired) => served,
    }
}

async fn serve_peer<F, A>(
    stream: TlsStream<Buffered>,
    handler: F,
    pages: Option<Pages>,
    retired: watch::Receiver<bool>,
) -> Result<(), AnyError>
where
    F: Fn(Call) -> A,
    A: Future<Output = ()> + Send + 'static,
{
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let peer = certificate.and_then(|c| pki::peer(c));
    if let Some(pages) = pages.filter(|_| stream.get_ref().1.alpn_protocol() != Some(b"h2")) {
        pages(Box::new(stream), peer).await;
        return Ok(());
    }
    require_node(&peer.ok_or("the client did not present a certificate with a name")?)?;
    let mut builder = h2::server::Builder::new();
    builder.initial_window_size(STREAM_WINDOW).initial_connection_window_size(CONNECTION_WINDOW);
    builder.max_concurrent_streams(MAX_STREAMS);
    let mut connection = tokio::time::timeout(HANDSHAKE_TIMEOUT, builder.handshake::<_, Bytes>(stream)).await??;
    // Dropped with this future, which ends all its streams.
    let mut calls = JoinSet::new();
    let mut retirement = std::pin::pin!(retirement(retired).fuse());
    loop {
        tokio::select! {
            () = &mut retirement => connection.graceful_shutdown(),
            accepted = connection.accept() => {
                while calls.try_join_next().is_some() {}
                let Some((request, respond)) = accepted.transpose()? else { return Ok(()) };
                if let Some(call) = parse_call(request, respond) {
                    calls.spawn(handler(call));
                }
            }
        }
    }
}

fn require_node(peer: &Peer) -> Result<(), AnyError> {
    if peer.groups.iter().any(|group| group == NODES) {
        Ok(())
    } else {
        Err(format!("{} is not a node: only nodes of this cluster may send traffic to pods", peer.user).into())
    }
}

fn parse_call(request: Request<RecvStream>, respond: SendResponse<Bytes>) -> Option<Call> {
    if request.method() != Method::CONNECT {
        refuse(respond, StatusCode::METHOD_NOT_ALLOWED, "only CONNECT is supported");
        return None;
    }
    match TunnelTarget::parse(request.uri().authority().map(http::uri::Authority::as_str), request.headers()) {
        Ok(target) => Some(Call { target, respond, receive: request.into_body() }),
        Err(reason) => {
            refuse(respond, StatusCode::BAD_REQUEST, reason);
            None
        }
    }
}
