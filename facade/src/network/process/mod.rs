//! The data path in a process of its own, which outlives `steer`.
//!
//! Every start of `steer` starts such a process. It lists all objects, and then takes the listening sockets
//! and the router from its predecessor, which keeps its connections (`handover`). So a restart is the same
//! as an update. A retired process still drains pods and follows revocations, so later releases must keep the
//! requests of the last two sockets.
//!
//! | Socket | Content |
//! |---|---|
//! | the standard input | [`Start`] and each renewed certificate; back come [`Status`]es. It closes when either side ends |
//! | `network/ID.sock` | a [`Call`] of the node agents |
//! | `network/api` | a list, a watch or a write of the data path, or the connection of a monitor (`api`) |

mod api;
mod child;
mod parent;
mod wire;

use super::PathConfig;
pub use child::{NETWORK_ARGUMENT, serve_network};
pub(super) use parent::NetworkProcess;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Condition, Pod, Str, Uid};

/// A certificate and its key.
type Keys = [String; 2];

#[derive(Serialize, Deserialize)]
struct Start {
    id: String,
    config: PathConfig,
    keys: Keys,
}

#[derive(Serialize, Deserialize)]
enum Status {
    Running { nodes: Vec<(Str, u16)>, conditions: Vec<Condition> },
    CannotListen { address: SocketAddr, code: i32 },
    Failed(String),
}

/// A method of `TrafficDrain` or `Meter`, or a request of `handover`.
#[derive(Clone, Serialize, Deserialize)]
enum Call {
    EndpointDown(Uid),
    EndpointUp(Uid),
    Drain(Uid, Duration),
    DrainRequests(Uid, Duration),
    Attach(Arc<Pod>, Ipv4Addr),
    Metrics,
    Retire,
    Stop,
}
