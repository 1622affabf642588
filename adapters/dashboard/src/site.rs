//! Request routing of the dashboard: static files for every client, the API only for signed-in users
//! and same-origin requests.

use crate::api::Api;
use crate::cluster::{self, HEARTBEAT_INTERVAL};
use crate::credentials::Credentials;
use crate::files::Files;
use crate::forward;
use crate::logs;
use crate::machines::{self, Machines};
use crate::members;
use crate::merges;
use crate::rejection::{Rejection, json_response};
use crate::remote::Remote;
use crate::rollbacks;
use crate::sessions::{SESSION_LIFETIME, Sessions};
use futures_util::stream::{self, StreamExt as _};
use http::header::{self, HeaderName};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;
use steersman_http::{Body, BoxError, HttpApi, User};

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

/// Maximum size of a sign-in request, in bytes.
const MAX_SIGN_IN_BYTES: usize = 16 * 1024;

/// The reason why the user of a kubeconfig gets no dashboard.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NoAccess {
    /// The API cannot be reached, or refuses the credentials.
    #[error("{0}")]
    Api(String),
    /// The pages would be empty.
    #[error("{user} may not list pods in {namespace}: select a context for a namespace where you have a role")]
    NoPods {
        /// The name of the user.
        user: String,
        /// The namespace of the kubeconfig.
        namespace: String,
    },
}

/// The dashboard of one cluster. Clones share their state.
#[derive(Clone, Debug)]
pub struct Site(Arc<Shared>, Option<Arc<dyn Machines>>);

#[derive(Debug)]
struct Shared {
    api: Api,
    files: Files,
    sessions: Arc<Sessions>,
    /// `http` or `https`.
    scheme: &'static str,
    /// Cookie name. It includes the port, since browsers send a host's cookies to all its ports.
    cookie: String,
}

impl Site {
    /// Creates the dashboard for a port, with or without TLS. `api` has no user yet.
    pub fn new(api: HttpApi, sessions: Arc<Sessions>, files: Files, port: u16, is_secure: bool) -> Self {
        Self::of(Api::InProcess(api), sessions, files, port, is_secure)
    }

    /// Creates the dashboard of a cluster on another machine, for a port of a loopback address. Returns it with the user
    /// for its links.
    ///
    /// # Errors
    /// When the pages could show nothing.
    pub async fn remote(
        remote: Remote,
        sessions: Arc<Sessions>,
        files: Files,
        port: u16,
    ) -> Result<(Self, User), NoAccess> {
        let namespace = remote.namespace.to_string();
        let api = Api::Remote(remote);
        let failed = |rejection: Rejection| NoAccess::Api(rejection.message);
        let user = members::remote_user(&api).await.map_err(failed)?;
        if members::namespaces(&api, &user, "list").await.map_err(failed)?.is_empty() {
            return Err(NoAccess::NoPods { user: user.name.to_string(), namespace });
        }
        Ok((Self::of(api, sessions, files, port, false), user))
    }

    fn of(api: Api, sessions: Arc<Sessions>, files: Files, port: u16, is_secure: bool) -> Self {
        let scheme = if is_secure { "https" } else { "http" };
        Site(Arc::new(Shared { api, files, sessions, scheme, cookie: format!("steersman-{port}") }), None)
    }

    /// Lets users add and delete nodes.
    #[must_use]
    pub fn with_machines(self, machines: Option<Arc<dyn Machines>>) -> Self {
        Site(self.0, machines)
    }

