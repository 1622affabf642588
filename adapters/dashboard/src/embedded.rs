//! The dashboard as a `tower` service, for a host program that has its own router and authentication.

use crate::api::Api;
use crate::cluster::HEARTBEAT_INTERVAL;
use crate::credentials::remove_page_key;
use crate::files::Files;
use crate::input::body_from;
use crate::pages::{self, Pages, host};
use crate::rejection::{Rejection, json_response};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};
use http::{Request, Response, StatusCode, header};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use steersman_http::{Body, BoxError, HttpApi, User};

/// The number of heartbeats after which a page must reconnect, and so pass the host's authentication again.
const HEARTBEATS_PER_STREAM: usize = 15;

/// The dashboard as a [`tower_service::Service`]. Mount it in a router that strips the path prefix, such as with axum's
/// `nest_service`. Cheap to clone.
///
/// It has no sign-in page, so **mount it only behind your own authentication**. The user comes from [`as_user`], or else
/// from a [`User`] in the request's extensions, and sees what their roles allow. Requests without a user get 403.
///
/// [`as_user`]: Self::as_user
#[derive(Clone, Debug)]
pub struct Dashboard {
    pages: Pages,
    path: Arc<str>,
    user: Option<User>,
}

impl Dashboard {
    /// Creates the dashboard for a cluster's API. `path` is where browsers find it, such as `/admin`.
    pub fn new(api: HttpApi, path: &str) -> Self {
        Dashboard {
            pages: Pages::new(Api::InProcess(api), Files::Embedded),
            path: path.trim_end_matches('/').into(),
            user: None,
        }
    }

    /// Handles every request as this user.
    #[must_use]
    pub fn as_user(self, user: User) -> Self {
        Dashboard { user: Some(user), ..self }
    }

    async fn route(&self, mut request: Request<Body>) -> Result<Response<Body>, Rejection> {
        // A router shows both `/admin` and `/admin/` as `/`, but relative URLs work only below the second.
        if request.uri().path() == "/" {
            let redirect = Response::builder().status(StatusCode::TEMPORARY_REDIRECT);
            let redirect = redirect.header(header::LOCATION, format!("{}/index.html", self.path));
            return redirect.body(Body::empty()).map_err(Rejection::bad_request);
        }
        if Pages::is_file(request.uri().path()) {
            return self.pages.file(&request);
        }
        if !remove_page_key(request.headers_mut()) || is_cross_origin(&request) {
            return Err(Rejection::new(StatusCode::FORBIDDEN, "only the dashboard's own pages may use this path"));
        }
        let user = self.user.as_ref().or(request.extensions().get()).cloned().ok_or_else(|| {
            let message = "the request has no user: call `Dashboard::as_user`, or insert a `User` into its extensions";
            Rejection::new(StatusCode::FORBIDDEN, message)
        })?;
        let caller = self.pages.caller(user, false);
        if request.uri().path() == "/session" {
            let mut json = self.pages.describe(&caller).await?;
            json["isEmbedded"] = true.into();
            return Ok(json_response(StatusCode::OK, &json));
        }
        let heartbeats = stream::iter(0..HEARTBEATS_PER_STREAM).then(|_| tokio::time::sleep(HEARTBEAT_INTERVAL));
        self.pages.respond(&caller, request, heartbeats.boxed()).await
    }
}

/// Returns whether a browser says that another site made the request. Over plain HTTP it may say nothing, but another site
/// cannot add the page key's header without revealing its origin.
fn is_cross_origin(request: &Request<Body>) -> bool {
    let header = |name: &str| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());
    match (header("sec-fetch-site"), header("origin")) {
        (Some(site), _) => site != "same-origin",
        (None, Some(origin)) => origin.split_once("://").is_none_or(|(_, name)| Some(name) != host(request)),
        (None, None) => false,
    }
}

impl<B> tower_service::Service<Request<B>> for Dashboard
where
    B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        respond(self.clone(), request.map(body_from))
    }
}

fn respond(dashboard: Dashboard, request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, Infallible>> {
    Box::pin(async move { Ok(pages::finish(dashboard.route(request).await)) })
}
