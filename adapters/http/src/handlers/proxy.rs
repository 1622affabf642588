//! The subresource `proxy` of pods and services. The target is always a pod object, and its own node
//! opens the connection. So no address in a status or an endpoint can direct the server elsewhere.

use crate::call::Call;
use crate::streams::dialer::Dialer;
use crate::streams::links::{rewrite_page, through_proxy};
use crate::streams::proxy;
use crate::wire::body::Body;
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use steersman_apiserver::address::Address;
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _};
use steersman_domain::ports::StreamTarget;
use steersman_domain::{Endpoints, Key, Kind, Pod, Service};

/// Maximum endpoints of a service that are examined for one request.
const MAX_CANDIDATES: usize = 16;

/// Spreads requests over the endpoints of services.
static TURN: AtomicUsize = AtomicUsize::new(0);

/// The name in a path: `[scheme:]name[:port]`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Target<'a> {
    is_https: bool,
    pub(super) name: &'a str,
    pub(super) port: &'a str,
}

impl<'a> Target<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (scheme, name, port) = match text.split(':').collect::<Vec<_>>()[..] {
            [name] => ("", name, ""),
            [name, port] => ("", name, port),
            [scheme @ ("" | "http" | "https"), name, port] => (scheme, name, port),
            _ => return None,
        };
        (!name.is_empty()).then_some(Target { is_https: scheme == "https", name, port })
    }
}

/// Returns what follows `/proxy/` in a path, as the client has encoded it.
pub(super) fn path_below_proxy(uri: &Uri) -> Option<&str> {
    let path = uri.path().trim_start_matches('/');
    // The segments of `api/v1/nodes/NAME/proxy`, or of `api/v1/namespaces/NAMESPACE/pods/NAME/proxy`.
    let prefix = if path.starts_with("api/v1/nodes/") { 5 } else { 7 };
    path.splitn(prefix + 1, '/').nth(prefix)
}

fn unavailable(message: String) -> Failure {
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", message)
}

/// Returns the port of a pod by number or name. The default is its first declared port, else 80.
fn pod_port(pod: &Pod, port: &str) -> Result<u16, Failure> {
    let mut declared = pod.spec.containers.iter().flat_map(|container| &container.ports);
    let number = match port.parse::<i32>() {
        Ok(number) => Some(number),
        Err(_) if port.is_empty() => Some(declared.next().map_or(80, |first| first.container_port)),
        Err(_) => declared.find(|declared| declared.name == port).map(|named| named.container_port),
    };
    let number = number.and_then(|number| u16::try_from(number).ok()).filter(|number| *number > 0);
    number.ok_or_else(|| Failure::bad_request(format!("invalid port {port:?} of pod {:?}", pod.metadata.name)))
}

