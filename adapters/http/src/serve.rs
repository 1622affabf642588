//! Listener of the API server: accepts connections, performs the TLS handshake, and passes requests
//! to the API with the client's identity. It limits the number of connections and the time that a
//! client may take, and does not depend on Kubernetes types. Other protocols share the port under
//! their own TLS server names (SNI), so a cluster has a single address.

use crate::auth::pki::rotation::Issue;
use crate::auth::pki::{self, Peer};
use crate::auth::registration::NodeConnection;
use crate::permits::{Permit, Unclaimed};
use crate::serve_waiting;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::GracefulShutdown;
use rustls::ServerConfig;
use rustls::server::Acceptor;
use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use steersman_domain::Cidr;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

/// Maximum open connections. Every watch needs a connection, or a stream of one. The limit is well
/// above what a cluster needs and well below the file descriptor limit.
const MAX_CONNECTIONS: usize = 8_000;
/// Timeout for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for receiving request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Grace period for open requests when the server stops. Watches end immediately through their own
/// signal.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum unsent bytes that the server buffers for a client: per HTTP/1.1 connection (where it
/// also limits request headers), per HTTP/2 stream, and as TLS records. Enough to keep a connection
/// busy. It limits the memory that a client uses if it does not read.
const HTTP1_BUFFER_BYTES: usize = 64 * 1024;
const STREAM_BUFFER_BYTES: usize = 32 * 1024;
const TLS_BUFFER_BYTES: usize = 32 * 1024;
/// Free places below which connections without a user are closed.
const CROWDED_BELOW: usize = 1_000;
/// Delay before the next accept when the process has run out of file descriptors.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Request handler.
pub trait Handler: Clone + Send + Sync + 'static {
    /// Body type of the responses.
    type Body: hyper::body::Body<Data = bytes::Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>>
        + Send
        + 'static;

    /// Responds to a request. `peer` is the identity in the client certificate, if there is one.
    fn handle(
        &self,
        peer: Option<Arc<Peer>>,
        request: Request<Incoming>,
    ) -> impl Future<Output = Response<Self::Body>> + Send;
}

/// Handler for connections to the API port with a TLS server name that is not the API's.
#[async_trait::async_trait]
pub trait SniHandler: Send + Sync + 'static {
    /// Returns whether this handler serves a TLS server name.
    fn is_called(&self, name: &str) -> bool;

    /// Returns the TLS configuration, with the handler's own certificate and client authentication.
    fn tls(&self) -> Arc<ServerConfig>;

    /// Serves a connection until either side closes it.
    async fn talk(&self, stream: TlsStream<TcpStream>);
}

/// Handlers of a port, selected by TLS server name (SNI). They can be registered in any order. API
/// clients wait up to the handshake timeout until the API is registered.
pub struct SniRouter<H> {
    api: watch::Sender<Option<(Arc<ServerConfig>, H)>>,
    sni_handler: OnceLock<Arc<dyn SniHandler>>,
    /// The reason why the API is not registered yet, with the TLS configuration for telling clients so.
    waiting: watch::Sender<Option<(Arc<ServerConfig>, String)>>,
    /// The only networks that may connect, apart from this host. If it is empty, all may.
    allowed_clients: Vec<Cidr>,
}

impl<H> Default for SniRouter<H> {
    fn default() -> Self {
        Self::only_for(Vec::new())
    }
}

impl<H> SniRouter<H> {
    /// Returns a router that closes connections from other hosts unless they are in one of these networks. An empty list
    /// allows all hosts.
    pub fn only_for(allowed_clients: Vec<Cidr>) -> Self {
        SniRouter {
            api: watch::Sender::new(None),
            sni_handler: OnceLock::new(),
            waiting: watch::Sender::new(None),
            allowed_clients,
        }
    }

    fn allows(&self, client: IpAddr, own: IpAddr) -> bool {
        let client = client.to_canonical();
        self.allowed_clients.is_empty()
            || client.is_loopback()
            || client == own.to_canonical()
            || self.allowed_clients.iter().any(|network| network.contains(client))
    }
}

impl<H> std::fmt::Debug for SniRouter<H> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SniRouter").field("sni_handler", &self.sni_handler.get().is_some()).finish_non_exhaustive()
    }
}

