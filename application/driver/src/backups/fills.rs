//! Hands files to the running [`Filler`](super::Filler), and tells their progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_application::backups::restore::PlannedFill;
use steersman_domain::Str;
use steersman_domain::backups::{RestoreQueue, StoreFailure};
use tokio::sync::{Notify, watch};

/// The state of the restore of one volume or bind mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// No step has been tried yet.
    Queued,
    /// The restore copies or waits, as the text says.
    Running(String),
    /// Pods may start. The text completes a sentence about the volume.
    Done(String),
    /// The restore was cancelled or given up.
    Failed(String),
}

/// The queue of a server, with the progress of its entries.
pub struct Fills {
    pub(super) queue: Arc<dyn RestoreQueue>,
    added: Notify,
    progress: watch::Sender<BTreeMap<Str, Progress>>,
}

impl std::fmt::Debug for Fills {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Fills").field("progress", &*self.progress.borrow()).finish_non_exhaustive()
    }
}

impl Fills {
    /// Takes a queue, which may have entries already.
    pub fn new(queue: Arc<dyn RestoreQueue>) -> Self {
        Fills { queue, added: Notify::new(), progress: watch::Sender::default() }
    }

    /// Adds files, in place of any earlier restore of them.
    pub(super) async fn add(&self, planned: &PlannedFill) -> Result<(), StoreFailure> {
        self.set(&planned.fill.volume, Progress::Queued);
        let added = self.queue.add(&planned.fill, planned.stage).await;
        self.added.notify_one();
        added
    }

    /// Waits until files have been added since the last call.
    pub(super) async fn added(&self) {
        self.added.notified().await;
    }

    /// Returns the archives that are yet to be read.
    pub(super) async fn snapshots(&self) -> BTreeSet<String> {
        self.queue.pending().await.into_iter().map(|(fill, _)| fill.snapshot).collect()
    }

    pub(super) fn is_queued(&self, volume: &str) -> bool {
        self.progress.borrow().get(volume) == Some(&Progress::Queued)
    }

    pub(super) fn set(&self, volume: &Str, progress: Progress) {
        self.progress.send_modify(|all| {
            all.insert(volume.clone(), progress);
        });
    }

    /// Subscribes to the progress. Restores that have ended are forgotten unless another subscriber may still read
    /// them, so a caller subscribes before it adds its files.
    pub(super) fn watch(&self) -> watch::Receiver<BTreeMap<Str, Progress>> {
        self.progress.send_modify(|all| {
            if self.progress.receiver_count() == 0 {
                all.retain(|_, progress| matches!(progress, Progress::Queued | Progress::Running(_)));
            }
        });
        self.progress.subscribe()
    }
}
