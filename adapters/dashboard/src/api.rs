//! The API behind the pages.

use crate::rejection::Rejection;
use crate::remote::Remote;
use crate::restrictions;
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use http::{Request, Response, header};
use http_body_util::{BodyExt as _, Empty, Full};
use hyper::upgrade::OnUpgrade;
use std::sync::Arc;
use steersman_http::{Body, BoxError, HttpApi, User};
use steersman_projects::memory::MemoryWorkspace;
use steersman_projects::ports::{ApiRequest, ByteStream, Output, StatusError, Transport};
use steersman_projects::{ApiClient, Error, Host};
use steersman_system::SystemClock;
use tower_service::Service as _;

/// The API of a cluster. Clones are cheap.
#[derive(Clone, Debug)]
pub(crate) enum Api {
    /// The server in this process, for which the site names the user.
    InProcess(HttpApi),
    /// The same, in a read-only session of a user whose roles allow more.
    ReadOnly(HttpApi),
    /// A server on another machine, for which a kubeconfig names the user.
    Remote(Remote),
}

impl Api {
    /// Returns the API for the requests of a signed-in user.
    pub(crate) fn of_user(&self, user: &User) -> Self {
        match self {
            Api::InProcess(api) => Api::InProcess(api.clone().as_user(user.clone())),
            Api::ReadOnly(api) => Api::ReadOnly(api.clone().as_user(user.clone())),
            Api::Remote(_) => self.clone(),
        }
    }

    /// Adds or lifts the restrictions of a read-only session.
    pub(crate) fn with_read_only(&self, is_read_only: bool) -> Self {
        match self.clone() {
            Api::InProcess(api) | Api::ReadOnly(api) if is_read_only => Api::ReadOnly(api),
            Api::InProcess(api) | Api::ReadOnly(api) => Api::InProcess(api),
            Api::Remote(mut remote) => {
                remote.is_read_only = is_read_only;
                Api::Remote(remote)
            }
        }
    }

    pub(crate) async fn call<B>(&self, request: Request<B>) -> Response<Body>
    where
        B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let is_shell = request.extensions().get::<OnUpgrade>().is_some();
        if let Api::ReadOnly(_) = self
            && let Err(rejection) = restrictions::check(request.method(), request.uri().path(), is_shell, true)
        {
            return rejection.response();
        }
        match self {
            Api::InProcess(api) | Api::ReadOnly(api) => {
                let Ok(response) = api.clone().call(request).await;
                response
            }
            Api::Remote(remote) => remote.call(request).await.unwrap_or_else(|rejection| rejection.response()),
        }
    }

    /// Returns the body of the response for a path, unless that is an error.
    pub(crate) async fn get(&self, uri: String) -> Result<Body, Rejection> {
        let request = Request::get(uri).body(Empty::<Bytes>::new()).map_err(Rejection::bad_request)?;
        body_of(self.call(request).await).await
    }

    /// Returns a client for the services that the CLI uses. They print to `output`.
    pub(crate) fn client(&self, namespace: &str, output: Arc<dyn Output>) -> ApiClient {
        // The user of a session has no access to this machine's files.
        let host = Host { clock: Arc::new(SystemClock::new()), workspace: Arc::new(MemoryWorkspace::new("/")), output };
        ApiClient::new(Arc::new(self.clone()), namespace, host)
    }

    async fn send_request(&self, call: &ApiRequest) -> Result<Body, Error> {
        let request = Request::builder().method(call.method.clone()).uri(call.target());
        let request = request.header(header::ACCEPT, call.accept);
        let request = match &call.body {
            Some((media_type, body)) => request.header(header::CONTENT_TYPE, *media_type).body(Full::new(body.clone())),
            None => request.body(Full::new(Bytes::new())),
        };
        let (head, body) = self.call(request.map_err(Error::connection)?).await.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        Err(StatusError::parse(head.status, &body.collect_all().await.map_err(Error::connection)?).into())
    }
}

#[async_trait::async_trait]
impl Transport for Api {
    fn server(&self) -> &str {
        "the cluster"
    }

    async fn send(&self, request: &ApiRequest) -> Result<Bytes, Error> {
        self.send_request(request).await?.collect_all().await.map_err(Error::connection)
    }

    async fn stream(&self, request: &ApiRequest) -> Result<ByteStream, Error> {
        Ok(self.send_request(request).await?.into_data_stream().map_err(Error::connection).boxed())
    }
}

/// Returns the body of a response, unless that is an error.
pub(crate) async fn body_of(response: Response<Body>) -> Result<Body, Rejection> {
    let status = response.status();
    let body = response.into_body();
    if status.is_success() {
        return Ok(body);
    }
    let body = body.collect_all().await.map_err(Rejection::bad_gateway)?;
    let message = serde_json::from_slice::<serde_json::Value>(&body).unwrap_or_default()["message"].take();
    Err(Rejection::new(status, message.as_str().unwrap_or("the API refused the request")))
}
