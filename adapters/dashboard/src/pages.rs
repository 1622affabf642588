//! The routes that do not depend on how a user signs in: static files, and everything that the pages request.

use crate::api::Api;
use crate::caller::Caller;
use crate::files::Files;
use crate::input::Query;
use crate::machines::{self, Machines};
use crate::masking::MaskCache;
use crate::rejection::Rejection;
use crate::{actions, cluster, events, forward, history, logs, members, releases, texts};
use futures_util::stream::BoxStream;
use http::header::{self, HeaderName};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_http::{Body, User};

/// Content-Security-Policy: pages load and run content only from their own origin.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// Headers of all responses.
const HEADERS: [(HeaderName, &str); 6] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "no-referrer"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
];

/// The pages of one cluster. Clones are cheap.
#[derive(Clone, Debug)]
pub(crate) struct Pages {
    /// It has no user yet.
    pub(crate) api: Api,
    pub(crate) machines: Option<Arc<dyn Machines>>,
    files: Files,
    masks: Arc<MaskCache>,
}

impl Pages {
    pub(crate) fn new(api: Api, files: Files) -> Self {
        Pages { api, machines: None, files, masks: Arc::default() }
    }

    /// Returns whether a path is one of the static files, which need no user.
    pub(crate) fn is_file(path: &str) -> bool {
        path == "/" || path.starts_with("/js/") || (path.rfind('/') == Some(0) && path.contains('.'))
    }

    pub(crate) fn file<B>(&self, request: &Request<B>) -> Result<Response<Body>, Rejection> {
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            return Err(Rejection::method_not_allowed());
        }
        let file = self.files.find(request.uri().path());
        let file = file.ok_or_else(|| Rejection::new(StatusCode::NOT_FOUND, "file not found"))?;
        let not_modified = request.headers().get(header::IF_NONE_MATCH).is_some_and(|tag| *tag == *file.etag);
        let has_body = !not_modified && request.method() == Method::GET;
        let mut response = Response::new(if has_body { Body::whole(file.bytes) } else { Body::empty() });
        if not_modified {
            *response.status_mut() = StatusCode::NOT_MODIFIED;
        }
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(file.media_type));
        // Browsers revalidate at every visit, so that a new server version never runs with old
        // pages.
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        headers.extend(HeaderValue::try_from(file.etag).ok().map(|tag| (header::ETAG, tag)));
        Ok(response)
    }

    /// Returns the caller for a user. `is_read_only` restricts them beyond their roles.
    pub(crate) fn caller(&self, user: User, is_read_only: bool) -> Caller {
        let api = if is_read_only { self.api.with_read_only(true) } else { self.api.clone() };
        Caller::new(&api, user, self.masks.clone())
    }

    /// Handles a signed-in user's request. The stream of objects ends when the `heartbeats` do.
    pub(crate) async fn respond(
        &self,
        caller: &Caller,
        request: Request<Body>,
        heartbeats: BoxStream<'static, ()>,
    ) -> Result<Response<Body>, Rejection> {
        let path = request.uri().path().to_owned();
        if let (Some(machines), Some(subject)) = (&self.machines, path.strip_prefix("/machines/")) {
            return machines::respond(machines.clone(), &caller.user, request.method().clone(), subject.into()).await;
        }
        let query = Query::of(&request);
        match &*path {
            _ if forward::is_api(&path) => forward::respond(caller, request).await,
            "/action" => actions::respond(caller, request).await,
            "/logs" => logs::tail(caller, request).await,
            "/logs/download" => logs::download(caller, request).await,
            "/manifest" => texts::manifest(request).await,
            "/merge" => texts::merge(request).await,
            _ if request.method() != Method::GET => Err(Rejection::method_not_allowed()),
            "/changes" => history::changed_objects(caller, &query).await,
            "/cluster" => cluster::stream(caller, &query, heartbeats).await,
            "/events" => events::list(caller, &query).await,
            "/history" => history::of_object(caller, &query).await,
            "/release" => releases::contents(caller, &query).await,
            _ => Err(Rejection::new(StatusCode::NOT_FOUND, "path not found")),
        }
    }

    /// Describes a user for the pages.
    pub(crate) async fn describe(&self, caller: &Caller) -> Result<Value, Rejection> {
        let user = &caller.user;
        let mut json =
            json!({"user": &*user.name, "canWrite": user.can_write(), "hasMachines": self.machines.is_some()});
        if !user.can_read() {
            // Pages list other kinds in each of these namespaces.
            json["namespaces"] = caller.namespaces().await?.into();
            let writable = members::namespaces(&self.api, user, "delete").await;
            json["canWrite"] = writable.is_ok_and(|namespaces| !namespaces.is_empty()).into();
        }
        match &caller.api {
            Api::InProcess(api) => {
                if let Some(coverage) = api.coverage() {
                    json["canWrite"] = false.into();
                    json["mirror"] = json!({"source": coverage.source, "stale": coverage.staleness(None)});
                }
            }
            Api::Remote(remote) if !remote.is_read_only => {}
            Api::Remote(_) | Api::ReadOnly(_) => json["canWrite"] = false.into(),
        }
        Ok(json)
    }
}

/// Turns a result into a response with the headers that all responses have.
pub(crate) fn finish(result: Result<Response<Body>, Rejection>) -> Response<Body> {
    let mut response = result.unwrap_or_else(|rejection| rejection.response());
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response.headers_mut().entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

/// Returns the host and port of a request.
pub(crate) fn host<B>(request: &Request<B>) -> Option<&str> {
    let header = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    request.uri().authority().map(http::uri::Authority::as_str).or(header)
}
