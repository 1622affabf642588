//! The idle connections to each endpoint. They close when the endpoint drains, and no drain waits for them.

use crate::sender::Sender;
use http::Version;
use hyper::body::{Body as _, Incoming};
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

/// The kind of the connections in a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Transport {
    pub(crate) is_http2: bool,
    pub(crate) tls: Option<Arc<BackendTls>>,
    pub(crate) identity: Option<Arc<KeyPair>>,
}

/// A connection that waits in a pool.
struct Idle {
    sender: Sender,
    /// True if the connection has had a request in the current [`IDLE_PERIOD`].
    was_used: bool,
}

/// The connections of one kind to one endpoint.
pub(crate) struct Pool {
    endpoint: EndpointHandle,
    transport: Transport,
    config: Option<Arc<ClientConfig>>,
    /// The last connection is used first, so that the others can expire.
    idle: Mutex<Vec<Idle>>,
}

/// The pools by the ID of their endpoint.
#[derive(Clone, Default)]
pub(crate) struct Pools(Arc<Mutex<BTreeMap<usize, Vec<Arc<Pool>>>>>);

impl std::fmt::Debug for Pools {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pools").finish_non_exhaustive()
    }
}

impl Pools {
    /// Returns the pool for an endpoint and a kind of connection. It creates the pool if there is none.
    pub(crate) fn get(&self, endpoint: EndpointHandle, transport: &Transport) -> io::Result<Arc<Pool>> {
        let id = endpoint.id();
        if let Some(pools) = self.0.lock().get(&id)
            && let Some(pool) = pools.iter().find(|pool| pool.transport == *transport)
        {
            return Ok(pool.clone());
        }
        let pool = Arc::new(Pool::new(endpoint, transport.clone())?);
        self.0.lock().entry(id).or_default().push(pool.clone());
        tokio::spawn(self.clone().maintain(pool.clone()));
        Ok(pool)
    }

    /// Closes the expired connections of a pool. Removes the pool once its endpoint drains or nothing uses it.
    async fn maintain(self, pool: Arc<Pool>) {
        while tokio::time::timeout(IDLE_PERIOD, pool.endpoint.draining()).await.is_err() {
            let mut idle = pool.idle.lock();
            idle.retain_mut(|connection| std::mem::take(&mut connection.was_used));
            // The map and this task hold one reference each. Every other one belongs to a request.
            if idle.is_empty() && Arc::strong_count(&pool) <= 2 {
                break;
            }
        }
        pool.idle.lock().clear();
        let id = pool.endpoint.id();
        let mut all = self.0.lock();
        if let Some(pools) = all.get_mut(&id) {
            pools.retain(|other| !Arc::ptr_eq(other, &pool));
            if pools.is_empty() {
                all.remove(&id);
            }
        }
    }
}

impl Pool {
    fn new(endpoint: EndpointHandle, transport: Transport) -> io::Result<Self> {
        let protocol = if transport.is_http2 { "h2" } else { "http/1.1" };
        let config = match &transport.tls {
            Some(tls) => Some(crate::tls::client(tls, transport.identity.as_deref(), Some(protocol))?),
            None => None,
        };
        Ok(Pool { endpoint, transport, config, idle: Mutex::default() })
    }

    /// Returns a connection that can take a request. One with HTTP/2 also stays in the pool, for other requests.
    pub(crate) fn take(&self) -> Option<Sender> {
        let mut idle = self.idle.lock();
        let Some(index) = idle.iter().rposition(|connection| connection.sender.is_ready()) else {
            // The caller now opens a connection. With a pod that closes after each response, the list would only grow.
            idle.retain(|connection| !connection.sender.is_closed());
            return None;
        };
        match idle[index].sender.share() {
            Some(shared) => {
                idle[index].was_used = true;
                Some(shared)
            }
            None => Some(idle.remove(index).sender),
        }
    }

    /// Keeps a connection for further requests.
    fn put(&self, sender: Sender) {
        if !self.endpoint.is_draining() {
            self.idle.lock().push(Idle { sender, was_used: true });
        }
    }

    /// Opens a connection.
    pub(crate) async fn open(
        &self,
        descriptors: &Arc<Semaphore>,
        exchange: &Exchange,
        service: &ServiceRef,
    ) -> io::Result<Sender> {
        let Ok(of_gateway) = descriptors.clone().try_acquire_owned() else {
            return Err(io::Error::other("the gateway has too many connections"));
        };
        let (mut stream, of_proxy) = exchange.connect().await?;
        if let Some(config) = &self.config
            && let Some(tls) = &self.transport.tls
        {
            stream = crate::tls::connect(config.clone(), tls, service, stream).await?;
        }
        let permits = [of_gateway, of_proxy];
        let sender = if self.transport.is_http2 {
            Sender::http2(stream, permits).await?
        } else {
            Sender::http1(stream, permits).await?
        };
        if let Some(shared) = sender.share() {
            self.put(shared);
        }
        Ok(sender)
    }
}

/// The body of a pod's response, with the connection that it occupies.
pub(crate) struct PooledBody {
    pub(crate) body: Incoming,
    /// The version of the response. After one with HTTP/1.0, hyper would send further requests on the connection with
    /// that version, and leave out a body of unknown length.
    pub(crate) version: Version,
    /// Counts the request at its endpoint, so that a drain waits for it.
    pub(crate) exchange: Exchange,
    pub(crate) pool: Arc<Pool>,
    pub(crate) sender: Sender,
}

impl PooledBody {
    /// Returns a connection with HTTP/1.1 to its pool, or closes it if the response is incomplete. `has_ended` says that
    /// the end of the body was read, which a body of unknown length cannot tell.
    pub(crate) fn release(self, has_ended: bool) {
        if !has_ended && !self.body.is_end_stream() {
            drop(self.sender.closer());
        } else if self.version == Version::HTTP_11 {
            self.pool.put(self.sender);
        }
    }
}
