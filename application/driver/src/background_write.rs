//! Background writes: a pass does not have to wait until the events of the previous one are on
//! disk. Only one group is written at a time, which preserves the order. If the store never blocks,
//! writes complete immediately.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The current background write, if any.
pub(super) struct BackgroundWrite<'a, T> {
    in_flight: Option<BoxFuture<'a, T>>,
    results: Vec<T>,
}

impl<'a, T> BackgroundWrite<'a, T> {
    pub(super) fn new() -> Self {
        BackgroundWrite { in_flight: None, results: Vec::new() }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(write) = &mut self.in_flight else { return Poll::Ready(()) };
        let Poll::Ready(result) = write.as_mut().poll(context) else { return Poll::Pending };
        self.in_flight = None;
        self.results.push(result);
        Poll::Ready(())
    }

    /// Waits until the current write has completed.
    pub(super) async fn finish(&mut self) {
        poll_fn(|context| self.poll(context)).await;
    }

    /// Starts a write after the previous one has completed.
    pub(super) async fn start(&mut self, write: impl Future<Output = T> + Send + 'a) {
        self.finish().await;
        self.in_flight = Some(Box::pin(write));
        poll_fn(|context| {
            let _progress = self.poll(context);
            Poll::Ready(())
        })
        .await;
    }

    /// Runs other work while the write continues.
    pub(super) async fn run_alongside<W>(&mut self, work: impl Future<Output = W>) -> W {
        let mut work = pin!(work);
        poll_fn(|context| {
            let _progress = self.poll(context);
            work.as_mut().poll(context)
        })
        .await
    }

    /// Returns the results of completed writes.
    pub(super) fn take_results(&mut self) -> Vec<T> {
        std::mem::take(&mut self.results)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::ready;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn work_runs_during_a_write_and_the_next_write_waits() {
        let mut aside = BackgroundWrite::new();
        aside.start(ready(Ok(1))).await;
        assert_eq!(aside.take_results(), [Ok(1)], "one that need not wait is over at once");
        let (end, ended) = oneshot::channel();
        aside.start(ended).await;
        assert_eq!(aside.run_alongside(ready("work")).await, "work");
        assert_eq!(aside.take_results(), []);
        {
            let mut next = pin!(aside.start(ready(Ok(3))));
            tokio::select! {
                biased;
                () = &mut next => panic!("the former is not over"),
                () = ready(()) => {}
            }
            end.send(2).expect("it is waited for");
            next.await;
        }
        assert_eq!(aside.take_results(), [Ok(2), Ok(3)]);
    }
}