    pub(crate) async fn respond<B>(&self, request: Request<B>) -> Response<Body>
    where
        B: hyper::body::Body<Data = bytes::Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let mut response = match self.route(request).await {
            Ok(response) => response,
            Err(rejection) => rejection.response(),
        };
        for (name, value) in HEADERS {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        if !response.headers().contains_key(header::CACHE_CONTROL) {
            response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
        response
    }

    async fn route<B>(&self, mut request: Request<B>) -> Result<Response<Body>, Rejection>
    where
        B: hyper::body::Body<Data = bytes::Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let path = request.uri().path().to_owned();
        self.check_host(&request)?;
        let credentials = Credentials::take(request.headers_mut(), &self.0.cookie);
        if path == "/session" {
            self.check_origin(&request)?;
            return self.session(request, credentials).await;
        }
        let is_api = forward::is_api(&path);
        let machine = self.1.clone().zip(path.strip_prefix("/machines/"));
        if !is_api && !matches!(&*path, "/cluster" | "/logs" | "/merge" | "/rollback") && machine.is_none() {
            return self.file(&request);
        }
        self.check_origin(&request)?;
        let credentials = credentials.ok_or_else(Rejection::signed_out)?;
        let user = self.user(&credentials).await.ok_or_else(Rejection::signed_out)?;
        if let Some((machines, subject)) = machine {
            return machines::respond(machines, &user, request.method().clone(), subject.to_owned()).await;
        }
        let api = self.0.api.of_user(&user);
        if is_api {
            return forward::respond(&api, request).await;
        }
        if path == "/merge" {
            return merges::respond(request).await;
        }
        if path == "/rollback" {
            return rollbacks::respond(api, request).await;
        }
        let query = request.uri().query().unwrap_or_default();
        match (request.method(), &*path) {
            (&Method::GET, "/logs") => logs::stream(&api, query).await,
            (&Method::GET, _) => {
                let namespaces = match user.can_read() {
                    true => None,
                    false => Some(members::namespaces(&self.0.api, &user, "list").await?),
                };
                let heartbeats = stream::unfold((self.clone(), credentials), async |(site, credentials)| {
                    tokio::time::sleep(HEARTBEAT_INTERVAL).await;
                    site.is_live(&credentials).await.then_some(((), (site, credentials)))
                });
                cluster::stream(&api, query, namespaces.as_deref(), heartbeats.boxed()).await
            }
            _ => Err(Rejection::method_not_allowed()),
        }
    }

    /// Returns the user of a session.
    async fn user(&self, credentials: &Credentials) -> Option<User> {
        let user = self.0.sessions.find(credentials)?;
        match self.0.sessions.token(credentials) {
            Some(token) => members::token_user(&self.0.api, &token).await,
            None => Some(user),
        }
    }

    /// Returns whether a session lasts, and its API still responds. The watches of a server that has vanished stay open.
    async fn is_live(&self, credentials: &Credentials) -> bool {
        match &self.0.api {
            _ if self.user(credentials).await.is_none() => false,
            Api::InProcess(_) => true,
            remote @ Api::Remote(_) => members::remote_user(remote).await.is_ok(),
        }
    }

    fn file<B>(&self, request: &Request<B>) -> Result<Response<Body>, Rejection> {
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            return Err(Rejection::method_not_allowed());
        }
        let file = self.0.files.find(request.uri().path());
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

