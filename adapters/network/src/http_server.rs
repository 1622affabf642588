//! Serves a listener with hyper: accepts connections up to a limit, and drains them at the end. The
//! dashboard, the pages of nodes, health ports and the small servers of `steer` use it. The API server
//! and the gateway have their own loops, since they choose a protocol by the TLS server name.
//!
//! Streams, handlers and bodies are boxed, so that hyper's server is compiled once for all callers.

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::GracefulConnection;
use rustls::ServerConfig;
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

/// Delay before the next accept when the process has run out of file descriptors.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Time without a new connection after which the backlog counts as empty. The reactor needs these
/// milliseconds to report a connection.
const BACKLOG_TIMEOUT: Duration = Duration::from_millis(20);

type BoxError = Box<dyn std::error::Error + Send + Sync>;
type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;
type BoxResponse = Response<UnsyncBoxBody<Bytes, io::Error>>;
type ResponseFuture = BoxFuture<Result<BoxResponse, Infallible>>;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The source of a listener's TLS configuration. It is asked for each connection, so that it can renew
/// its certificate.
pub trait TlsSource: std::fmt::Debug + Send + Sync {
    /// Returns the configuration for the next connection.
    ///
    /// # Errors
    /// If there is no certificate. The connection is then closed.
    fn server_config(&self) -> io::Result<Arc<ServerConfig>>;
}

/// The limits and protocols of a server. The default is HTTP/1 without TLS.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// Maximum open connections. Further ones wait in the backlog.
    pub max_connections: usize,
    /// Time for a TLS handshake, and for the headers of the next request. It also ends an idle
    /// HTTP/1 connection, and is the interval of pings in HTTP/2.
    pub header_timeout: Duration,
    /// Maximum size of the headers of an HTTP/1 request, at least 8 KiB. `None`: hyper's default.
    pub max_header_bytes: Option<usize>,
    /// If set, an HTTP/1 connection carries one request, and is closed after this time at the latest.
    pub single_request_timeout: Option<Duration>,
    /// Whether clients may use HTTP/2, or upgrade a connection to another protocol such as WebSocket.
    pub http2_and_upgrades: bool,
    /// Whether to suit scripts that use a tool such as `nc`: a client that has closed its sending side
    /// still gets its response, and the names of headers are written as in `Content-Type`.
    pub suits_scripts: bool,
    /// If set, all connections use TLS.
    pub tls: Option<Arc<dyn TlsSource>>,
    /// If set, a stop loses no request that is already on its way: the connections in the backlog are
    /// still accepted, and idle connections stay open for this time.
    pub linger: Option<Duration>,
    /// Time that running requests have after the stop. `None`: as long as they take.
    pub drain_timeout: Option<Duration>,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            // Well below the usual limit of open files.
            max_connections: 512,
            header_timeout: Duration::from_secs(30),
            max_header_bytes: None,
            single_request_timeout: None,
            http2_and_upgrades: false,
            suits_scripts: false,
            tls: None,
            linger: None,
            drain_timeout: None,
        }
    }
}

/// The function that responds to the requests of a server.
#[derive(Clone)]
pub struct Handler(Arc<dyn Fn(Request<Incoming>) -> ResponseFuture + Send + Sync>);

impl std::fmt::Debug for Handler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Handler").finish_non_exhaustive()
    }
}

impl Handler {
    /// Creates a handler that calls `respond` with a clone of `state` for each request.
    pub fn new<S, F, B>(state: S, respond: impl Fn(S, Request<Incoming>) -> F + Send + Sync + 'static) -> Self
    where
        S: Clone + Send + Sync + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        Handler(Arc::new(move |request| {
            let response = respond(state.clone(), request);
            Box::pin(async move { Ok(response.await.map(|body| body.map_err(io::Error::other).boxed_unsync())) })
        }))
    }
}

impl hyper::service::Service<Request<Incoming>> for Handler {
    type Response = BoxResponse;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn call(&self, request: Request<Incoming>) -> ResponseFuture {
        (self.0)(request)
    }
}

/// Serves a listener until `stop` resolves, then closes it and waits for the running requests.
/// Dropping the future closes all connections.
pub fn serve(
    listener: TcpListener,
    settings: Settings,
    handler: Handler,
    stop: impl Future<Output = ()> + Send + 'static,
) -> BoxFuture<()> {
    Server::new(settings, handler).serve(listener, Box::pin(stop))
}

/// Serves one connection that the caller has accepted. The settings for the listener, for TLS and for
/// the stop do not apply.
pub fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    settings: Settings,
    handler: Handler,
) -> BoxFuture<()> {
    Server::new(settings, handler).serve_http(Box::new(stream))
}

/// The state that the connections of a listener share.
struct Server {
    settings: Settings,
    handler: Handler,
    is_stopping: watch::Sender<bool>,
}

