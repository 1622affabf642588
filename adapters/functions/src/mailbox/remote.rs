//! A local mailbox for a worker in another process, whose messages are forwarded there.

use super::super::message::Reply;
use super::super::switchboard::Switchboard;
use super::run::{Owner, Run};
use serde_json::Value;
use std::sync::Arc;

/// Maximum number of messages that wait here. The worker has its own mailbox.
const CAPACITY: usize = 16;

/// The mailbox of a remote worker. It closes when dropped.
pub struct RemoteMailbox(Arc<Run>, Owner);

impl std::fmt::Debug for RemoteMailbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("RemoteMailbox").field(&self.1.name).finish()
    }
}

impl RemoteMailbox {
    /// Opens a mailbox for the messages of a pod. `number` distinguishes it from other mailboxes of
    /// the same pod.
    pub fn open(switchboard: &Switchboard, namespace: &str, name: &str, number: u64) -> Self {
        let slot = switchboard.slot(namespace, name);
        slot.add_sandbox();
        let owner = Owner {
            pod: format!("remote-{number}").as_str().into(),
            namespace: namespace.into(),
            name: name.into(),
            slot,
            switchboard: switchboard.clone(),
            remote: None,
            open_names: None,
        };
        RemoteMailbox(Run::begin(owner.clone(), 0, CAPACITY), owner)
    }

    /// Returns the next message and its reply handle. Cancel safe.
    pub async fn next(&self) -> Option<(Value, Reply)> {
        loop {
            // The sender of an invalid message already has an error response.
            if let Ok(opened) = self.0.next().await?.open() {
                return Some(opened);
            }
        }
    }
}

impl Drop for RemoteMailbox {
    fn drop(&mut self) {
        self.0.end();
        self.1.slot.remove_sandbox();
    }
}
