//! Request batching: requests that arrive while others are in flight are sent together by one of
//! the callers. A busy member thus sends few large messages, and an idle one sends a small one
//! immediately.

use parking_lot::Mutex;
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::task::Poll;
use tokio::sync::{Semaphore, oneshot};

/// Maximum size of a batch in bytes.
const MAX_BATCH_BYTES: usize = 4 << 20;

struct QueuedRequest<Q, A> {
    request: Q,
    bytes: usize,
    reply: oneshot::Sender<A>,
}

/// Queue of pending requests with a limit on batches in flight.
pub(crate) struct Batcher<Q, A> {
    queue: Mutex<VecDeque<QueuedRequest<Q, A>>>,
    permits: Semaphore,
}

impl<Q, A: Clone> Batcher<Q, A> {
    /// Creates a batcher with this many concurrent batches.
    pub(crate) fn new(permits: usize) -> Self {
        Batcher { queue: Mutex::default(), permits: Semaphore::new(permits) }
    }

    /// Sends a request of `bytes` bytes through `send`, batched with others. All requests of a batch
    /// get the same response. Returns `None` if the caller that sent the batch was cancelled.
    pub(crate) async fn submit<F>(&self, request: Q, bytes: usize, send: impl Fn(Vec<Q>) -> F) -> Option<A>
    where
        F: Future<Output = A>,
    {
        let (reply, mut response) = oneshot::channel();
        self.queue.lock().push_back(QueuedRequest { request, bytes, reply });
        loop {
            let mut acquire = pin!(self.permits.acquire());
            let permit = poll_fn(|context| {
                if let Poll::Ready(response) = Pin::new(&mut response).poll(context) {
                    return Poll::Ready(Err(response.ok()));
                }
                acquire.as_mut().poll(context).map(|permit| permit.map_err(|_| None))
            });
            let _permit = match permit.await {
                Ok(permit) => permit,
                Err(response) => return response,
            };
            let (requests, replies) = self.next_batch();
            if requests.is_empty() {
                // Another caller has already taken this request into its batch.
                break;
            }
            let result = send(requests).await;
            // A caller may have been cancelled.
            replies.into_iter().for_each(|reply| drop(reply.send(result.clone())));
        }
        response.await.ok()
    }

    /// Returns the next batch, which has at least one request unless the queue is empty.
    fn next_batch(&self) -> (Vec<Q>, Vec<oneshot::Sender<A>>) {
        let mut queue = self.queue.lock();
        let mut bytes = 0;
        let mut requests = Vec::new();
        let mut replies = Vec::new();
        while queue.front().is_some_and(|next| requests.is_empty() || bytes + next.bytes <= MAX_BATCH_BYTES) {
            let Some(QueuedRequest { request, bytes: size, reply }) = queue.pop_front() else { break };
            bytes += size;
            requests.push(request);
            replies.push(reply);
        }
        (requests, replies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[tokio::test]
    async fn queued_requests_are_batched_and_all_complete() {
        let batcher = Arc::new(Batcher::<usize, usize>::new(2));
        let sent = Arc::new(Mutex::new(Vec::new()));
        let task = (0..50).map(|number| {
            let batcher = batcher.clone();
            let sent = sent.clone();
            // The last requests are so large that each is sent alone.
            let bytes = if number < 40 { 1 } else { MAX_BATCH_BYTES };
            tokio::spawn(async move {
                let ask = |numbers: Vec<usize>| {
                    let sent = sent.clone();
                    async move {
                        tokio::task::yield_now().await;
                        let count = numbers.len();
                        sent.lock().push(numbers);
                        count
                    }
                };
                batcher.submit(number, bytes, ask).await
            })
        });
        for task in task.collect::<Vec<_>>() {
            assert!(task.await.expect("it does not panic").is_some());
        }
        let sent = sent.lock();
        let mut all: Vec<_> = sent.iter().flatten().copied().collect();
        all.sort_unstable();
        assert!(all.into_iter().eq(0..50));
        assert!(sent.len() < 20, "{sent:?}");
    }

    #[tokio::test]
    async fn cancelled_caller_does_not_block_others() {
        let batcher = Arc::new(Batcher::<(), ()>::new(1));
        let first = tokio::spawn({
            let batcher = batcher.clone();
            async move { batcher.submit((), 1, |_| std::future::pending()).await }
        });
        while batcher.permits.available_permits() > 0 {
            tokio::task::yield_now().await;
        }
        let second = tokio::spawn({
            let batcher = batcher.clone();
            async move { batcher.submit((), 1, |_| async {}).await }
        });
        first.abort();
        assert_eq!(second.await.expect("it does not panic"), Some(()));
    }
}