impl Server {
    fn new(settings: Settings, handler: Handler) -> Arc<Self> {
        Arc::new(Server { settings, handler, is_stopping: watch::Sender::new(false) })
    }

    fn serve(self: Arc<Self>, listener: TcpListener, mut stop: BoxFuture<()>) -> BoxFuture<()> {
        Box::pin(async move {
            let mut connections = JoinSet::new();
            loop {
                let next = async {
                    self.wait_for_room(&mut connections).await;
                    accept(&listener).await
                };
                let stream = tokio::select! {
                    biased;
                    () = &mut stop => break,
                    stream = next => stream,
                };
                connections.spawn(self.clone().serve_tcp(stream));
            }
            self.is_stopping.send_replace(true);
            let drained = self.drain(listener, connections);
            let _timed_out = timeout(self.settings.drain_timeout.unwrap_or(Duration::MAX), drained).await;
        })
    }

    /// Waits until fewer connections than the limit are open.
    async fn wait_for_room(&self, connections: &mut JoinSet<()>) {
        while connections.try_join_next().is_some() {}
        if connections.len() >= self.settings.max_connections {
            connections.join_next().await;
        }
    }

    /// Closes the listener, and waits for the end of all connections.
    async fn drain(self: &Arc<Self>, listener: TcpListener, mut connections: JoinSet<()>) {
        if self.settings.linger.is_some() {
            // Closing the listener would reset the connections in its backlog.
            loop {
                self.wait_for_room(&mut connections).await;
                let Ok(stream) = timeout(BACKLOG_TIMEOUT, accept(&listener)).await else { break };
                connections.spawn(self.clone().serve_tcp(stream));
            }
        }
        drop(listener);
        while connections.join_next().await.is_some() {}
    }

    async fn serve_tcp(self: Arc<Self>, stream: TcpStream) {
        match self.handshake(stream).await {
            Ok(stream) => self.serve_http(stream).await,
            Err(error) => tracing::debug!(%error, "a connection failed before its first request"),
        }
    }

    /// Performs the TLS handshake, if the server uses TLS.
    async fn handshake(&self, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        stream.set_nodelay(true)?;
        let Some(tls) = &self.settings.tls else { return Ok(Box::new(stream)) };
        let acceptor = TlsAcceptor::from(tls.server_config()?);
        let stream = timeout(self.settings.header_timeout, acceptor.accept(stream)).await??;
        Ok(Box::new(stream))
    }

    fn serve_http(self: Arc<Self>, stream: Box<dyn Stream>) -> BoxFuture<()> {
        let stream = TokioIo::new(stream);
        let builder = builder(&self.settings);
        let handler = self.handler.clone();
        if self.settings.http2_and_upgrades {
            self.drive(builder.serve_connection_with_upgrades(stream, handler).into_owned())
        } else {
            self.drive(builder.http1_only().serve_connection(stream, handler).into_owned())
        }
    }

    /// Runs a connection to its end. After the stop, that is the end of its running requests.
    fn drive<C>(self: Arc<Self>, connection: C) -> BoxFuture<()>
    where
        C: GracefulConnection + Send + 'static,
        C::Error: std::fmt::Display + Send,
    {
        let time_limit = self.settings.single_request_timeout.unwrap_or(Duration::MAX);
        let mut connection = Box::pin(connection);
        let served = async move {
            tokio::select! {
                biased;
                result = connection.as_mut() => return result,
                () = self.stopped_and_lingered() => {}
            }
            connection.as_mut().graceful_shutdown();
            connection.await
        };
        Box::pin(async move {
            match timeout(time_limit, served).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::debug!(%error, "a connection closed with an error"),
                Err(_) => tracing::debug!("a connection was closed because its request took too long"),
            }
        })
    }

    /// Resolves when an idle connection has to be closed.
    async fn stopped_and_lingered(&self) {
        // The sender lives as long as the server, so this cannot fail.
        drop(self.is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).await);
        if let Some(linger) = self.settings.linger {
            sleep(linger).await;
        }
    }
}

/// Returns the next connection, and retries after errors.
async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(error) => {
                tracing::warn!(%error, address = ?listener.local_addr().ok(), "accepting a connection failed")
            }
        }
        sleep(ACCEPT_RETRY_INTERVAL).await;
    }
}

fn builder(settings: &Settings) -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(settings.header_timeout)
        .keep_alive(settings.single_request_timeout.is_none())
        .half_close(settings.suits_scripts)
        .title_case_headers(settings.suits_scripts);
    if let Some(bytes) = settings.max_header_bytes {
        builder.http1().max_buf_size(bytes);
    }
    builder.http2().timer(TokioTimer::new()).keep_alive_interval(Some(settings.header_timeout));
    builder
}

#[cfg(test)]
mod tests;