impl<H: Handler> SniRouter<H> {
    /// Registers the API.
    pub fn open(&self, tls: Arc<ServerConfig>, handler: H) {
        self.api.send_replace(Some((tls, handler)));
    }

    /// Registers a handler for other server names. Only the first call has an effect.
    pub fn register(&self, sni_handler: Arc<dyn SniHandler>) {
        let _first = self.sni_handler.set(sni_handler);
    }

    /// Lets clients get a reason with status 503 until the next call, or with `None` lets them wait for the API again.
    pub fn set_waiting(&self, waiting: Option<(Arc<ServerConfig>, String)>) {
        self.waiting.send_replace(waiting);
    }

    /// Waits until the API is registered, or there is a reason why it is not.
    async fn api(&self) -> io::Result<(Arc<ServerConfig>, SniTarget<'_, H>)> {
        let mut api = self.api.subscribe();
        let mut waiting = self.waiting.subscribe();
        let target = tokio::select! {
            biased;
            open = api.wait_for(Option::is_some) => {
                open.map_err(io::Error::other)?.clone().map(|(tls, handler)| (tls, SniTarget::Api(handler)))
            }
            waiting = waiting.wait_for(Option::is_some) => {
                waiting.map_err(io::Error::other)?.clone().map(|(tls, reason)| (tls, SniTarget::Waiting(reason)))
            }
        };
        target.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    /// Answers the requests of a connection with the reason for the wait. The connection ends with the wait, so that its
    /// client comes to the API.
    async fn serve_waiting(&self, stream: TlsStream<TcpStream>, reason: String) {
        let has_certificate = stream.get_ref().1.peer_certificates().is_some();
        let service = service_fn(|request: Request<Incoming>| {
            std::future::ready(Ok::<_, Infallible>(serve_waiting::respond(&request, &reason, has_certificate)))
        });
        let builder = auto::Builder::new(TokioExecutor::new());
        let mut waiting = self.waiting.subscribe();
        tokio::select! {
            _ = tokio::time::timeout(HEADER_TIMEOUT, builder.serve_connection(TokioIo::new(stream), service)) => {}
            _ = waiting.wait_for(Option::is_none) => {}
        }
    }
}

/// Serves until `stop` resolves, then drains open requests for a short grace period.
pub async fn serve<H: Handler>(listener: TcpListener, router: Arc<SniRouter<H>>, stop: impl Future<Output = ()>) {
    let graceful = Arc::new(GracefulShutdown::new());
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut unclaimed = Unclaimed::default();
    let mut stop = std::pin::pin!(stop);
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut stop => break,
            accepted = accept(&listener, &permits) => accepted,
        };
        let (stream, permit) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_INTERVAL).await;
                continue;
            }
        };
        let router = router.clone();
        let watcher = graceful.watcher();
        let permit = unclaimed.add(permit, permits.available_permits() < CROWDED_BELOW);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                result = serve_connection(stream, &router, watcher, permit.clone()) => {
                    result.unwrap_or_else(|error| tracing::debug!(%error, "connection closed with an error"));
                }
                () = permit.refused() => {}
            }
        });
    }
    drop(listener);
    if let Some(graceful) = Arc::into_inner(graceful) {
        // Connections that are still open after this are closed with the runtime.
        let _ended = tokio::time::timeout(DRAIN_TIMEOUT, graceful.shutdown()).await;
    }
}

async fn accept(listener: &TcpListener, permits: &Arc<Semaphore>) -> io::Result<(TcpStream, OwnedSemaphorePermit)> {
    let permit = permits.clone().acquire_owned().await.map_err(io::Error::other)?;
    let (stream, _) = listener.accept().await?;
    Ok((stream, permit))
}

/// Handler for the server name of a connection.
enum SniTarget<'a, H> {
    Api(H),
    /// The API is not registered, for this reason.
    Waiting(String),
    Other(&'a Arc<dyn SniHandler>),
}

/// Response to clients that speak HTTP without TLS.
const PLAIN_HTTP_RESPONSE: &[u8] =
    b"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nThis port \
    serves only HTTPS: use https:// instead of http://.\n";

