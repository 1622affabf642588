//! Hands files to the running [`Filler`](super::Filler), and tells their progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_application::backups::restore::PlannedFill;
use steersman_domain::Str;
use steersman_domain::backups::{Fill, FillStage, RestoreQueue, StoreFailure};
use tokio::sync::{Notify, watch};

/// The state of the restore of one volume or bind mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The queue may still have the entry of an earlier request.
    Adding,
    /// No step has been tried yet.
    Queued,
    /// The restore copies or waits, as the text says.
    Running(String),
    /// Pods may start. The text completes a sentence about the volume.
    Done(String),
    /// The restore was cancelled or given up.
    Failed(String),
}

impl Progress {
    pub(super) fn has_ended(&self) -> bool {
        matches!(self, Progress::Done(_) | Progress::Failed(_))
    }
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

    /// Adds files, in place of any earlier restore of them. None begins before all are in the queue, because some may
    /// have to wait for each other.
    pub(super) async fn add(&self, planned: &[PlannedFill]) -> Result<(), StoreFailure> {
        planned.iter().for_each(|planned| self.set(&planned.fill.volume, Progress::Adding));
        let mut added = Ok(());
        let mut results = Vec::new();
        for PlannedFill { fill, stage, .. } in planned {
            if added.is_ok() {
                added = self.queue.add(fill, *stage).await;
            }
            results
                .push(added.as_ref().map_or_else(|error| Progress::Failed(error.to_string()), |()| Progress::Queued));
        }
        planned.iter().zip(results).for_each(|(planned, progress)| self.set(&planned.fill.volume, progress));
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

    /// Returns whether a request has added an entry that no step has been tried for.
    pub(super) fn is_replaced(&self, volume: &str) -> bool {
        matches!(self.progress.borrow().get(volume), Some(Progress::Adding | Progress::Queued))
    }

    /// Returns the entries of the queue. Those that [`Fills::add`] has written since the last call count as begun, and their
    /// names are returned too.
    pub(super) async fn take_up(&self) -> (Vec<(Fill, FillStage)>, BTreeSet<Str>) {
        let mut new = BTreeSet::new();
        self.progress.send_if_modified(|all| {
            for (volume, progress) in all.iter_mut().filter(|(_, progress)| **progress == Progress::Queued) {
                *progress = Progress::Running("waiting for its turn".into());
                new.insert(volume.clone());
            }
            !new.is_empty()
        });
        (self.queue.pending().await, new)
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
                all.retain(|_, progress| !progress.has_ended());
            }
        });
        self.progress.subscribe()
    }
}
