//! The state between the leader's commands about standbys.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use steersman_domain::Str;
use steersman_domain::ports::{PodStream, StreamOutput};
use tokio::sync::mpsc::WeakSender;

/// A stream to a standby that waits for its round.
struct Connection {
    step: u64,
    stream: PodStream,
    /// The sender of the server's end, which is gone once the server has given up the round.
    server: WeakSender<StreamOutput>,
}

#[derive(Default)]
pub(crate) struct StandbyState {
    /// By the name of the volume.
    connected: Mutex<BTreeMap<Str, Connection>>,
    /// Held from the read of a record until the rename that the record allows, so that a late command cannot undo a
    /// newer one.
    pub(super) renaming: tokio::sync::Mutex<()>,
}

impl StandbyState {
    /// Keeps the stream to the standby of a volume for the next round, and drops the streams of abandoned rounds.
    pub(super) fn connect(&self, volume: &Str, step: u64, stream: PodStream, server: WeakSender<StreamOutput>) {
        let mut connected = self.connected.lock();
        connected.retain(|_, connection| connection.server.upgrade().is_some());
        connected.insert(volume.clone(), Connection { step, stream, server });
    }

    /// Takes the stream to the standby of a volume, if the stream is for this step.
    pub(super) fn take(&self, volume: &Str, step: u64) -> Option<PodStream> {
        let connection = self.connected.lock().remove(volume)?;
        (connection.step == step).then_some(connection.stream)
    }
}