/// Returns an error if the client starts with an HTTP method instead of TLS, after a response that
/// explains it.
async fn reject_plain_http(stream: &mut TcpStream) -> io::Result<()> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 || !first[0].is_ascii_uppercase() {
        return Ok(());
    }
    // Closing a connection with unread data resets it, and the client would lose the response.
    let _taken = stream.read(&mut [0; 4096]).await?;
    stream.write_all(PLAIN_HTTP_RESPONSE).await?;
    stream.shutdown().await?;
    Err(io::Error::new(io::ErrorKind::InvalidData, "the client sent plain HTTP to an HTTPS port"))
}

/// Performs the TLS handshake for the handler of the requested server name.
async fn accept_tls<H: Handler>(
    mut stream: TcpStream,
    router: &SniRouter<H>,
) -> io::Result<(TlsStream<TcpStream>, SniTarget<'_, H>)> {
    let handshake = async {
        reject_plain_http(&mut stream).await?;
        let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
        let sni_handler = router.sni_handler.get().filter(|sni_handler| {
            let hello = start.client_hello();
            hello.server_name().is_some_and(|name| sni_handler.is_called(name))
        });
        let (tls, target) = match sni_handler {
            Some(sni_handler) => (sni_handler.tls(), SniTarget::Other(sni_handler)),
            None => router.api().await?,
        };
        let stream = start.into_stream(tls).await;
        // A client that only disconnects is not suspicious.
        if let (Err(error), SniTarget::Other(_)) = (&stream, &target)
            && error.kind() == io::ErrorKind::InvalidData
        {
            tracing::warn!(%error, "a client without a valid certificate requested this server's internal name");
        }
        Ok((stream?, target))
    };
    tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await?
}

