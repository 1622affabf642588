//! Futures that borrow from their caller and run side by side, without a task for each.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;

/// Futures that have begun. They advance while [`Running::next`] is polled, in the order in which they were added.
pub(crate) struct Running<'a, T>(Vec<Pin<Box<dyn Future<Output = T> + Send + 'a>>>);

impl<'a, T> Running<'a, T> {
    pub(crate) fn new() -> Self {
        Running(Vec::new())
    }

    pub(crate) fn push(&mut self, future: impl Future<Output = T> + Send + 'a) {
        self.0.push(Box::pin(future));
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Waits until one of them ends, which never happens if there is none. Cancel safe.
    pub(crate) async fn next(&mut self) -> T {
        poll_fn(|context| {
            for index in 0..self.0.len() {
                if let Poll::Ready(output) = self.0[index].as_mut().poll(context) {
                    drop(self.0.remove(index));
                    return Poll::Ready(output);
                }
            }
            Poll::Pending
        })
        .await
    }
}
