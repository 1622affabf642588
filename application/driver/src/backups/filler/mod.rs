//! Brings the files of the restore queue to their nodes.
//!
//! Each step is stored before the next one begins. A server that is interrupted at any point goes on from there: it never
//! leaves a volume blocked, and never restores one that pods have used again.

mod missing;
mod steps;

use super::fills::Fills;
use super::server::Server;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_domain::Str;
use steersman_domain::backups::{Fill, FillStage, StoreFailure};
use steersman_domain::ports::{RuntimeError, Task};
use steps::Steps;

/// Delay between attempts. A node may return at any time, so waiting for it has no end.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of failed copies of a volume per request and start of the server. Each may fill the node's disk.
const MAX_FAILURES: u32 = 3;

/// The reason why files did not reach their next stage.
#[derive(Debug, thiserror::Error)]
enum StepError {
    /// Unlike the others, this error only means waiting.
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Node(#[from] RuntimeError),
    #[error(transparent)]
    Store(#[from] StoreFailure),
}

/// The state of one entry within a run of the server.
#[derive(Debug, Default)]
struct Attempts {
    failures: u32,
    /// The last state that the log has.
    logged: String,
    /// The remarks of the node on the files, for the last message.
    remarks: Vec<String>,
}

/// The result of trying one step.
enum Attempt {
    Advanced,
    /// The step failed or has to wait, and will be tried again.
    Waiting,
    /// The step failed for the last time, with this error.
    Exhausted(String),
}

/// The task that works off a queue.
#[derive(Clone, Debug)]
pub struct Filler {
    /// The server.
    pub server: Server,
    /// The queue.
    pub fills: Arc<Fills>,
}

/// Returns whether a bind mount lies within another one that is yet to be restored. That one must find its place empty.
fn is_nested(fill: &Fill, pending: &[(Fill, FillStage)]) -> bool {
    let Some(inner) = &fill.bind else { return false };
    let mut others = pending.iter().filter_map(|(other, _)| other.bind.as_ref());
    others.any(|outer| {
        outer.node == inner.node && outer.path != inner.path && Path::new(&inner.path).starts_with(&outer.path)
    })
}

/// Returns whether a volume is yet to be restored.
fn is_pending(volume: &Str, pending: &[(Fill, FillStage)]) -> bool {
    pending.iter().any(|(fill, _)| fill.volume == *volume)
}

/// Returns the other entries that were captured together with `fill`, and have not replaced any files yet.
fn group_peers<'a>(fill: &'a Fill, pending: &'a [(Fill, FillStage)]) -> impl Iterator<Item = &'a (Fill, FillStage)> {
    pending.iter().filter(move |(other, stage)| {
        let is_peer = fill.group.is_some() && other.group == fill.group && other.volume != fill.volume;
        is_peer && matches!(stage, FillStage::IfMissing | FillStage::Staged | FillStage::Marked | FillStage::Unpacked)
    })
}

/// Returns whether unpacked files have to wait for the rest of their group. A nested bind mount can only follow later.
fn awaits_group(fill: &Fill, stage: FillStage, pending: &[(Fill, FillStage)]) -> bool {
    stage == FillStage::Unpacked
        && group_peers(fill, pending).any(|(peer, stage)| *stage != FillStage::Unpacked && !is_nested(peer, pending))
}

impl Filler {
    /// Keeps pods from starting on files that are about to be replaced. The server calls this before it starts its nodes,
    /// and [`Filler::run`] repeats what fails here.
    pub fn prepare(&self) -> Task {
        let this = self.clone();
        Box::pin(async move {
            for (fill, stage) in this.fills.queue.pending().await {
                let is_needed = stage == FillStage::Staged || stage == FillStage::IfMissing && fill.bind.is_some();
                if is_needed && let Err(error) = (Steps { filler: &this, fill: &fill }).mark().await {
                    tracing::warn!(volume = %fill.volume, %error, "cannot start restoring a volume yet");
                }
            }
        })
    }

    /// Returns the task that restores one entry after the other. It ends when none is left to try, unless it
    /// `waits_for_more`.
    pub fn run(self, waits_for_more: bool) -> Task {
        Box::pin(async move {
            let mut attempts = BTreeMap::<Str, Attempts>::new();
            loop {
                let (pending, new) = self.fills.take_up().await;
                attempts.retain(|name, _| is_pending(name, &pending) && !new.contains(name));
                let mut has_tried = false;
                let mut has_advanced = false;
                for (fill, stage) in &pending {
                    let own = attempts.entry(fill.volume.clone()).or_default();
                    if own.failures >= MAX_FAILURES {
                        continue;
                    }
                    has_tried = true;
                    let must_wait = is_nested(fill, &pending) || awaits_group(fill, *stage, &pending);
                    if must_wait || self.fills.is_replaced(&fill.volume) {
                        continue;
                    }
                    match self.attempt(fill, *stage, own).await {
                        Attempt::Advanced => has_advanced = true,
                        Attempt::Waiting => {}
                        Attempt::Exhausted(error) => {
                            for volume in self.give_up(fill, *stage, &error).await {
                                attempts.entry(volume).or_default().failures = MAX_FAILURES;
                            }
                        }
                    }
                }
                match (has_tried, has_advanced) {
                    (false, _) if waits_for_more => self.fills.added().await,
                    (false, _) => return,
                    (true, false) => self.server.clock.sleep(RETRY_INTERVAL).await,
                    (true, true) => {}
                }
            }
        })
    }

    /// Ends a restore that keeps failing, and returns the other volumes of its group, which fail with it. They go first,
    /// so that a crash cannot leave them to continue alone.
    async fn give_up(&self, fill: &Fill, stage: FillStage, error: &str) -> Vec<Str> {
        let steps = Steps { filler: self, fill };
        let mut peers = Vec::new();
        // Once this entry is past unpacking, so are all the others, and they are better off finishing.
        if matches!(stage, FillStage::IfMissing | FillStage::Staged | FillStage::Marked) {
            let cause = format!(
                "it was saved together with {}, which cannot be restored, so neither is restored",
                steps.title()
            );
            for (peer, stage) in group_peers(fill, &self.fills.queue.pending().await) {
                Box::pin(Steps { filler: self, fill: peer }.give_up(*stage, &cause)).await;
                peers.push(peer.volume.clone());
            }
        }
        Box::pin(steps.give_up(stage, error)).await;
        peers
    }

    /// Tries one step.
    async fn attempt(&self, fill: &Fill, stage: FillStage, attempts: &mut Attempts) -> Attempt {
        let steps = Steps { filler: self, fill };
        let state = match Box::pin(steps.advance(stage, &mut attempts.remarks)).await {
            Ok(()) => return Attempt::Advanced,
            // The step belongs to the entry of an earlier request.
            Err(_) if self.fills.is_replaced(&fill.volume) => return Attempt::Advanced,
            Err(StepError::Api(error)) => format!("waiting: {error}"),
            Err(error) => {
                attempts.failures += 1;
                if attempts.failures == MAX_FAILURES {
                    return Attempt::Exhausted(error.to_string());
                }
                format!("retrying: {error}")
            }
        };
        steps.show(&state).await;
        if attempts.logged != state {
            tracing::warn!(target: "steersman::backups", "restore of {}: {state}", steps.title());
            attempts.logged = state;
        }
        Attempt::Waiting
    }
}
