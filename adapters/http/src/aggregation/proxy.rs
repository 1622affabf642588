//! Requests of clients to aggregated servers.

use crate::auth::attributes::verb;
use crate::call::Call;
use crate::routing::route::segments;
use crate::service::aggregator::RemoteApi;
use crate::wire::body::Body;
use futures_util::StreamExt as _;
use http::{HeaderName, Request, Response, StatusCode, header};
use http_body_util::BodyExt as _;
use std::time::Duration;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::status::Failure;

/// Headers of a request that are sent on. Credentials and claims of identity are not among them.
const REQUEST_HEADERS: [HeaderName; 4] =
    [header::ACCEPT, header::CONTENT_TYPE, header::USER_AGENT, header::IF_NONE_MATCH];
const RESPONSE_HEADERS: [HeaderName; 5] =
    [header::CONTENT_TYPE, header::WARNING, header::RETRY_AFTER, header::ETAG, header::CACHE_CONTROL];
/// Timeout until a response starts, as for all requests in Kubernetes.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

impl Call<'_> {
    /// Sends the request to the aggregated server of its path, if there is one.
    pub(crate) async fn aggregate(&self, body: Body) -> Result<Response<Body>, Failure> {
        let segments = segments(self.uri.path()).ok_or_else(Failure::no_such_path)?;
        let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
        // The other server must see the path that was authorized.
        let is_plain = segments.iter().all(|segment| !matches!(*segment, "" | "." | "..") && !segment.contains('/'));
        let (["apis", group, version, rest @ ..], true) = (&segments[..], is_plain) else {
            return Err(Failure::no_such_path());
        };
        let apis = self.service.remote_apis().await?;
        let api = apis
            .values()
            .find(|api| api.group == *group && api.version == *version && !api.is_builtin)
            .ok_or_else(Failure::no_such_path)?;
        self.authorize_remote(group, rest).await?;
        self.send_on(api, body).await
    }

    async fn authorize_remote(&self, group: &str, path: &[&str]) -> Result<(), Failure> {
        let (namespace, path) = match path {
            // Discovery is open to all users.
            [] => return Ok(()),
            ["namespaces", namespace, rest @ ..] if !rest.is_empty() => (*namespace, rest),
            _ => ("", path),
        };
        let [resource, name, subresource] = [0, 1, 2].map(|index| path.get(index).copied().unwrap_or_default());
        let verb = verb(self.method, !name.is_empty(), self.query.flag("watch")?);
        let attrs = Attributes { verb, group, resource, subresource, namespace, name, ..Attributes::default() };
        match self.server().decide(self.user, &attrs).await? {
            Decision::Denied(reason) => Err(self.user.forbidden(&attrs, &reason)),
            Decision::Allowed(_) => Ok(()),
        }
    }

    async fn send_on(&self, api: &RemoteApi, body: Body) -> Result<Response<Body>, Failure> {
        let path = self.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut request =
            Request::builder().method(self.method).uri(path).header("x-remote-user", self.user.name.as_bytes());
        for group in self.user.groups.iter() {
            request = request.header("x-remote-group", group.as_bytes());
        }
        for (name, value) in self.headers.iter().filter(|(name, _)| REQUEST_HEADERS.contains(name)) {
            request = request.header(name, value);
        }
        let request = request.body(body.read().await?).map_err(|error| Failure::bad_request(error.to_string()))?;
        let sent = tokio::time::timeout(RESPONSE_TIMEOUT, self.service.send_to(api, request)).await;
        let sent = sent.unwrap_or_else(|elapsed| Err(elapsed.to_string().into()));
        let (parts, body) = sent.map_err(|error| unavailable(error.to_string()))?.into_parts();
        // Watches end with this server, like its own.
        let mut stopping = self.service.stopping();
        let stopped = async move { drop(stopping.wait_for(|stop| *stop).await) };
        let chunks = body.into_data_stream().take_until(stopped);
        let mut response = Response::new(Body::stream(chunks));
        *response.status_mut() = parts.status;
        let headers = parts.headers.iter().filter(|(name, _)| RESPONSE_HEADERS.contains(name));
        response.headers_mut().extend(headers.map(|(name, value)| (name.clone(), value.clone())));
        Ok(response)
    }
}

fn unavailable(reason: String) -> Failure {
    let message = format!("the server is currently unable to handle the request: {reason}");
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", message)
}
