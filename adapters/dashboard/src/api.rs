//! The API behind the pages.

use crate::remote::Remote;
use bytes::Bytes;
use http::{Request, Response};
use steersman_http::{Body, BoxError, HttpApi, User};
use tower_service::Service as _;

/// The API of a cluster. Clones are cheap.
#[derive(Clone, Debug)]
pub(crate) enum Api {
    /// The server in this process, for which the site names the user.
    InProcess(HttpApi),
    /// A server on another machine, for which a kubeconfig names the user.
    Remote(Remote),
}

impl Api {
    /// Returns the API for the requests of a signed-in user.
    pub(crate) fn of_user(&self, user: &User) -> Self {
        match self {
            Api::InProcess(api) => Api::InProcess(api.clone().as_user(user.clone())),
            Api::Remote(_) => self.clone(),
        }
    }

    pub(crate) async fn call<B>(&self, request: Request<B>) -> Response<Body>
    where
        B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        match self {
            Api::InProcess(api) => {
                let Ok(response) = api.clone().call(request).await;
                response
            }
            Api::Remote(remote) => remote.call(request).await.unwrap_or_else(|rejection| rejection.response()),
        }
    }
}
