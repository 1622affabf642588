//! A running simulated server, and its names in the Raft group.

use std::sync::Arc;
use steersman_application::client::Client;
use steersman_driver::api::Api;
use steersman_raft::testing::TaskGroup;
use steersman_raft::{Member, MemberId, Peer};

/// A running server.
#[derive(Clone)]
pub struct Server {
    /// Its number, which is also its address.
    pub number: usize,
    /// Its member of the Raft group.
    pub member: Member,
    /// Its tasks, which pause and end with it.
    pub tasks: TaskGroup,
    /// Its API without admission.
    pub api: Arc<Api>,
    /// A client of its API server.
    pub client: Arc<dyn Client>,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("number", &self.number).finish_non_exhaustive()
    }
}

/// Returns the ID of a server in the group.
pub fn member_id(number: usize) -> MemberId {
    number as MemberId + 1
}

pub(super) fn number_of(id: MemberId) -> usize {
    id as usize - 1
}

/// Returns a server as other members know it.
pub fn peer(number: usize) -> Peer {
    Peer { name: format!("server-{number}").as_str().into(), address: "".into() }
}

pub(super) fn number_of_name(name: &str) -> Option<usize> {
    name.strip_prefix("server-")?.parse().ok()
}
