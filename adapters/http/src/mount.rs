//! The API as a `tower` service, for routers and clients in the same process.

use crate::service::{ApiService, LinkIssuer};
use crate::wire::body::{Body, BoxError};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyDataStream;
use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use steersman_apiserver::access::user::User;

/// The API as a [`tower_service::Service`]: mount it in a router (such as with axum's
/// `nest_service`), or pass it to a client that accepts services (such as kube's `Client::new`).
/// Cheap to clone.
///
/// The user of a request comes from the first of these sources:
///
/// - [`HttpApi::as_user`]
/// - a [`User`] in the request's extensions, set by a middleware of the host
/// - a bearer token
///
/// Requests without a user get 401.
#[derive(Clone, Debug)]
pub struct HttpApi {
    service: ApiService,
    user: Option<User>,
}

impl HttpApi {
    /// Returns the API of a service.
    pub fn new(service: ApiService) -> Self {
        HttpApi { service, user: None }
    }

    /// Handles every request as this user, whatever credentials it has. Mount the result only
    /// behind the host's own authentication.
    #[must_use]
    pub fn as_user(self, user: User) -> Self {
        HttpApi { user: Some(user), ..self }
    }

    /// Ends the responses that would stay open: watches, followed logs, and the streams of `exec` and port
    /// forwarding. Call it when a shutdown begins, since a server such as axum's waits for every response.
    ///
    /// It cannot be undone, and also applies to the cluster's own listener. Later streams end at once, and `/readyz`
    /// fails. Other requests are still served, and pods keep running.
    pub fn end_streams(&self) {
        self.service.stop();
    }

    /// Enables links to a dashboard. Only the first call has an effect.
    pub fn link_to(&self, dashboard: Arc<dyn LinkIssuer>) {
        let _first = self.service.dashboard().set(dashboard);
    }

    /// Returns the state of the copy, if this is the API of a mirror.
    #[doc(hidden)]
    pub fn coverage(&self) -> Option<steersman_diagnosis::Coverage> {
        self.service.mirrored().map(|mirror| mirror.coverage.borrow().clone())
    }
}

impl<B> tower_service::Service<Request<B>> for HttpApi
where
    B: hyper::body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let HttpApi { service, user } = self.clone();
        let mut request = request.map(|body| {
            if body.is_end_stream() {
                return Body::empty();
            }
            Body::stream(DataFrames(Box::pin(BodyDataStream::new(body))))
        });
        if let Some(user) = user {
            request.extensions_mut().insert(user);
        }
        Box::pin(async move { Ok(service.call(request).await) })
    }
}

/// The data frames of a body, with a single error type.
struct DataFrames<B>(Pin<Box<BodyDataStream<B>>>);

impl<B> futures_util::Stream for DataFrames<B>
where
    B: hyper::body::Body<Data = Bytes>,
    B::Error: Into<BoxError>,
{
    type Item = Result<Bytes, BoxError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.as_mut().poll_next(cx).map(|chunk| chunk.map(|chunk| chunk.map_err(Into::into)))
    }
}
