//! The idle connections to each endpoint. They close when it drains, and no drain waits for them.

use crate::http1;
use crate::upload::{RequestBody, copy_of};
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use rustls::ClientConfig;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::gateway::{BackendTls, KeyPair, ServiceRef};
use steersman_network::proxy::{EndpointHandle, Exchange};
use tokio::sync::Semaphore;

/// A connection closes after one to two of these periods without a request. Most servers close theirs after five seconds
/// or more, and a request that meets that moment fails unless it can be repeated.
const IDLE_PERIOD: Duration = Duration::from_secs(2);
/// The interval of pings, which find the connections of HTTP/2 whose pods have vanished.
const PING_INTERVAL: Duration = Duration::from_secs(300);

/// The streams of one connection. Servers admit at least this many (RFC 9113, 6.5.2).
const MAX_STREAMS: u32 = 100;
/// The bytes that wait for a slow client. The connection has room for those of all streams, so none blocks another.
const STREAM_WINDOW: u32 = 512 * 1024;

/// The kind of the connections in a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Transport {
    pub(crate) is_http2: bool,
    pub(crate) tls: Option<Arc<BackendTls>>,
    pub(crate) identity: Option<Arc<KeyPair>>,
}

pub(crate) enum Sender {
    Http1(Box<http1::Connection>),
    /// Each stream has a reference to it.
    Http2(Arc<http2::SendRequest<RequestBody>>),
}

/// The body of a pod's response.
pub(crate) enum Source {
    Http1(Box<http1::Connection>),
    Http2 { body: Incoming, _connection: Arc<http2::SendRequest<RequestBody>> },
}

/// The failure of a request.
pub(crate) struct Unanswered {
    pub(crate) error: io::Error,
    /// True if no pod has seen it, and it still has its body.
    pub(crate) is_unsent: bool,
}

impl Sender {
    /// Takes the body of a request, and returns the response once its head has arrived.
    pub(crate) async fn send(self, request: &mut Request<RequestBody>) -> Result<Response<Source>, Unanswered> {
        match self {
            Sender::Http1(mut connection) => match connection.send(request).await {
                Ok(head) => Ok(head.map(|()| Source::Http1(connection))),
                Err(error) => Err(Unanswered { error, is_unsent: false }),
            },
            Sender::Http2(connection) => {
                let body = std::mem::take(request.body_mut());
                match Box::pin(http2::SendRequest::clone(&connection).try_send_request(copy_of(request, body))).await {
                    Ok(response) => Ok(response.map(|body| Source::Http2 { body, _connection: connection })),
                    Err(mut error) => Err(Unanswered {
                        is_unsent: error.take_message().map(|unsent| *request = unsent).is_some(),
                        error: io::Error::other(error.into_error()),
                    }),
                }
            }
        }
    }
}

pub(crate) struct Pool {
    endpoint: EndpointHandle,
    transport: Transport,
    config: Option<Arc<ClientConfig>>,
    /// The connections, each with whether it was used in this period. The last one is used first.
    idle: Mutex<Vec<(Sender, bool)>>,
}

/// The pools by the ID of their endpoint.
#[derive(Default)]
pub(crate) struct Pools(Arc<Mutex<BTreeMap<usize, Vec<Arc<Pool>>>>>);

impl std::fmt::Debug for Pools {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pools").finish_non_exhaustive()
    }
}

