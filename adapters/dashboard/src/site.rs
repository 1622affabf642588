//! The dashboard on its own listener: static files for every client, and the rest only for signed-in users and
//! same-origin requests.

use crate::api::Api;
use crate::caller::Caller;
use crate::cluster::HEARTBEAT_INTERVAL;
use crate::credentials::Credentials;
use crate::files::Files;
use crate::machines::Machines;
use crate::members;
use crate::pages::{self, Pages, host};
use crate::rejection::{Rejection, json_response};
use crate::remote::Remote;
use crate::sessions::{BoundToken, SESSION_LIFETIME, Sessions};
use futures_util::stream::{self, StreamExt as _};
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use serde_json::Value;
use std::net::IpAddr;
use std::sync::Arc;
use steersman_http::{Body, HttpApi, User};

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
pub struct Site {
    pages: Pages,
    sessions: Arc<Sessions>,
    /// `http` or `https`.
    scheme: &'static str,
    /// Cookie name. It includes the port, since browsers send a host's cookies to all its ports.
    cookie: Arc<str>,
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
        Site { pages: Pages::new(api, files), sessions, scheme, cookie: format!("steersman-{port}").into() }
    }

    /// Lets users add and delete nodes.
    #[must_use]
    pub fn with_machines(mut self, machines: Option<Arc<dyn Machines>>) -> Self {
        self.pages.machines = machines;
        self
    }

    pub(crate) async fn respond(&self, request: Request<Body>) -> Response<Body> {
        pages::finish(self.route(request).await)
    }

    async fn route(&self, mut request: Request<Body>) -> Result<Response<Body>, Rejection> {
        self.check_host(&request)?;
        if Pages::is_file(request.uri().path()) {
            return self.pages.file(&request);
        }
        self.check_origin(&request)?;
        let credentials = Credentials::take(request.headers_mut(), &self.cookie);
        if request.uri().path() == "/session" {
            return self.session(request, credentials).await;
        }
        let credentials = credentials.ok_or_else(Rejection::signed_out)?;
        let caller = self.caller(&credentials).await?;
        let heartbeats = stream::unfold((self.clone(), credentials), |(site, credentials)| async move {
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
            site.is_live(&credentials).await.then_some(((), (site, credentials)))
        });
        self.pages.respond(&caller, request, heartbeats.boxed()).await
    }

    /// Returns the user of a session.
    async fn caller(&self, credentials: &Credentials) -> Result<Caller, Rejection> {
        let user = self.sessions.find(credentials).ok_or_else(Rejection::signed_out)?;
        let Some(token) = self.sessions.token(credentials) else { return Ok(self.pages.caller(user, false)) };
        let user = members::token_user(&self.pages.api, &token.value).await.ok_or_else(Rejection::signed_out)?;
        Ok(self.pages.caller(user, token.is_read_only))
    }

    /// Returns whether a session lasts, and its API still responds. The watches of a server that has vanished stay open.
    async fn is_live(&self, credentials: &Credentials) -> bool {
        match &self.pages.api {
            _ if self.caller(credentials).await.is_err() => false,
            Api::InProcess(_) | Api::ReadOnly(_) => true,
            remote @ Api::Remote(_) => members::remote_user(remote).await.is_ok(),
        }
    }

    /// Signs in, signs out, or returns the signed-in user.
    async fn session(
        &self,
        request: Request<Body>,
        credentials: Option<Credentials>,
    ) -> Result<Response<Body>, Rejection> {
        let sessions = &self.sessions;
        match *request.method() {
            Method::GET => {
                let credentials = credentials.ok_or_else(Rejection::signed_out)?;
                Ok(json_response(StatusCode::OK, &self.pages.describe(&self.caller(&credentials).await?).await?))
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
                if let Some(token) = token
                    && !user.can_read()
                {
                    sessions.bind(&credentials, token);
                }
                let mut json = self.pages.describe(&self.caller(&credentials).await?).await?;
                json["pageKey"] = credentials.page_key.into();
                let response = json_response(StatusCode::CREATED, &json);
                Ok(self.with_cookie(response, &credentials.cookie, SESSION_LIFETIME.as_secs()))
            }
            _ => Err(Rejection::method_not_allowed()),
        }
    }

    /// Returns the user for `{link}` or `{token}`, read-only with `view`, and the token.
    async fn authenticate(&self, body: Body) -> Result<(User, Option<BoundToken>), Rejection> {
        let unreadable = || Rejection::new(StatusCode::BAD_REQUEST, "send {\"link\": …} or {\"token\": …}");
        let body = Limited::new(body, MAX_SIGN_IN_BYTES).collect().await.map_err(|_| unreadable())?.to_bytes();
        let request: Value = serde_json::from_slice(&body).map_err(|_| unreadable())?;
        let is_remote = matches!(self.pages.api, Api::Remote(_));
        let user = match (request["link"].as_str(), request["token"].as_str()) {
            (Some(key), None) => self.sessions.take_link(key.trim()).ok_or_else(|| {
                let message = "this link was already used or has expired: run `steer dashboard` for a new one";
                Rejection::new(StatusCode::UNAUTHORIZED, message)
            })?,
            // The session would have the rights of the kubeconfig, and not those of the token.
            (None, Some(_)) if is_remote => {
                let message = "this dashboard does not accept tokens: run `steer dashboard` again for a new link";
                return Err(Rejection::new(StatusCode::UNAUTHORIZED, message));
            }
            (None, Some(token)) => members::token_user(&self.pages.api, token.trim())
                .await
                .ok_or_else(|| Rejection::new(StatusCode::UNAUTHORIZED, "invalid token"))?,
            _ => return Err(unreadable()),
        };
        if is_remote {
            return Ok((user, None));
        }
        let is_read_only = request["view"] == true;
        let token = request["token"].as_str().map(|token| BoundToken { value: token.trim().to_owned(), is_read_only });
        if user.can_read() {
            return Ok((if is_read_only { User::viewer(&user.name) } else { user }, token));
        }
        if token.is_none() || members::namespaces(&self.pages.api, &user, "list").await?.is_empty() {
            let remedy = "give the user a role, or the group system:masters or steersman:viewers";
            return Err(Rejection::new(StatusCode::FORBIDDEN, format!("{} may not list pods: {remedy}", user.name)));
        }
        Ok((user, token))
    }

    fn with_cookie(&self, mut response: Response<Body>, value: &str, seconds: u64) -> Response<Body> {
        let secure = if self.scheme == "https" { "; Secure" } else { "" };
        let cookie = format!("{}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}", self.cookie);
        response.headers_mut().extend(HeaderValue::try_from(cookie).ok().map(|cookie| (header::SET_COOKIE, cookie)));
        response
    }

    /// Rejects foreign host names (DNS rebinding): plain HTTP serves only this host.
    fn check_host<B>(&self, request: &Request<B>) -> Result<(), Rejection> {
        let host = host(request).unwrap_or_default();
        let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map_or(host, |(name, _)| name);
        let address = name.trim_matches(['[', ']']).parse::<IpAddr>();
        let is_local = name == "localhost" || address.is_ok_and(|address| address.is_loopback());
        if self.scheme == "https" && !name.is_empty() || is_local {
            return Ok(());
        }
        let message = "unknown host name: open the dashboard at the address that `steer dashboard` prints";
        Err(Rejection::new(StatusCode::MISDIRECTED_REQUEST, message))
    }

    /// Rejects cross-origin requests that carry this site's cookie (CSRF).
    fn check_origin<B>(&self, request: &Request<B>) -> Result<(), Rejection> {
        let header = |name: &str| request.headers().get(name).and_then(|value| value.to_str().ok());
        let site_origin = format!("{}://{}", self.scheme, host(request).unwrap_or_default());
        let is_same_origin = match (header("origin"), header("sec-fetch-site")) {
            (Some(origin), None | Some("same-origin")) => origin.eq_ignore_ascii_case(&site_origin),
            (None, Some(site)) => site == "same-origin",
            _ => false,
        };
        let message = "only the dashboard's own pages may use this path: other programs use the API";
        if is_same_origin { Ok(()) } else { Err(Rejection::new(StatusCode::FORBIDDEN, message)) }
    }
}
