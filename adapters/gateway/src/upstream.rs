//! Sends a request to an endpoint of its backend. The request is repeated at another endpoint only if no pod has seen
//! it, or if it has an idempotent method and no body.

use crate::download::{ResponseBody, end_of_wait};
use crate::failure::Failure;
use crate::gateway::Gateway;
use crate::pool::{PooledBody, Transport};
use crate::upload::{Progress, RequestBody};
use http::header::{HOST, UPGRADE};
use http::uri::{Authority, Scheme};
use http::{Request, Response, StatusCode, Uri, Version};
use hyper::body::Body as _;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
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
    for backend in backends {
        let weight = u64::from(backend.weight);
        if left < weight {
            return Some(backend);
        }
        left -= weight;
    }
    None
}

/// Values that the requests of one connection reuse, to avoid allocations.
#[derive(Default)]
pub(crate) struct Scratch {
    timer: Mutex<Option<Pin<Box<Sleep>>>>,
    service: Mutex<Option<ServiceKey>>,
}

/// The destination of a request.
pub(crate) struct Destination<'a> {
    pub(crate) target: &'a Target,
    pub(crate) identity: Option<&'a Arc<KeyPair>>,
    pub(crate) client: IpAddr,
    /// The pod that a cookie names.
    pub(crate) preferred: Option<&'a str>,
    pub(crate) timeouts: Timeouts,
    pub(crate) scratch: &'a Scratch,
}

/// Returns the path and the query of a URL. An empty path becomes a slash (RFC 9112, 3.2.1).
pub(crate) fn origin_form(url: &Uri) -> Uri {
    match url.path_and_query() {
        Some(target) if target.as_str().starts_with('?') => format!("/{}", target.as_str()).parse().unwrap_or_default(),
        Some(target) => target.clone().into(),
        None => Uri::default(),
    }
}

/// Gives a request with a `host` header the form of a protocol.
fn convert(request: &mut Request<RequestBody>, transport: &Transport) -> Option<()> {
    *request.version_mut() = if transport.is_http2 { Version::HTTP_2 } else { Version::HTTP_11 };
    if transport.is_http2 {
        let mut parts = std::mem::take(request.uri_mut()).into_parts();
        parts.authority = Some(Authority::try_from(request.headers_mut().remove(HOST)?.as_bytes()).ok()?);
        parts.scheme = Some(if transport.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP });
        *request.uri_mut() = Uri::from_parts(parts).ok()?;
    } else if request.uri().authority().is_some() || request.uri().path().is_empty() {
        // hyper sends the URI as it is, and a filter may have made one with a host or without a path.
        *request.uri_mut() = origin_form(request.uri());
    }
    Some(())
}

/// The wait for the head of a response.
struct Wait {
    start: Instant,
    silence: Option<Duration>,
    deadline: Option<Instant>,
    /// The state of the request's body, if it has one.
    upload: Option<Arc<Mutex<Progress>>>,
}

impl Wait {
    /// Returns the time at which the wait ends. The silence of a pod counts from the last part that the client has sent.
    fn end(&self) -> Option<Instant> {
        let since = self.upload.as_ref().map_or(self.start, |upload| upload.lock().last);
        end_of_wait(since, self.silence, self.deadline)
    }

    /// Waits until the time is up, and returns the failure of the side that was too slow.
    async fn expired(&self, mut timer: Pin<&mut Sleep>) -> Failure {
        loop {
            let Some(planned) = self.end() else { return std::future::pending().await };
            // A timer that an earlier request has set may fire first. Leaving it alone saves most requests a reset.
            if timer.deadline() > planned || timer.is_elapsed() {
                timer.as_mut().reset(planned);
            }
            timer.as_mut().await;
            if self.end().is_some_and(|end| end <= timer.deadline()) {
                break;
            }
        }
        if self.upload.as_ref().is_some_and(|upload| upload.lock().is_stalled) {
            Failure::stalled()
        } else {
            Failure::new(StatusCode::GATEWAY_TIMEOUT, "the backend did not respond in time")
        }
    }

