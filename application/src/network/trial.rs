//! Connections that a node opens and immediately closes, to test a network path. Only a visit sends data.
//!
//! `connection` plans the trials, and a server sends them to the node's agent as a stream. The agent checks that a pod
//! could open them itself, and the network of its host opens them. Servers and agents of different releases exchange
//! these types as JSON, so they only gain variants.

use crate::gateway::ServiceRef;
use crate::gateway::visit::{self, Visit, VisitResult};
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;
use steersman_domain::Uid;

/// The most trials in one request. A plan stays below it.
pub const MAX_TRIALS: usize = 32;

/// The reason why a node that serves no traffic makes no trials.
pub const NO_NETWORK: &str = "its node has no network";

/// A TCP connection to try.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Trial {
    /// From inside the network of a container.
    FromContainer {
        /// The address of its pod.
        pod: Ipv4Addr,
        /// The destination.
        to: SocketAddrV4,
    },
    /// From the network of the host, which processes and pods with `hostNetwork` share.
    FromHost(SocketAddrV4),
    /// From the host to a listener of its gateway, at the first of these addresses that accepts it.
    ToListener(Vec<SocketAddrV4>),
    /// From the gateway to one endpoint of a Service, as for a request.
    FromGateway {
        /// The port of the Service.
        service: ServiceRef,
        /// The pod of the endpoint.
        pod: Uid,
    },
    /// An HTTP request through the gateway's code. Only a server may ask for one.
    Visit(Box<Visit>),
}

/// Returns how much longer some trials can take than plain connections do.
pub fn extra_time(trials: &[Trial]) -> Duration {
    if trials.iter().any(|trial| matches!(trial, Trial::Visit(_))) { visit::MAX_DURATION } else { Duration::ZERO }
}

/// The result of a [`Trial`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Outcome {
    /// This address has accepted the connection.
    Connected(SocketAddrV4),
    /// The connection has failed with this error.
    Failed(String),
    /// No connection was opened, for this reason.
    NotTried(String),
    /// A visit has ended with this result.
    Visited(VisitResult),
}

/// The trials for one node. The node replies with a list of [`Outcome`]s, in the same order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TrialRequest {
    /// The pod for which a user requested the trials, or `None` if the server planned them itself.
    pub pod: Option<Uid>,
    /// The trials.
    pub trials: Vec<Trial>,
}

impl TrialRequest {
    /// Creates a request.
    pub fn new(pod: Option<Uid>, trials: Vec<Trial>) -> Self {
        TrialRequest { pod, trials }
    }
}
