//! The questions that the release controller cannot answer from its snapshot.
//!
//! A controller does no I/O. So it posts an [`Inquiry`], an adapter answers it, and a later reconciliation reads the
//! [`Reply`]. A simulation can answer them too.

use super::ReleaseDiagnosis;
use crate::gateway::visit::{Visit, VisitResult};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, OnceLock};
use std::task::{Poll, Waker};
use steersman_domain::{Object, Pod, Str};

/// A question, with the place for its answer.
#[derive(Debug)]
pub enum Inquiry {
    /// What does a visitor get from this pod?
    Visit {
        /// The pod, whose node runs the visit.
        pod: Arc<Pod>,
        /// The request.
        visit: Box<Visit>,
        /// The result.
        reply: Reply<Result<VisitResult, NotVisited>>,
    },
    /// What does `steer why` say about these objects?
    Diagnosis {
        /// The namespace of the release. Its viewers can read the answer, so it must not reveal other namespaces.
        namespace: Str,
        /// The objects that the release affects.
        objects: Vec<Object>,
        /// The result, or `None` if the diagnosis failed.
        reply: Reply<Option<ReleaseDiagnosis>>,
    },
}

/// The reason why a visit was not made.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NotVisited {
    /// No later attempt will work either, for example because the node runs an earlier version of `steer`.
    #[error("{0}")]
    Unsupported(String),
    /// The node is busy or unreachable at the moment.
    #[error("{0}")]
    Unavailable(String),
}

/// The answer to an [`Inquiry`], once there is one.
#[derive(Debug)]
pub struct Reply<T>(Arc<OnceLock<T>>);

impl<T> Reply<T> {
    /// Returns both ends: one for the inquiry, and one to keep.
    pub(crate) fn pair() -> [Self; 2] {
        let answer = Arc::default();
        [Reply(Arc::clone(&answer)), Reply(answer)]
    }

    /// Gives the answer.
    pub fn send(self, answer: T) {
        self.0.get_or_init(|| answer);
    }

    pub(crate) fn get(&self) -> Option<&T> {
        self.0.get()
    }
}

/// The inquiries that nobody has taken yet. Each release waits for its replies, which bounds their number.
#[derive(Debug, Default)]
pub struct Inquiries(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    queue: VecDeque<Inquiry>,
    waker: Option<Waker>,
    is_served: bool,
}

impl Inquiries {
    /// Announces that someone calls [`Inquiries::next`]. Without that, as in a simulation without a gateway, releases
    /// ask nothing.
    pub fn serve(&self) {
        self.0.lock().is_served = true;
    }

    pub(crate) fn is_served(&self) -> bool {
        self.0.lock().is_served
    }

    pub(crate) fn post(&self, inquiry: Inquiry) {
        let mut state = self.0.lock();
        state.queue.push_back(inquiry);
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
    }

    /// Waits for the next inquiry. Only one task may wait at a time. Cancel safe.
    pub async fn next(&self) -> Inquiry {
        poll_fn(|context| {
            let mut state = self.0.lock();
            let inquiry = state.queue.pop_front();
            if inquiry.is_none() {
                state.waker = Some(context.waker().clone());
            }
            inquiry.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}