impl Pools {
    pub(crate) fn get(&self, endpoint: EndpointHandle, transport: &Transport) -> io::Result<Arc<Pool>> {
        let id = endpoint.id();
        if let Some(pool) = self.0.lock().get(&id).into_iter().flatten().find(|pool| pool.transport == *transport) {
            return Ok(pool.clone());
        }
        let protocol = if transport.is_http2 { "h2" } else { "http/1.1" };
        let config =
            transport.tls.as_ref().map(|tls| crate::tls::client(tls, transport.identity.as_deref(), Some(protocol)));
        let pool = Arc::new(Pool {
            endpoint,
            transport: transport.clone(),
            config: config.transpose()?,
            idle: Mutex::default(),
        });
        self.0.lock().entry(id).or_default().push(pool.clone());
        let all = self.0.clone();
        let swept = pool.clone();
        tokio::spawn(async move {
            swept.sweep().await;
            swept.idle.lock().clear();
            let mut all = all.lock();
            let others: Vec<_> =
                all.remove(&id).into_iter().flatten().filter(|pool| !Arc::ptr_eq(pool, &swept)).collect();
            all.extend((!others.is_empty()).then_some((id, others)));
        });
        Ok(pool)
    }
}

impl Pool {
    /// Closes idle connections, until the endpoint drains or the pool is unused.
    async fn sweep(self: &Arc<Self>) {
        while tokio::time::timeout(IDLE_PERIOD, self.endpoint.draining()).await.is_err() {
            let mut idle = self.idle.lock();
            idle.retain_mut(|(_, was_used)| std::mem::take(was_used));
            if idle.is_empty() && Arc::strong_count(self) <= 2 {
                return;
            }
        }
    }

    /// Returns a connection that can take a request.
    pub(crate) fn take(&self) -> Option<Sender> {
        let mut idle = self.idle.lock();
        if !self.transport.is_http2 {
            // Those that their pod has closed give back their descriptors.
            while let Some((Sender::Http1(mut connection), _)) = idle.pop() {
                if connection.is_idle() {
                    return Some(Sender::Http1(connection));
                }
            }
        }
        idle.iter_mut().rev().find_map(|(sender, was_used)| match sender {
            Sender::Http2(shared) if !shared.is_closed() && Arc::strong_count(shared) <= MAX_STREAMS as usize => {
                *was_used = true;
                Some(Sender::Http2(shared.clone()))
            }
            Sender::Http1(_) | Sender::Http2(_) => None,
        })
    }

    /// Keeps a connection for further requests.
    fn put(&self, sender: Sender) {
        if !self.endpoint.is_draining() {
            self.idle.lock().push((sender, true));
        }
    }

    /// Opens a connection.
    pub(crate) async fn open(
        &self,
        descriptors: &Arc<Semaphore>,
        exchange: &Exchange,
        service: &ServiceRef,
    ) -> io::Result<Sender> {
        let full = |_| io::Error::other("the gateway has too many connections");
        let share = descriptors.clone().try_acquire_owned().map_err(full)?;
        let (mut stream, permit) = exchange.connect().await?;
        if let Some((config, tls)) = self.config.clone().zip(self.transport.tls.as_ref()) {
            stream = crate::tls::connect(config, tls, service, stream).await?;
        }
        let permits = [share, permit];
        if !self.transport.is_http2 {
            return Ok(Sender::Http1(Box::new(http1::Connection::new(stream, permits))));
        }
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.timer(TokioTimer::new()).keep_alive_interval(PING_INTERVAL);
        builder.initial_stream_window_size(STREAM_WINDOW).initial_connection_window_size(STREAM_WINDOW * MAX_STREAMS);
        let (sender, connection) = builder.handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        tokio::spawn(async move { drop((connection.await, permits)) });
        let sender = Arc::new(sender);
        self.put(Sender::Http2(sender.clone()));
        Ok(Sender::Http2(sender))
    }
}

/// The connection of a response, and its place in the count of the endpoint.
pub(crate) struct Lent {
    pub(crate) exchange: Exchange,
    pub(crate) pool: Arc<Pool>,
    pub(crate) source: Source,
}

impl Lent {
    /// Returns the connection to its pool, if its response is complete.
    pub(crate) fn release(self) {
        let Source::Http1(mut connection) = self.source else { return };
        if connection.is_complete() {
            self.pool.put(Sender::Http1(connection));
        } else if connection.left() == Some(0)
            && connection.is_sending()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            // A pod may respond first, and read the body afterwards.
            runtime.spawn(async move { connection.finish().await });
        }
    }
}
