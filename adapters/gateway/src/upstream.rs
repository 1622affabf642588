//! Sends a request to an endpoint of its backend. It is repeated at another one only if no pod has seen it, or if it has
//! an idempotent method and no body.

use crate::download::ResponseBody;
use crate::failure::Failure;
use crate::gateway::Gateway;
use crate::pool::{Lent, Transport, Unanswered};
use crate::upload::RequestBody;
use http::header::HOST;
use http::uri::{Authority, Scheme};
use http::{Request, Response, StatusCode, Uri, Version};
use hyper::body::Body as _;
use parking_lot::Mutex;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use steersman_application::gateway::{Backend, KeyPair, ServiceRef, Target, Timeouts};
use steersman_network::proxy::{EndpointHandle, Exchange, ServiceKey};
use tokio::time::{Instant, Sleep, sleep_until};

/// The attempts for one request. More would let a request that crashes its pod crash all of them.
const MAX_ATTEMPTS: usize = 3;

/// Returns true for a fraction of the calls.
pub(crate) fn chance([numerator, denominator]: [u32; 2]) -> bool {
    fastrand::u32(..denominator.max(1)) < numerator
}

/// Chooses a backend by weight.
pub(crate) fn pick(backends: &[Backend]) -> Option<&Backend> {
    let total: u64 = backends.iter().map(|backend| u64::from(backend.weight)).sum();
    let mut left = fastrand::u64(..total.max(1));
    backends.iter().find(|backend| left.checked_sub(backend.weight.into()).map(|rest| left = rest).is_none())
}

/// Values that the requests of one connection reuse, to avoid allocations.
#[derive(Default)]
pub(crate) struct Spare {
    timer: Mutex<Option<Pin<Box<Sleep>>>>,
    service: Mutex<Option<ServiceKey>>,
}

/// The destination of a request.
pub(crate) struct Destination<'a> {
    pub(crate) target: &'a Target,
    pub(crate) identity: Option<&'a Arc<KeyPair>>,
    pub(crate) client: Ipv4Addr,
    /// The pod that a cookie names.
    pub(crate) preferred: Option<&'a str>,
    pub(crate) timeouts: Timeouts,
    pub(crate) spare: &'a Spare,
}

/// Gives a request with a `host` header the form of a protocol.
fn convert(request: &mut Request<RequestBody>, transport: &Transport) -> Option<()> {
    *request.version_mut() = if transport.is_http2 { Version::HTTP_2 } else { Version::HTTP_11 };
    if transport.is_http2 {
        let mut parts = std::mem::take(request.uri_mut()).into_parts();
        parts.authority = Some(Authority::try_from(request.headers_mut().remove(HOST)?.as_bytes()).ok()?);
        parts.scheme = Some(if transport.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP });
        *request.uri_mut() = Uri::from_parts(parts).ok()?;
    }
    Some(())
}

impl Gateway {
    pub(crate) fn exchange(
        &self,
        to: &ServiceRef,
        spare: &Spare,
        client: Ipv4Addr,
        tried: &[EndpointHandle],
        preferred: Option<&str>,
    ) -> Option<Exchange> {
        let mut last = spare.service.lock();
        last.take_if(|last| *last.namespace != *to.namespace || *last.name != *to.name);
        let service = last.get_or_insert_with(|| ServiceKey::new(&*to.namespace, &*to.name));
        self.proxy.exchange(service, to.port, client, tried, preferred)
    }

    /// Returns the response of a backend once its head has arrived.
    pub(crate) async fn send(
        &self,
        to: &Destination<'_>,
        request: &mut Request<RequestBody>,
    ) -> Result<Response<ResponseBody>, Failure> {
        let start = Instant::now();
        let deadline = to.timeouts.total.map(|total| start + total);
        let upload = request.body().progress();
        // The silence begins when the client has sent its last part.
        let end = || {
            let last = upload.as_ref().map_or(start, |upload| upload.lock().last);
            to.timeouts.silence.map(|silence| last + silence).into_iter().chain(deadline).min()
        };
        let mut timer = to.spare.timer.lock().take().unwrap_or_else(|| Box::pin(sleep_until(start)));
        let expired = async {
            while let Some(planned) = end() {
                // An earlier deadline stays until it expires, which saves a reset for most requests.
                if timer.deadline() > planned || timer.is_elapsed() {
                    timer.as_mut().reset(planned);
                }
                timer.as_mut().await;
                if end().is_some_and(|end| end <= timer.deadline()) {
                    return;
                }
            }
            std::future::pending().await
        };
        let result = tokio::select! {
            biased;
            result = self.attempt(to, request) => result,
            () = expired => Err(match upload.as_ref().is_some_and(|upload| upload.lock().is_stalled) {
                true => Failure::stalled(),
                false => Failure::new(StatusCode::GATEWAY_TIMEOUT, "the backend did not respond in time"),
            }),
        };
        *to.spare.timer.lock() = Some(timer);
        let response =
            result.map_err(|failure| upload.as_ref().and_then(|it| it.lock().failure.clone()).unwrap_or(failure))?;
        Ok(response.map(|lent| ResponseBody::of_backend(lent, to.timeouts.silence, deadline)))
    }

    async fn attempt(
        &self,
        to: &Destination<'_>,
        request: &mut Request<RequestBody>,
    ) -> Result<Response<Box<Lent>>, Failure> {
        let Target { service, is_http2, tls } = to.target;
        let is_http2 = *is_http2 && !request.headers().contains_key(http::header::UPGRADE);
        let transport = Transport { is_http2, tls: tls.clone(), identity: tls.as_ref().and(to.identity).cloned() };
        convert(request, &transport).ok_or(Failure::new(StatusCode::BAD_REQUEST, "the host is invalid"))?;
        let is_repeatable = request.method().is_idempotent() && request.body().is_end_stream();
        let mut failure = Failure::new(StatusCode::SERVICE_UNAVAILABLE, "the backend has no ready pod");
        let mut tried = Vec::new();
        for attempt in 0..MAX_ATTEMPTS {
            let Some(exchange) = self.exchange(service, to.spare, to.client, &tried, to.preferred) else { break };
            let pool = self.pools.get(exchange.endpoint(), &transport).map_err(Failure::of_backend)?;
            let pooled = if attempt == 0 { pool.take() } else { None };
            // A pod may close an idle connection at any time, and is no worse for it.
            tried.extend(pooled.is_none().then(|| exchange.endpoint()));
            let opened = match pooled {
                Some(sender) => Ok(sender),
                None => Box::pin(pool.open(&self.descriptors, &exchange, service)).await,
            };
            let Ok(sender) = opened.map_err(|error| failure = Failure::of_backend(error)) else { continue };
            match sender.send(request).await {
                Ok(response) => return Ok(response.map(|source| Box::new(Lent { exchange, pool, source }))),
                Err(Unanswered { error, is_unsent }) if is_unsent || is_repeatable => {
                    failure = Failure::of_backend(error)
                }
                Err(Unanswered { error, .. }) => return Err(Failure::of_backend(error)),
            }
        }
        Err(failure)
    }
}
