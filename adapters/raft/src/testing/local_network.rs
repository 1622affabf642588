//! Network between members in one process, without delay.

use crate::member::Member;
use crate::rpc::errors::Unreachable;
use crate::rpc::network::Peers;
use crate::types::{MemberId, Peer};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// In-process transport. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct LocalNetwork(Arc<Mutex<BTreeMap<MemberId, Member>>>);

impl LocalNetwork {
    /// Connects a member.
    pub fn join(&self, id: MemberId, member: Member) {
        self.0.lock().insert(id, member);
    }

    /// Disconnects a member.
    pub fn leave(&self, id: MemberId) {
        self.0.lock().remove(&id);
    }
}

#[async_trait::async_trait]
impl Peers for LocalNetwork {
    async fn call(&self, to: MemberId, _: &Peer, request: Vec<u8>) -> Result<Vec<u8>, Unreachable> {
        let member = self.0.lock().get(&to).cloned();
        let member = member.ok_or_else(|| Unreachable(format!("member {to} is not there")))?;
        Ok(member.handle_rpc(&request).await)
    }
}
