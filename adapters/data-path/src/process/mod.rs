//! The data path in a process of its own, which outlives `steer`.
//!
//! Every start of `steer` starts such a process. The new process lists all objects, and then takes the listening
//! sockets and the router from its predecessor (`handover`). So a restart is the same as an update.
//!
//! `steer` also starts a successor when the process has ended, or reports that one of its parts has. A process that
//! hangs is killed (`pings`).
//!
//! The predecessor keeps its open connections until they end. Until then it drains pods when the new `steer` tells it
//! to, and watches revoked certificates through the API of the new `steer`. After an update or a rollback, the two
//! ends of those sockets therefore belong to different releases.
//!
//! | Socket | Content | Ends |
//! |---|---|---|
//! | the standard input | [`Start`] and each renewed certificate; the process responds with its [`Status`] | the same program |
//! | `network/ID.sock` | a [`protocol::Call`] of `steer` | any two releases |
//! | `network/api` | a [`protocol::Request`] of the data path | any two releases |

mod api;
mod api_client;
mod child;
mod parent;
mod pings;
mod protocol;
mod wire;

use super::PathConfig;
pub use child::{NETWORK_ARGUMENT, serve_network};
pub(crate) use parent::NetworkProcess;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use steersman_domain::{Condition, Str};

/// The trusted authorities, the certificate of the node and its private key, as PEM.
#[derive(Serialize, Deserialize)]
struct Keys {
    authority: String,
    certificate: String,
    key: String,
}

/// The first message of `steer` to a process that it has started.
#[derive(Serialize, Deserialize)]
struct Start {
    /// The name of the socket on which the process takes calls.
    id: String,
    config: PathConfig,
    keys: Keys,
}

/// The response to [`Start`]. A running process sends it again whenever its conditions change.
#[derive(Serialize, Deserialize)]
enum Status {
    /// The data path runs. `nodes` has the port on which each node listens.
    Running { nodes: Vec<(Str, u16)>, conditions: Vec<Condition> },
    /// An address is unavailable. `code` is the error number of the operating system.
    CannotListen { address: SocketAddr, code: i32 },
    /// The data path did not start for another reason, or has lost a part and needs a successor.
    Failed(String),
}
