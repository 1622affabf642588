//! The proxy's budget of file descriptors. Running out of them breaks far more than the proxy, such
//! as log files and new processes. So excess connections wait in the backlog instead.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// File descriptors per proxied connection: the sockets of client and endpoint.
const PER_CONNECTION: u32 = 2;

/// File descriptors per listener: its own, and that of an accepted client that waits for its
/// budget.
pub(super) const PER_LISTENER: u32 = 2;

/// Minimum number of file descriptors that are reserved for the rest of the program.
const MIN_RESERVE: usize = 128;

/// Stands for `RLIM_INFINITY`: more sockets than the loopback of one host can serve.
const UNLIMITED: usize = 1 << 20;

/// A counter of file descriptors in use. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Budget {
    free: Arc<Semaphore>,
    pub(super) size: usize,
}

impl Budget {
    /// Creates a budget of `descriptors`, or of the process's limit minus a quarter (at least 128)
    /// for everything else.
    pub(super) fn new(descriptors: Option<usize>) -> Self {
        let size = descriptors.unwrap_or_else(|| share_of(soft_limit())).min(Semaphore::MAX_PERMITS);
        Self { free: Arc::new(Semaphore::new(size)), size }
    }

    pub(super) fn is_unused(&self) -> bool {
        self.free.available_permits() == self.size
    }

    /// Waits for the file descriptors of one connection, in FIFO order.
    pub(super) async fn connection(&self) -> Option<OwnedSemaphorePermit> {
        // The semaphore is never closed, so `None` does not occur. The caller treats it as the end.
        self.free.clone().acquire_many_owned(PER_CONNECTION).await.ok()
    }

    /// Takes `count` file descriptors, or returns `None`.
    pub(super) fn try_take(&self, count: u32) -> Option<OwnedSemaphorePermit> {
        self.free.clone().try_acquire_many_owned(count).ok()
    }
}

fn soft_limit() -> usize {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    limit.map_or(UNLIMITED, |limit| usize::try_from(limit).unwrap_or(UNLIMITED).min(UNLIMITED))
}

fn share_of(limit: usize) -> usize {
    limit.saturating_sub(MIN_RESERVE.max(limit / 4)).max(PER_CONNECTION as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_leaves_a_reserve() {
        assert_eq!(share_of(1024), 768);
        assert_eq!(share_of(256), 128);
        assert_eq!(share_of(20_000), 15_000);
        assert_eq!(share_of(0), 2);
    }

    #[test]
    fn one_descriptor_is_refused_when_none_is_left() {
        let budget = Budget::new(Some(1));
        let held = budget.try_take(1);
        assert!(held.is_some() && budget.try_take(1).is_none());
        drop(held);
        assert!(budget.try_take(1).is_some());
    }
}
