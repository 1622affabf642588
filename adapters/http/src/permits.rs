//! The places of the API's connections. Each is charged to its first user, and those without one are closed first.

use crate::shares::Share;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit};

/// Connections without a user that stay open even if the places are running out. The newest are kept, because a
/// legitimate client needs a moment to authenticate.
const KEPT_UNCLAIMED: usize = 400;
/// Time for a last response, or for a first request, on a connection that must go.
const LINGER: Duration = Duration::from_millis(200);

/// Counts a connection until its last clone is dropped. Requests hold one, since a WebSocket outlives its HTTP connection.
#[derive(Clone, Debug)]
pub(crate) struct Permit(Arc<PermitState>);

#[derive(Debug)]
struct PermitState {
    _held: OwnedSemaphorePermit,
    /// The share of its first user.
    share: OnceLock<Option<Share>>,
    refused: Notify,
}

impl Permit {
    /// Charges the connection to its first user. If that fails, it is refused.
    pub(crate) fn charge<E>(&self, take: impl FnOnce() -> Result<Option<Share>, E>) -> Result<(), E> {
        if self.0.share.get().is_none() {
            let _first = self.0.share.set(take().inspect_err(|_| self.0.refused.notify_one())?);
        }
        Ok(())
    }

    /// Keeps the connection without a share.
    pub(crate) fn exempt(&self) {
        let _first = self.0.share.set(None);
    }

    /// Completes when the connection must be closed.
    pub(crate) async fn refused(&self) {
        self.0.refused.notified().await;
        tokio::time::sleep(LINGER).await;
        if self.0.share.get().is_some() {
            std::future::pending().await
        }
    }
}

/// The connections that may lack a user, oldest first.
#[derive(Default)]
pub(crate) struct Unclaimed(VecDeque<Weak<PermitState>>);

impl Unclaimed {
    /// Adds a connection. `is_crowded`: the places are running out.
    pub(crate) fn add(&mut self, held: OwnedSemaphorePermit, is_crowded: bool) -> Permit {
        if self.0.len() >= KEPT_UNCLAIMED && self.0.len().is_multiple_of(KEPT_UNCLAIMED) {
            self.0.retain(|place| place.upgrade().is_some_and(|place| place.share.get().is_none()));
            let surplus = if is_crowded { self.0.len().saturating_sub(KEPT_UNCLAIMED) } else { 0 };
            self.0.drain(..surplus).filter_map(|place| place.upgrade()).for_each(|place| place.refused.notify_one());
        }
        let place = Arc::new(PermitState { _held: held, share: OnceLock::new(), refused: Notify::new() });
        self.0.push_back(Arc::downgrade(&place));
        Permit(place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::Semaphore;

    #[tokio::test(start_paused = true)]
    async fn the_oldest_connections_without_a_user_make_room() {
        for (is_crowded, expected) in [(false, [false; 3]), (true, [false, true, false])] {
            let places = Arc::new(Semaphore::new(3 * KEPT_UNCLAIMED));
            let mut unclaimed = Unclaimed::default();
            let free = std::iter::from_fn(|| places.clone().try_acquire_owned().ok());
            let open: Vec<Permit> = free.map(|held| unclaimed.add(held, is_crowded)).collect();
            open[0].exempt();
            let is_closed = async |at: usize| tokio::time::timeout(2 * LINGER, open[at].refused()).await.is_ok();
            assert_eq!([is_closed(0).await, is_closed(1).await, is_closed(open.len() - 1).await], expected);
        }
    }
}
