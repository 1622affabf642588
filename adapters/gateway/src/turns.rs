//! The order of work on a thread. A write runs much of the kernel, which evicts the gateway from the caches. So all
//! messages that have arrived are read and routed before the first is written.

use std::future::poll_fn;
use std::task::Poll;

/// Lets the tasks that are ready run first. Unlike `yield_now`, it does not wait for a poll of the sockets.
pub(crate) async fn before_write() {
    let mut is_first = true;
    poll_fn(|cx| match std::mem::take(&mut is_first) {
        true => {
            cx.waker().wake_by_ref();
            Poll::Pending
        }
        false => Poll::Ready(()),
    })
    .await;
}
