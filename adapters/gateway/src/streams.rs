//! The tasks of HTTP/2 streams. A client that grants a stream no window would keep its backend's connection for ever,
//! and hyper does not poll a body meanwhile. So the task itself ends, which resets the stream.

use std::cell::Cell;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

tokio::task_local! {
    /// The time since which a part of the response waits for the client.
    static WAITING: Cell<Option<Instant>>;
}

/// Records whether the stream of this task waits for its client. It has no effect with HTTP/1.
pub(crate) fn set_waiting(is_waiting: bool) {
    let _is_http1 = WAITING.try_with(|since| since.set(is_waiting.then(Instant::now)));
}

/// Spawns streams, which may wait for their client for this long.
#[derive(Clone, Copy)]
pub(crate) struct Streams(pub(crate) Duration);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Streams {
    fn execute(&self, stream: F) {
        let limit = self.0;
        let stalled = async move {
            while let end = WAITING.with(Cell::get).unwrap_or_else(Instant::now) + limit
                && end > Instant::now()
            {
                sleep_until(end).await;
            }
        };
        tokio::spawn(WAITING.scope(Cell::new(None), async {
            tokio::select! {
                biased;
                () = stream => {}
                () = stalled => {}
            }
        }));
    }
}
