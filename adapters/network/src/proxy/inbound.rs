//! Connections from the proxies of other nodes to pods on this node.
//!
//! They are counted before the connect, and rejected once the pod drains, like those of local
//! clients. So this proxy alone decides when a terminating pod has no requests left, however
//! many hosts send traffic to it.

use super::activity::Activity;
use super::backend::{ConnectionGuard, Pod};
use super::connection::connect;
use super::http::observer::Observer;
use super::relay;
use super::server::Proxy;
use super::shared::halted;
use super::spec::Protocol;
use super::tunnel::{PodStream, Target};
use super::udp::datagrams;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::container_network::ClusterCidr;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::timeout;

/// Time to wait for an unknown pod: the other node may have received the endpoint list earlier.
const UNKNOWN_POD_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason why a connection from another node was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InboundError {
    /// No pod on this node listens there for a Service.
    #[error("pod {pod} is not listening on {address} on this node", pod = .0.pod, address = .0.address)]
    Unknown(Target),
    /// The pod is terminating, or its process has just died.
    #[error("pod {pod} is not accepting new connections", pod = .0.pod)]
    NotServing(Target),
    /// The connect to the pod failed.
    #[error("pod {pod} did not accept a connection on {address}: {reason}", pod = .target.pod, address = .target.address)]
    NotAccepted {
        /// The destination.
        target: Target,
        /// The error of the operating system.
        reason: String,
    },
    /// This node has too few file descriptors left.
    #[error("this node has too few file descriptors left")]
    Busy,
}

/// An accepted connection from another node. The pod has accepted it, too, and it is counted.
pub struct InboundConnection {
    socket: Socket,
    halt: watch::Receiver<bool>,
    idle: Duration,
    _permit: OwnedSemaphorePermit,
}

enum Socket {
    Tcp {
        socket: TcpStream,
        guard: ConnectionGuard,
        /// Follows the messages, if the port is declared as HTTP.
        http: Option<Observer>,
    },
    /// Datagrams are not counted on the pod, since the end of an exchange is unknown.
    Udp(UdpSocket),
}

impl fmt::Debug for InboundConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InboundConnection").finish_non_exhaustive()
    }
}

impl InboundConnection {
    /// Relays until both sides have ended, one of them fails, or the proxy is shut down.
    pub async fn relay(mut self, mut stream: impl PodStream) {
        let relayed = async {
            match &mut self.socket {
                // The proxy of the client's node counts the bytes.
                Socket::Tcp { socket, guard, http } => {
                    let on_bytes = |sender, data: &[u8]| match http {
                        Some(observer) => guard.set(observer.observe(sender, data)),
                        None => guard.set(Activity::after_bytes(sender)),
                    };
                    if relay::copy(&mut stream, socket, on_bytes, |_, _| Ok(())).await.is_err() {
                        // An error of one side must reach the other as a reset.
                        let _ = socket.set_zero_linger();
                    }
                }
                // Datagrams can be lost, so an error is simply the end.
                Socket::Udp(socket) => drop(datagrams::bridge(socket, &mut stream, self.idle).await),
            }
        };
        tokio::select! {
            biased;
            () = halted(&mut self.halt) => {}
            () = relayed => {}
        }
    }
}

impl Proxy {
    /// Accepts a connection from the proxy of another node. Cancel safe.
    ///
    /// # Errors
    /// [`InboundError`]: the other proxy must choose another endpoint.
    pub async fn accept_inbound(&self, target: &Target) -> Result<InboundConnection, InboundError> {
        let pod = timeout(UNKNOWN_POD_TIMEOUT, self.wait_for_pod(target))
            .await
            .map_err(|_| InboundError::Unknown(target.clone()))?;
        let cluster = self.shared.config.cluster_cidr;
        if !self.shared.admits_unrouted(target.origin, target.address, target.protocol) {
            return Err(InboundError::NotAccepted {
                target: target.clone(),
                reason: "blocked by a NetworkPolicy".into(),
            });
        }
        let permit = self.shared.budget.try_take(1).ok_or(InboundError::Busy)?;
        let guard = ConnectionGuard::acquire(&pod, tokio::time::Instant::now())
            .ok_or(InboundError::NotServing(target.clone()))?;
        let not_accepted = |reason: String| InboundError::NotAccepted { target: target.clone(), reason };
        let dial = timeout(self.shared.config.dial_timeout, dial(&pod, guard, target, cluster)).await;
        let socket = match dial {
            Ok(Ok(socket)) => socket,
            Ok(Err(error)) => return Err(not_accepted(error.to_string())),
            Err(_) => return Err(not_accepted("the connection timed out".into())),
        };
        let halt = self.shared.halt.subscribe();
        let idle = self.shared.config.udp_idle;
        Ok(InboundConnection { socket, halt, idle, _permit: permit })
    }

    /// Returns the pod once a Service lists it with this address on this node.
    async fn wait_for_pod(&self, target: &Target) -> Arc<Pod> {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            // Registered before the check, so that no change in between is missed.
            changed.as_mut().enable();
            if let Some(pod) = self.pod_at(&target.pod, target.address) {
                return pod;
            }
            changed.await;
        }
    }
}

async fn dial(pod: &Pod, guard: ConnectionGuard, target: &Target, cluster: ClusterCidr) -> io::Result<Socket> {
    match target.protocol {
        Protocol::Tcp => {
            let socket = connect(target.address, cluster).await?;
            let http = pod.speaks_http_on(target.address).then(Observer::default);
            if http.is_none() {
                guard.set(Activity::connected());
            }
            Ok(Socket::Tcp { socket, guard, http })
        }
        Protocol::Udp => crate::pod_sockets::connect_udp(target.address, cluster).await.map(Socket::Udp),
    }
}
