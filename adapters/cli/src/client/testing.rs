//! A server on real sockets for tests of the client, and clients that connect to it.

use super::*;
use http_body_util::Full;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::net::TcpListener;

/// Response of the test server.
pub(crate) type TestResponse = Response<Full<Bytes>>;

/// Serves plain HTTP. Returns the address and a counter of opened connections.
pub(crate) async fn serve(
    handler: impl Fn(&str, &str) -> TestResponse + Send + Sync + 'static,
) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    let opened = Arc::new(AtomicUsize::new(0));
    let handler = Arc::new(handler);
    let count = Arc::clone(&opened);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            count.fetch_add(1, Ordering::SeqCst);
            tokio::spawn(handle(stream, Arc::clone(&handler)));
        }
    });
    (address, opened)
}

/// Serves one connection.
pub(super) async fn handle<S, F>(stream: S, handler: Arc<F>)
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send + 'static,
    F: Fn(&str, &str) -> TestResponse + Send + Sync + 'static,
{
    let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
        let response = handler(request.method().as_str(), &request.uri().to_string());
        async move { Ok::<_, Infallible>(response) }
    });
    let io = hyper_util::rt::TokioIo::new(stream);
    let _ended = hyper::server::conn::http1::Builder::new().serve_connection(io, service).await;
}

/// Builds a response with a status and a text.
pub(crate) fn test_response(code: u16, body: &str) -> TestResponse {
    Response::builder().status(code).body(Full::new(Bytes::from(body.to_owned()))).expect("a response")
}

pub(super) fn api(access: kubeconfig::ResolvedConfig) -> Api {
    Api::with_transport(super::HttpTransport::new(Connector::all(&access).expect("good access")), "default".to_owned())
}

/// Returns a client without TLS.
pub(crate) fn plain_client(address: SocketAddr) -> Api {
    api(kubeconfig::ResolvedConfig { server: format!("http://{address}"), ..kubeconfig::ResolvedConfig::default() })
}
