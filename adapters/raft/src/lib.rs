//! Replicated store on Raft: a durable log, the state machine that it drives, and members that
//! agree on it through openraft. Clients can use any member as if there were a single store.
//! Openraft's types are not part of the public API. Messages between members travel over mutual TLS
//! (feature `tls`) or over the host's own transport.

#![warn(missing_docs)]

pub(crate) mod bootstrap;
mod command;
mod disk;
mod frames;
mod host;
mod log;
mod member;
pub(crate) mod rpc;
mod runtime;
pub(crate) mod state_machine;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod types;

pub use crate::bootstrap::{create_single_member, read};
pub use crate::rpc::network::{NoPeers, Peers, Unreachable};
pub use crate::rpc::payloads::{GroupRole, GroupStatus, MemberStatus};
#[cfg(feature = "tls")]
pub use crate::rpc::tls::{PeerKeys, TlsPeers, serve, serve_connection};
pub use disk::{Disk, IoQueue, LocalDisk, Work};
pub use host::Host;
pub use log::LogError;
pub use member::{Member, MemberError, Settings, Timing};
pub use types::{MemberId, Peer};
