//! The activity of a connection, which decides how long a drain waits for it.

use std::time::Duration;
use tokio::time::Instant;

/// Longest wait for connections of an unknown protocol. Pools and replicas never close theirs, and
/// a Service with one pod is down meanwhile. With the steps around it, the delay stays below 2 s.
pub(super) const UNKNOWN_PROTOCOL_WAIT: Duration = Duration::from_millis(1800);

/// Silence after which a connection that expects no response is idle. It covers the pause before a
/// first request, and between the parts of a response.
const IDLE_AFTER: Duration = Duration::from_millis(500);

/// The side of a connection that sent bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sender {
    Client,
    Endpoint,
}

/// The state of a connection to a pod. Greater values are awaited longer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    /// The protocol is unknown. Without further bytes, the connection is idle from this time on.
    BusyUntil(Instant),
    /// A request may follow at any time: the connect is in progress, or the proxy of another node
    /// has yet to move an HTTP connection to another endpoint.
    Expected,
    /// An HTTP request is in flight.
    Request,
}

impl Activity {
    /// Returns the state of a new connection of an unknown protocol.
    pub(super) fn connected() -> Self {
        Self::after_bytes(Sender::Endpoint)
    }

    /// Returns the state after bytes of an unknown protocol. Those of a client are probably a
    /// request, which the pod is now working on.
    pub(super) fn after_bytes(sender: Sender) -> Self {
        let silence = match sender {
            Sender::Client => UNKNOWN_PROTOCOL_WAIT,
            Sender::Endpoint => IDLE_AFTER,
        };
        Self::BusyUntil(Instant::now() + silence)
    }
}
