//! The API for a client in the same process. Exec, attach and port forwarding switch the protocol of their connection,
//! so each of these requests gets one in memory.

use crate::mount::HttpApi;
use crate::wire::body::{Body, BoxError};
use bytes::Bytes;
use http::header::UPGRADE;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use std::pin::Pin;
use std::task::{Context, Poll};
use tower_service::Service;

/// The bytes that one end of a connection can write before the other reads.
const BUFFER_BYTES: usize = 64 << 10;

/// An [`HttpApi`] whose responses can be upgraded, as those of an HTTP client can.
#[derive(Clone, Debug)]
pub struct InProcess(pub HttpApi);

impl<B> Service<Request<B>> for InProcess
where
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Response = Response<Body>;
    type Error = hyper::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, hyper::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), hyper::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        if request.headers().contains_key(UPGRADE) {
            return Box::pin(over_connection(self.0.clone(), request));
        }
        let response = self.0.call(request);
        Box::pin(async move { response.await.map_err(|never| match never {}) })
    }
}

/// Both tasks end with the response, or when they have handed over their ends of the connection.
async fn over_connection<B>(api: HttpApi, request: Request<B>) -> Result<Response<Body>, hyper::Error>
where
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    let (client, server) = tokio::io::duplex(BUFFER_BYTES);
    let serving = hyper::server::conn::http1::Builder::new();
    tokio::spawn(serving.serve_connection(TokioIo::new(server), TowerToHyperService::new(api)).with_upgrades());
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(client)).await?;
    tokio::spawn(connection.with_upgrades());
    let response = sender.send_request(request).await?;
    Ok(response.map(|body| Body::stream(body.map_err(BoxError::from).into_data_stream())))
}