async fn serve_connection<H: Handler>(
    stream: TcpStream,
    router: &SniRouter<H>,
    watcher: hyper_util::server::graceful::Watcher,
    permit: Permit,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    stream.set_nodelay(true)?;
    let source = stream.peer_addr()?;
    if !router.allows(source.ip(), stream.local_addr()?.ip()) {
        return Err(format!("{} is not an allowed client", source.ip()).into());
    }
    let (mut stream, handler) = match accept_tls(stream, router).await? {
        (stream, SniTarget::Api(handler)) => (stream, handler),
        (stream, SniTarget::Waiting(reason)) => {
            drop(watcher);
            Box::pin(router.serve_waiting(stream, reason)).await;
            return Ok(());
        }
        (stream, SniTarget::Other(sni_handler)) => {
            // The handler ends its connections itself.
            drop(watcher);
            permit.exempt();
            sni_handler.talk(stream).await;
            return Ok(());
        }
    };
    stream.get_mut().1.set_buffer_limit(Some(TLS_BUFFER_BYTES));
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let peer = certificate.and_then(|c| pki::peer(c)).map(Arc::new);
    let node = certificate.and_then(|c| NodeConnection::of(c));
    let issue = certificate.and_then(|c| Issue::of(c)).map(Arc::new);
    let service = service_fn(move |mut request: Request<Incoming>| {
        let handler = handler.clone();
        let peer = peer.clone();
        request.extensions_mut().insert(permit.clone());
        request.extensions_mut().insert(source);
        if let Some(issue) = &issue {
            request.extensions_mut().insert(issue.clone());
        }
        if let Some(node) = &node {
            request.extensions_mut().insert(node.clone());
        }
        async move { Ok::<_, Infallible>(handler.handle(peer, request).await) }
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    // Pipelined flushes would bypass the limit on unsent bytes, so they stay off.
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).max_buf_size(HTTP1_BUFFER_BYTES);
    // As many streams as client-go opens before it uses a second connection. Pings detect dead
    // peers of idle watches.
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(1000)
        .max_send_buf_size(STREAM_BUFFER_BYTES)
        .keep_alive_interval(Some(HEADER_TIMEOUT));
    let connection = builder.serve_connection_with_upgrades(TokioIo::new(stream), service);
    watcher.watch(connection.into_owned()).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::pki::{Authority, roots};
    use crate::wire::body::Body;
    use bytes::Bytes;
    use futures_util::stream;
    use rustls_pki_types::ServerName;
    use std::sync::atomic::{AtomicU64, Ordering};

    const CHUNK_BYTES: usize = 16 * 1024;
    /// Far more than socket buffers hold.
    const CHUNKS: u64 = 8 * 1024;

    /// Responds with 128 MiB and counts how many chunks were consumed.
    #[derive(Clone)]
    struct Endless(Arc<AtomicU64>);

    impl Handler for Endless {
        type Body = Body;

        async fn handle(&self, _: Option<Arc<Peer>>, _: Request<Incoming>) -> Response<Body> {
            let chunk = Bytes::from(vec![b'x'; CHUNK_BYTES]);
            let taken = self.0.clone();
            Response::new(Body::stream(stream::unfold(0, move |at| {
                let chunk = chunk.clone();
                let taken = taken.clone();
                async move {
                    taken.store(at, Ordering::SeqCst);
                    (at < CHUNKS).then_some((Ok(chunk), at + 1))
                }
            })))
        }
    }

    #[test]
    fn an_allowlist_admits_only_its_networks_and_this_host() {
        let router = SniRouter::<Endless>::only_for(vec![Cidr::parse_strict("198.51.100.0/24").expect("a network")]);
        let own = IpAddr::from([203, 0, 113, 7]);
        for (client, is_allowed) in [
            ("198.51.100.9", true),
            ("::ffff:198.51.100.9", true),
            ("127.0.0.1", true),
            ("203.0.113.7", true),
            ("203.0.113.8", false),
            ("2001:db8::1", false),
        ] {
            let client = client.parse().expect("an address");
            assert_eq!(router.allows(client, own), is_allowed, "{client}");
            assert!(SniRouter::<Endless>::default().allows(client, own));
        }
    }

    #[tokio::test]
    async fn plain_http_gets_a_hint_to_use_https() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let server = listener.local_addr().expect("an address");
        let serving = tokio::spawn(serve(listener, Arc::<SniRouter<Endless>>::default(), std::future::pending()));
        let mut plain = TcpStream::connect(server).await.expect("connects");
        plain.write_all(b"GET /version HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("sent");
        let mut response = String::new();
        plain.read_to_string(&mut response).await.expect("a complete response");
        assert!(response.starts_with("HTTP/1.0 400 ") && response.contains("use https://"), "{response:?}");
        serving.abort();
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_causes_backpressure() {
        let directory = tempfile::tempdir().expect("a directory");
        let authority = Authority::open(directory.path()).expect("made");
        let address = std::net::Ipv4Addr::LOCALHOST;
        let tls = authority.server_config(&[], &[address.into()]).expect("a configuration");
        let listener = TcpListener::bind((address, 0)).await.expect("a port");
        let server = listener.local_addr().expect("an address");
        let taken = Arc::new(AtomicU64::new(0));
        let router = Arc::<SniRouter<Endless>>::default();
        let serving = tokio::spawn(serve(listener, router.clone(), std::future::pending()));
        router.open(Arc::new(tls), Endless(taken.clone()));

        let config = rustls::ClientConfig::builder_with_provider(steersman_network::tls::provider())
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots(authority.certificate()).expect("roots"))
            .with_no_client_auth();
        let socket = TcpStream::connect(server).await.expect("connects");
        let name = ServerName::IpAddress(address.into());
        let mut client = tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, socket).await.expect("TLS");
        client.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await.expect("sent");
        client.read_exact(&mut [0; 12]).await.expect("the response starts");
        // Once the socket buffers are full, the count must stay constant.
        let mut last = u64::MAX;
        tokio::time::timeout(Duration::from_secs(30), async {
            while last != taken.load(Ordering::SeqCst) {
                last = taken.load(Ordering::SeqCst);
                tokio::time::sleep(Duration::from_millis(300)).await;
            }
        })
        .await
        .expect("comes to rest");
        assert!(last < CHUNKS / 2, "{last} of {CHUNKS} pieces were taken for a client that does not read");
        let before = last;
        client.read_exact(&mut vec![0; 32 << 20]).await.expect("it goes on as the client reads");
        assert!(taken.load(Ordering::SeqCst) > before);
        serving.abort();
    }
}
