//! A store that several servers replicate by Raft. Clients can use any [`Member`] as if there were a
//! single store, and the same member tells them who leads. Openraft's types are not part of the API.
//!
//! A follower gets a transaction, and forwards it to the leader. The leader appends it to its `log` on
//! disk and replicates it. Once a majority has synced the entry, the `state_machine` of each member
//! applies it to an in-memory store, which checks the preconditions and serves all reads and watches.
//! Only then is the write acknowledged. Snapshots replace the beginning of the log.
//!
//! A real server uses `Group` (feature `tls`), which runs a member in a data directory and implements the `Membership`
//! port.
//!
//! Disk, network and clock are ports: messages travel over mutual TLS (feature `tls`) or the host's own
//! [`Peers`], and simulations cut the power of a disk in memory. To add a message, add it in `rpc` in a
//! way that members of earlier releases survive, since they share a group during an update.

#![warn(missing_docs)]

pub(crate) mod bootstrap;
mod command;
mod disk;
mod frames;
#[cfg(feature = "tls")]
mod group;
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
#[cfg(feature = "tls")]
pub use crate::group::{
    Group, GroupConfig, GroupError, Listen, Partitions, PeerListener, ShowWait, member_dir, promote_learners,
};
pub use crate::rpc::errors::Unreachable;
pub use crate::rpc::network::{NoPeers, Peers};
pub use crate::rpc::payloads::{GroupRole, GroupStatus, MemberStatus};
#[cfg(feature = "tls")]
pub use crate::rpc::tls::{PeerKeys, TlsPeers, serve, serve_connection};
pub use disk::{Disk, IoQueue, LocalDisk, Work};
pub use host::Host;
pub use log::LogError;
pub use member::{Member, MemberError, Settings, Timing};
pub use types::{MemberId, Peer};
