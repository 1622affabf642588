//! Listener of the dashboard: connections with or without TLS, with limits on their number and on
//! handshake time.

use crate::site::Site;
use crate::tls::Tls;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

/// Maximum open connections. A browser opens six, and a server has tens of users at a time.
const MAX_CONNECTIONS: usize = 500;
/// Timeout for a TLS handshake, and for the headers of a request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before the next accept when the process has run out of file descriptors.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Serves the dashboard. Cancelling ends all connections.
pub async fn serve(listener: TcpListener, site: Site, tls: Option<Tls>) {
    let tls = tls.map(Arc::new);
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        // The semaphore is never closed.
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "accepting a dashboard connection failed");
                tokio::time::sleep(ACCEPT_RETRY_INTERVAL).await;
                continue;
            }
        };
        let site = site.clone();
        let tls = tls.clone();
        connections.spawn(async move {
            if let Err(error) = serve_connection(stream, site, tls).await {
                tracing::debug!(%error, "dashboard connection closed with an error");
            }
            drop(permit);
        });
    }
}

async fn serve_connection(
    stream: TcpStream,
    site: Site,
    tls: Option<Arc<Tls>>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    stream.set_nodelay(true)?;
    match tls {
        None => serve_http(stream, site).await,
        Some(tls) => {
            let acceptor = TlsAcceptor::from(tls.config().map_err(io::Error::other)?);
            serve_http(tokio::time::timeout(HEADER_TIMEOUT, acceptor.accept(stream)).await??, site).await
        }
    }
}

async fn serve_http(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    site: Site,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let service = service_fn(move |request| {
        let site = site.clone();
        async move { Ok::<_, Infallible>(site.respond(request).await) }
    });
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    builder.http2().timer(TokioTimer::new()).keep_alive_interval(Some(HEADER_TIMEOUT));
    builder.serve_connection_with_upgrades(TokioIo::new(stream), service).await
}