    /// Returns the failure of the client's body, if that has ended the request.
    fn failure_of_upload(&self) -> Option<Failure> {
        self.upload.as_ref()?.lock().failure.clone()
    }
}

impl Gateway {
    /// Chooses an endpoint that was not `tried`, and counts a request at it.
    pub(crate) fn exchange(
        &self,
        to: &ServiceRef,
        scratch: &Scratch,
        client: IpAddr,
        tried: &[EndpointHandle],
        preferred: Option<&str>,
    ) -> Option<Exchange> {
        let mut last = scratch.service.lock();
        last.take_if(|last| *last.namespace != *to.namespace || *last.name != *to.name);
        let service = last.get_or_insert_with(|| ServiceKey::new(&*to.namespace, &*to.name));
        match self.pinned.as_ref().filter(|pinned| pinned.service == *to) {
            Some(pinned) if tried.is_empty() => self.proxy.exchange_at(service, pinned.pod.as_str(), pinned.address),
            Some(_) => None,
            None => self.proxy.exchange(service, to.port, client, tried, preferred),
        }
    }

    /// Returns the response of a backend once its head has arrived.
    pub(crate) async fn send(
        &self,
        to: &Destination<'_>,
        request: &mut Request<RequestBody>,
    ) -> Result<Response<ResponseBody>, Failure> {
        let start = Instant::now();
        let deadline = to.timeouts.total.map(|total| start + total);
        let wait = Wait { start, silence: to.timeouts.silence, deadline, upload: request.body().progress() };
        let mut timer = to.scratch.timer.lock().take().unwrap_or_else(|| Box::pin(sleep_until(start)));
        let result = tokio::select! {
            biased;
            result = self.attempt(to, request) => result,
            failure = wait.expired(timer.as_mut()) => Err(failure),
        };
        *to.scratch.timer.lock() = Some(timer);
        match result {
            Ok(response) => Ok(response.map(|pooled| ResponseBody::of_backend(pooled, wait.silence, deadline))),
            Err(failure) => Err(wait.failure_of_upload().unwrap_or(failure)),
        }
    }

    /// Tries endpoints until one responds.
    async fn attempt(
        &self,
        to: &Destination<'_>,
        request: &mut Request<RequestBody>,
    ) -> Result<Response<Box<PooledBody>>, Failure> {
        let Target { service, is_http2, tls } = to.target;
        let is_http2 = *is_http2 && !request.headers().contains_key(UPGRADE);
        let transport = Transport { is_http2, tls: tls.clone(), identity: tls.as_ref().and(to.identity).cloned() };
        let is_repeatable = request.method().is_idempotent() && request.body().is_end_stream();
        let mut failure = Failure::without_pod();
        let mut tried = Vec::new();
        for attempt in 0..MAX_ATTEMPTS {
            let Some(exchange) = self.exchange(service, to.scratch, to.client, &tried, to.preferred) else { break };
            // Without a pod, the request stays as it is, and can go to another backend.
            if attempt == 0 {
                convert(request, &transport).ok_or(Failure::new(StatusCode::BAD_REQUEST, "the host is invalid"))?;
            }
            let pool = self.pools.get(exchange.endpoint(), &transport).map_err(Failure::of_backend)?;
            let pooled = if attempt == 0 { pool.take() } else { None };
            let opened = match pooled {
                // A pod may close an idle connection at any time. If this one fails, the pod does not count as tried.
                Some(sender) => Ok(sender),
                None => {
                    tried.push(exchange.endpoint());
                    Box::pin(pool.open(&self.descriptors, &exchange, service)).await
                }
            };
            let mut sender = match opened {
                Ok(sender) => sender,
                Err(error) => {
                    failure = Failure::of_backend(error);
                    continue;
                }
            };
            let unanswered = match sender.send(request).await {
                Ok(response) => {
                    let version = response.version();
                    return Ok(response.map(|body| Box::new(PooledBody { body, version, exchange, pool, sender })));
                }
                Err(unanswered) => unanswered,
            };
            failure = Failure::of_backend(unanswered.error);
            if !unanswered.is_unsent && !is_repeatable {
                break;
            }
        }
        Err(failure)
    }
}
