//! The passes whose writes may wait for a webhook or a repository that hangs. Their writes continue beside the event
//! loop, so that they delay no other key. Each pass has one key and each key at most one pass, which bounds their number.

use super::host::Pass;
use crate::background_write::BoxFuture;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use steersman_application::client::{ApiError, Client, WriteOptions};
use steersman_domain::Stored;

/// A pass with the results of its writes.
pub(super) struct Finished {
    pub(super) pass: Pass,
    pub(super) results: Vec<Result<Arc<Stored>, ApiError>>,
}

/// The slow passes of one event loop. A write may hold a lock of the API, so the loop awaits all else through this type.
#[derive(Default)]
pub(super) struct SlowPasses<'a> {
    in_flight: Vec<BoxFuture<'a, Finished>>,
    finished: Vec<Finished>,
}

impl<'a> SlowPasses<'a> {
    /// Adds a pass. Its writes begin with the next wait.
    pub(super) fn add(&mut self, pass: Pass, client: &'a dyn Client, options: WriteOptions) {
        self.in_flight.push(Box::pin(async move {
            let writes = pass.writes.clone();
            let results = client.write(writes, &options).await;
            Finished { pass, results }
        }));
    }

    fn poll(&mut self, context: &mut Context<'_>) {
        let finished = &mut self.finished;
        self.in_flight.retain_mut(|write| match write.as_mut().poll(context) {
            Poll::Ready(pass) => {
                finished.push(pass);
                false
            }
            Poll::Pending => true,
        });
    }

    /// Runs other work while the writes continue.
    pub(super) async fn run_alongside<W>(&mut self, work: impl Future<Output = W>) -> W {
        let mut work = pin!(work);
        poll_fn(|context| {
            self.poll(context);
            work.as_mut().poll(context)
        })
        .await
    }

    /// Waits for something while the writes continue. Cancels the wait and returns `None` once a pass has finished.
    pub(super) async fn wait_alongside<W>(&mut self, wait: impl Future<Output = W>) -> Option<W> {
        let mut wait = pin!(wait);
        poll_fn(|context| {
            self.poll(context);
            match wait.as_mut().poll(context) {
                Poll::Ready(output) => Poll::Ready(Some(output)),
                Poll::Pending if self.finished.is_empty() => Poll::Pending,
                Poll::Pending => Poll::Ready(None),
            }
        })
        .await
    }

    /// Returns the passes that have finished since the last call.
    pub(super) fn take_finished(&mut self) -> Vec<Finished> {
        std::mem::take(&mut self.finished)
    }
}
