//! The endpoints of the proxy for single requests. The gateway takes one for each, so that it shares the balancing and
//! the draining of all other traffic.

use super::activity::Activity;
use super::backend::{Backend, Lease, Pod};
use super::connection::{connect_in_time, is_local_exhaustion};
use super::port::Port;
use super::spec::{Endpoint, EndpointState, PodUid};
use super::tunnel::{PodStream, Upstream};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::network_policy::Origin;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

/// The time after a failed connection in which an endpoint gets requests only if no other is left, as in nginx.
const AVOIDANCE: Duration = Duration::from_secs(10);

/// An endpoint of a Service port. It counts as no connection.
#[derive(Clone, Debug)]
pub struct EndpointHandle(Arc<Backend>);

impl EndpointHandle {
    /// Returns a number that no other endpoint has while this value exists.
    pub fn id(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    /// Returns the pod.
    pub fn pod(&self) -> &PodUid {
        &self.0.pod.uid
    }

    /// Returns the address.
    pub fn address(&self) -> SocketAddrV4 {
        self.0.address
    }

    /// Returns whether its idle connections should close.
    pub fn is_draining(&self) -> bool {
        self.0.is_draining()
    }

    /// Completes when it is draining.
    pub async fn draining(&self) {
        loop {
            let changed = self.0.pod.changed.notified();
            if self.is_draining() {
                return;
            }
            changed.await;
        }
    }
}

/// A request in flight at an endpoint, for which a drain waits.
pub struct Exchange {
    lease: Lease,
    port: Arc<Port>,
}

impl std::fmt::Debug for Exchange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.lease.fmt(f)
    }
}

impl Exchange {
    pub(super) fn begin(
        port: Arc<Port>,
        client: IpAddr,
        tried: &[EndpointHandle],
        preferred: Option<&str>,
    ) -> Option<Self> {
        let now = Instant::now();
        let tried: Vec<Arc<Backend>> = tried.iter().map(|endpoint| endpoint.0.clone()).collect();
        let mut table = port.table.lock();
        let mut trusted = table.backends().iter().filter(|backend| !backend.is_suspicious(now));
        let of_pod = |pod: &str| trusted.find(|backend| *backend.pod.uid.0 == *pod)?.lease(now);
        let lease =
            preferred.filter(|_| tried.is_empty()).and_then(of_pod).or_else(|| table.pick(client, &tried, now))?;
        drop(table);
        lease.guard.set(Activity::Request);
        Some(Exchange { lease, port })
    }

    pub(super) fn with_pod(port: Arc<Port>, pod: &str) -> Option<Self> {
        let now = Instant::now();
        let lease = port.table.lock().backends().iter().find(|backend| *backend.pod.uid.0 == *pod)?.lease(now)?;
        lease.guard.set(Activity::Request);
        Some(Exchange { lease, port })
    }

    pub(super) fn unlisted(port: Arc<Port>, pod: PodUid, address: SocketAddrV4) -> Option<Self> {
        let endpoint = Endpoint { pod: pod.clone(), address, node: None, state: EndpointState::Ready };
        let lease = Arc::new(Backend::new(Arc::new(Pod::new(pod)), &endpoint, false)).lease(Instant::now())?;
        Some(Exchange { lease, port })
    }

    /// Returns the endpoint.
    pub fn endpoint(&self) -> EndpointHandle {
        EndpointHandle(self.lease.backend.clone())
    }

    /// Opens a connection from this node. The permit must live as long as that.
    ///
    /// # Errors
    /// When the endpoint does not accept it, or too few descriptors are left.
    pub async fn connect(&self) -> io::Result<(Box<dyn PodStream>, OwnedSemaphorePermit)> {
        let shared = &self.port.shared;
        let permit = shared.budget.try_take(1).ok_or_else(|| io::Error::from_raw_os_error(libc::EMFILE))?;
        match connect_in_time(&self.port, Ipv4Addr::LOCALHOST.into(), Origin::Gateway, &self.lease.backend).await {
            Ok(Upstream::Local(stream)) => Ok((Box::new(stream), permit)),
            Ok(Upstream::Remote(stream)) => Ok((stream, permit)),
            Err(error) if is_local_exhaustion(&error) => Err(error),
            Err(error) => {
                self.lease.backend.suspect(Instant::now() + AVOIDANCE);
                Err(error)
            }
        }
    }

    /// Records that the connection has left HTTP. A drain then treats it like one of an unknown protocol.
    pub fn upgrade(&self) {
        self.lease.guard.set(Activity::connected());
    }
}