impl Call<'_> {
    /// Forwards a request to a pod, or to a ready pod of a service.
    pub(crate) async fn proxy(&self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        self.check_streams_allowed()?;
        if address.kind == Kind::Node {
            return self.node_proxy(address).await;
        }
        let Key { kind, namespace, name: id, .. } = address.partial_key();
        let noun = if kind == Kind::Pod { "pod" } else { "service" };
        let target =
            Target::parse(&id).ok_or_else(|| Failure::bad_request(format!("invalid {noun} request {id:?}")))?;
        let key = Key::new(kind, &namespace, target.name);
        let (pod, port) = match kind {
            Kind::Pod => self.pod(&key).await.and_then(|pod| pod_port(&pod, target.port).map(|port| (pod, port)))?,
            _ => self
                .ready_pod(&key, target.port)
                .await?
                .ok_or_else(|| unavailable(format!("no endpoints available for service {id:?}")))?,
        };
        let ip: IpAddr = pod.status.pod_ip.parse().map_err(|_| Failure::bad_request("address not allowed"))?;
        let path = self.uri.path();
        let rest = path_below_proxy(self.uri);
        let prefix = path[..path.len() - rest.map_or(0, str::len)].trim_end_matches('/');
        let query = self.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let is_page = matches!(*self.method, Method::GET | Method::HEAD) && !self.headers.contains_key(header::UPGRADE);
        if rest.is_none() && is_page {
            // Relative links work only below the slash.
            let redirect = Response::builder().status(StatusCode::MOVED_PERMANENTLY);
            let redirect = redirect.header(header::LOCATION, format!("{prefix}/{query}")).body(Body::empty());
            return redirect.map_err(|error| Failure::bad_request(error.to_string()));
        }
        let host = SocketAddr::new(ip, port).to_string();
        let mut request = Request::new(body);
        *request.method_mut() = self.method.clone();
        *request.uri_mut() =
            format!("/{}{query}", rest.unwrap_or_default()).parse().map_err(|_| Failure::no_such_path())?;
        *request.headers_mut() = proxy::request_headers(self.headers);
        for (name, value) in [("host", host.as_str()), ("x-forwarded-uri", path), ("x-forwarded-proto", "https")] {
            if let Ok(value) = HeaderValue::from_str(value) {
                request.headers_mut().insert(name, value);
            }
        }
        let unreachable =
            |error: &dyn std::fmt::Display| unavailable(format!("error trying to reach service: {error}"));
        let dialer = Dialer::new(self.service, &pod)?;
        let stream = dialer.open(StreamTarget::Port(port)).await.map_err(|error| unreachable(&error))?;
        let sent = proxy::send(
            stream,
            target.is_https.then_some(ip),
            request,
            self.extensions,
            self.grant,
            self.service.stopping(),
        );
        let mut response = Box::pin(sent).await.map_err(|error| unreachable(&error))?;
        if let Some(location) = response.headers_mut().get_mut(header::LOCATION)
            && let Some(rewritten) = location.to_str().ok().and_then(|link| through_proxy(link, &host, prefix))
            && let Ok(rewritten) = HeaderValue::try_from(rewritten)
        {
            *location = rewritten;
        }
        rewrite_page(response, &host, prefix).await.map_err(|error| unreachable(&error))
    }

    /// Returns a ready pod of a service, with the target of a service port's number or name.
    async fn ready_pod(&self, key: &Key, port: &str) -> Result<Option<(Arc<Pod>, u16)>, Failure> {
        let service = self.api().get(key).await?;
        let ports = service.typed::<Service>().map_or(&[][..], |service| &service.spec.ports);
        let port_name = match port.parse::<i32>() {
            Ok(number) => ports
                .iter()
                .find(|p| p.port == number)
                .map(|p| p.name.as_str())
                .ok_or_else(|| unavailable(format!("no service port {number} found for service {:?}", key.name)))?,
            Err(_) => port,
        };
        let endpoints = match self.api().get(&Key::new(Kind::Endpoints, &key.namespace, &key.name)).await {
            Err(ApiError::NotFound(_)) => return Ok(None),
            endpoints => endpoints?,
        };
        let mut candidates = Vec::new();
        for subset in endpoints.typed::<Endpoints>().iter().flat_map(|endpoints| &endpoints.subsets) {
            let named = subset.ports.iter().find(|p| p.name.as_deref().unwrap_or_default() == port_name);
            if let Some(number) = named.and_then(|p| u16::try_from(p.port?).ok()) {
                candidates.extend(subset.addresses.iter().map(|address| (address, number)));
            }
        }
        let start = TURN.fetch_add(1, Ordering::Relaxed).checked_rem(candidates.len()).unwrap_or(0);
        candidates.rotate_left(start);
        for (address, number) in candidates.into_iter().take(MAX_CANDIDATES) {
            let Some(target) = address.target_ref.as_ref().filter(|target| target.kind == "Pod") else { continue };
            // Access to a service extends to no other namespace.
            if let Ok(pod) = self.pod(&Key::new(Kind::Pod, &key.namespace, &target.name)).await
                && pod.status.pod_ip == address.ip
            {
                return Ok(Some((pod, number)));
            }
        }
        Ok(None)
    }
}