    /// Signs in, signs out, or returns the signed-in user.
    async fn session<B>(
        &self,
        request: Request<B>,
        credentials: Option<Credentials>,
    ) -> Result<Response<Body>, Rejection>
    where
        B: hyper::body::Body<Data = bytes::Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let sessions = &self.0.sessions;
        match *request.method() {
            Method::GET => {
                let credentials = credentials.ok_or_else(Rejection::signed_out)?;
                let user = self.user(&credentials).await.ok_or_else(Rejection::signed_out)?;
                Ok(json_response(StatusCode::OK, &self.user_json(&user).await?))
            }
            Method::DELETE => {
                credentials.iter().for_each(|credentials| sessions.sign_out(credentials));
                Ok(self.with_cookie(Response::new(Body::empty()), "", 0))
            }
            Method::POST => {
                let (user, token) = self.authenticate(request.into_body()).await?;
                // A browser has one session at a time.
                credentials.iter().for_each(|credentials| sessions.sign_out(credentials));
                let credentials = sessions.sign_in(&user, token.is_none()).map_err(|error| {
                    Rejection::new(StatusCode::SERVICE_UNAVAILABLE, format!("failed to generate random bytes: {error}"))
                })?;
                token.filter(|_| !user.can_read()).into_iter().for_each(|token| sessions.bind(&credentials, token));
                let mut json = self.user_json(&user).await?;
                json["pageKey"] = credentials.page_key.into();
                let response = json_response(StatusCode::CREATED, &json);
                Ok(self.with_cookie(response, &credentials.cookie, SESSION_LIFETIME.as_secs()))
            }
            _ => Err(Rejection::method_not_allowed()),
        }
    }

    /// Returns the user for `{link}` or `{token}`, read-only with `view`, and the token.
    async fn authenticate<B>(&self, body: B) -> Result<(User, Option<String>), Rejection>
    where
        B: hyper::body::Body<Data = bytes::Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let unreadable = || Rejection::new(StatusCode::BAD_REQUEST, "send {\"link\": …} or {\"token\": …}");
        let body = Limited::new(body, MAX_SIGN_IN_BYTES).collect().await.map_err(|_| unreadable())?.to_bytes();
        let request: Value = serde_json::from_slice(&body).map_err(|_| unreadable())?;
        let is_remote = matches!(self.0.api, Api::Remote(_));
        let user = match (request["link"].as_str(), request["token"].as_str()) {
            (Some(key), None) => self.0.sessions.take_link(key.trim()).ok_or_else(|| {
                let message = "this link was already used or has expired: run `steer dashboard` for a new one";
                Rejection::new(StatusCode::UNAUTHORIZED, message)
            })?,
            // The session would have the rights of the kubeconfig, and not those of the token.
            (None, Some(_)) if is_remote => {
                let message = "this dashboard does not accept tokens: run `steer dashboard` again for a new link";
                return Err(Rejection::new(StatusCode::UNAUTHORIZED, message));
            }
            (None, Some(token)) => members::token_user(&self.0.api, token.trim())
                .await
                .ok_or_else(|| Rejection::new(StatusCode::UNAUTHORIZED, "invalid token"))?,
            _ => return Err(unreadable()),
        };
        if is_remote {
            return Ok((user, None));
        }
        let token = request["token"].as_str().map(|token| token.trim().to_owned());
        if user.can_read() {
            return Ok((if request["view"] == true { User::viewer(&user.name) } else { user }, token));
        }
        let message = if token.is_none() || members::namespaces(&self.0.api, &user, "list").await?.is_empty() {
            "may not list pods: give the user a role, or the group system:masters or steersman:viewers"
        } else if request["view"] == true {
            "cannot have a read-only session, because its roles determine its access: sign in without \"Read-only\""
        } else {
            return Ok((user, token));
        };
        Err(Rejection::new(StatusCode::FORBIDDEN, format!("{} {message}", user.name)))
    }

    /// Returns a user in the JSON format of the pages.
    async fn user_json(&self, user: &User) -> Result<Value, Rejection> {
        let may_delete =
            async || members::namespaces(&self.0.api, user, "delete").await.is_ok_and(|all| !all.is_empty());
        let mut json =
            json!({"user": &*user.name, "canWrite": user.can_write() || !user.can_read() && may_delete().await});
        if !user.can_read() {
            // Pages list other kinds in each of these namespaces.
            json["namespaces"] = members::namespaces(&self.0.api, user, "list").await?.into();
        }
        match &self.0.api {
            Api::InProcess(api) => {
                if let Some(coverage) = api.coverage() {
                    json["canWrite"] = false.into();
                    json["mirror"] = json!({"source": coverage.source, "stale": coverage.staleness(None)});
                }
            }
            Api::Remote(remote) if remote.is_read_only => json["canWrite"] = false.into(),
            Api::Remote(_) => {}
        }
        if self.1.is_some() {
            json["hasMachines"] = true.into();
        }
        Ok(json)
    }

    fn with_cookie(&self, mut response: Response<Body>, value: &str, seconds: u64) -> Response<Body> {
        let secure = if self.0.scheme == "https" { "; Secure" } else { "" };
        let cookie = format!("{}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}", self.0.cookie);
        response.headers_mut().extend(HeaderValue::try_from(cookie).ok().map(|cookie| (header::SET_COOKIE, cookie)));
        response
    }

    /// Rejects foreign host names (DNS rebinding): plain HTTP serves only this host.
    fn check_host<B>(&self, request: &Request<B>) -> Result<(), Rejection> {
        let host = host(request).unwrap_or_default();
        let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name);
        let address = name.trim_matches(['[', ']']).parse::<IpAddr>();
        let is_local = name == "localhost" || address.is_ok_and(|address| address.is_loopback());
        if self.0.scheme == "https" && !name.is_empty() || is_local {
            return Ok(());
        }
        let message = "unknown host name: open the dashboard at the address that `steer dashboard` prints";
        Err(Rejection::new(StatusCode::MISDIRECTED_REQUEST, message))
    }

    /// Rejects cross-origin requests that carry this site's cookie (CSRF).
    fn check_origin<B>(&self, request: &Request<B>) -> Result<(), Rejection> {
        let header = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
        let site_origin = format!("{}://{}", self.0.scheme, host(request).unwrap_or_default());
        let is_same_origin = match (header("origin"), header("sec-fetch-site")) {
            (Some(origin), None | Some("same-origin")) => origin.eq_ignore_ascii_case(&site_origin),
            (None, Some(site)) => site == "same-origin",
            _ => false,
        };
        let message = "only the dashboard's own pages may use this path: other programs use the API";
        if is_same_origin { Ok(()) } else { Err(Rejection::new(StatusCode::FORBIDDEN, message)) }
    }
}

/// Returns the host and port of a request.
fn host<B>(request: &Request<B>) -> Option<&str> {
    let header = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
    request.uri().authority().map(http::uri::Authority::as_str).or(header)
}
