//! Bounds the requests that run at once, and shares that capacity between users.
//!
//! A request holds seats until its response starts, so open watches and streams hold none. One user
//! gets at most half of all seats. Further requests wait in the queue of their user, and a free seat
//! goes to the waiting user who holds the fewest. Without contention a request costs two short locks.

use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use steersman_domain::ports::Clock;
use tokio::sync::oneshot;

/// Default number of seats: the sum of kube-apiserver's limits for reads and writes.
const DEFAULT_SEATS: usize = 600;
/// Seats of a list, which takes many times the work of other requests.
pub(crate) const LIST_SEATS: usize = 10;
/// Maximum waiting requests of one user: those of four full HTTP/2 connections.
const MAX_QUEUED: usize = 4000;
/// Maximum wait for seats: a quarter of the usual request timeout, as in Kubernetes.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15);

/// The seats of a server, and the queues of its users.
pub(crate) struct FairQueues(Mutex<State>);

struct State {
    capacity: usize,
    /// The seats of one user, unless those are half of all.
    fixed_share: Option<usize>,
    used: usize,
    /// Users with running or waiting requests.
    flows: HashMap<Arc<str>, Flow>,
    /// Users with waiting requests.
    waiting: BTreeSet<Arc<str>>,
    /// Number of the next request.
    next: u64,
}

#[derive(Default)]
struct Flow {
    used: usize,
    /// Needed seats and the wake-up of each request, by number.
    queue: BTreeMap<u64, (usize, oneshot::Sender<()>)>,
}

/// A request's place in a queue, then its seats. Dropping it frees either.
pub(crate) struct Ticket<'a> {
    queues: &'a FairQueues,
    user: Arc<str>,
    number: u64,
    seats: usize,
}

impl Default for FairQueues {
    fn default() -> Self {
        Self::new(DEFAULT_SEATS)
    }
}

fn too_many_requests() -> Failure {
    let message = "Too many requests, please try again later.".into();
    ApiError::TooManyRequests { message, retry_after_secs: 1 }.into()
}

impl FairQueues {
    /// Creates queues that share `seats` among all users.
    pub(crate) fn new(seats: usize) -> Self {
        let (flows, waiting) = Default::default();
        FairQueues(Mutex::new(State { capacity: seats.max(1), fixed_share: None, used: 0, flows, waiting, next: 0 }))
    }

    /// Creates queues in which each user gets one seat at a time.
    pub(crate) fn with_single_seats(capacity: usize) -> Self {
        let (flows, waiting) = Default::default();
        FairQueues(Mutex::new(State { capacity, fixed_share: Some(1), used: 0, flows, waiting, next: 0 }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Waits for seats. Returns 429 if the user's queue is full or the wait takes too long.
    pub(crate) async fn enter(&self, user: &Arc<str>, seats: usize, clock: &dyn Clock) -> Result<Ticket<'_>, Failure> {
        let (ticket, seated) = self.enqueue(user, seats)?;
        let Some(seated) = seated else { return Ok(ticket) };
        tokio::select! {
            biased;
            _ = seated => Ok(ticket),
            () = clock.sleep(QUEUE_TIMEOUT) => Err(too_many_requests()),
        }
    }

    /// Returns a ticket, and unless its seats were free, the signal that it has them.
    fn enqueue(&self, user: &Arc<str>, seats: usize) -> Result<(Ticket<'_>, Option<oneshot::Receiver<()>>), Failure> {
        let state = &mut *self.state();
        let share = state.share();
        let number = state.next;
        let seats = seats.min(share);
        state.next += 1;
        let flow = state.flows.entry(user.clone()).or_default();
        let seated = if state.waiting.is_empty() && flow.used + seats <= share && state.used + seats <= state.capacity {
            flow.used += seats;
            state.used += seats;
            None
        } else if flow.queue.len() >= MAX_QUEUED {
            return Err(too_many_requests());
        } else {
            let (wake, seated) = oneshot::channel();
            flow.queue.insert(number, (seats, wake));
            state.waiting.insert(user.clone());
            state.seat_waiting();
            Some(seated)
        };
        Ok((Ticket { queues: self, user: user.clone(), number, seats }, seated))
    }
}

impl State {
    /// Returns the maximum seats of one user.
    fn share(&self) -> usize {
        self.fixed_share.unwrap_or(self.capacity.div_ceil(2))
    }

    /// Returns the user whose request is next: the one with the fewest seats, then the oldest request.
    fn next_user(&self) -> Option<Arc<str>> {
        let heads = self.waiting.iter().filter_map(|user| {
            let flow = self.flows.get(user)?;
            let (number, (seats, _)) = flow.queue.first_key_value()?;
            (flow.used + seats <= self.share()).then_some((flow.used, *number, *seats, user))
        });
        // Smaller requests do not overtake, or a list could wait for ever.
        let (.., seats, user) = heads.min()?;
        (self.used + seats <= self.capacity).then(|| user.clone())
    }

    fn seat_waiting(&mut self) {
        while let Some(user) = self.next_user()
            && let Some(flow) = self.flows.get_mut(&user)
            && let Some((_, (seats, wake))) = flow.queue.pop_first()
        {
            flow.used += seats;
            self.used += seats;
            if flow.queue.is_empty() {
                self.waiting.remove(&user);
            }
            // The ticket of a cancelled request frees the seats.
            let _cancelled = wake.send(());
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let state = &mut *self.queues.state();
        let Some(flow) = state.flows.get_mut(&self.user) else { return };
        if flow.queue.remove(&self.number).is_none() {
            flow.used -= self.seats;
            state.used -= self.seats;
        }
        if flow.queue.is_empty() {
            state.waiting.remove(&self.user);
            if flow.used == 0 {
                state.flows.remove(&self.user);
            }
        }
        state.seat_waiting();
    }
}
