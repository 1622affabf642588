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
                let is_pending = |name: &Str| pending.iter().any(|(fill, _)| fill.volume == *name);
                attempts.retain(|name, _| is_pending(name) && !new.contains(name));
                let mut has_tried = false;
                let mut has_advanced = false;
                for (fill, stage) in &pending {
                    let own = attempts.entry(fill.volume.clone()).or_default();
                    if own.failures < MAX_FAILURES {
                        has_tried = true;
                        let may_go_on = !self.fills.is_replaced(&fill.volume) && !is_nested(fill, &pending);
                        has_advanced |= may_go_on && self.attempt(fill, *stage, own).await;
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

    /// Tries one step. Returns whether it has succeeded.
    async fn attempt(&self, fill: &Fill, stage: FillStage, attempts: &mut Attempts) -> bool {
        let steps = Steps { filler: self, fill };
        let state = match Box::pin(steps.advance(stage, &mut attempts.remarks)).await {
            Ok(()) => return true,
            // The step belongs to the entry of an earlier request.
            Err(_) if self.fills.is_replaced(&fill.volume) => return true,
            Err(StepError::Api(error)) => format!("waiting: {error}"),
            Err(error) => {
                attempts.failures += 1;
                if attempts.failures == MAX_FAILURES {
                    Box::pin(steps.give_up(stage, &error.to_string())).await;
                    return false;
                }
                format!("failed: {error}")
            }
        };
        steps.show(&state).await;
        if attempts.logged != state {
            tracing::warn!(target: "steersman::backups", "restore of {}: {state}", steps.title());
            attempts.logged = state;
        }
        false
    }
}
