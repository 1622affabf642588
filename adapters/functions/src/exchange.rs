//! A request and its response: one allocation that both sides share, with space for either value
//! and the waker. If both sides use the same types, values move through it without serialisation.

use super::message::Payload;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::any::Any;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use steersman_domain::ports::MessageError;

/// The result of a request.
#[derive(Debug)]
pub(crate) enum Response<R> {
    /// A response of the expected type.
    Typed(R),
    /// A response of another type.
    Json(Value),
    Error(MessageError),
    /// The request timed out.
    TimedOut,
}

struct State<Q, R> {
    request: Option<Q>,
    response: Option<Response<R>>,
    waker: Option<Waker>,
    /// The requester has stopped waiting.
    closed: bool,
}

/// A request, and the slot for its response.
pub(crate) struct Exchange<Q, R>(Mutex<State<Q, R>>);

impl<Q, R> Exchange<Q, R> {
    fn finish(&self, response: Response<R>) {
        let mut state = self.0.lock();
        let open = state.response.is_none() && !state.closed;
        let (waker, surplus) = if open {
            state.response = Some(response);
            (state.waker.take(), None)
        } else {
            (None, Some(response))
        };
        // Wakers and values can run foreign code, which must not run under the lock.
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        drop(surplus);
    }
}

/// The responder's view of an exchange, independent of its types.
pub(crate) trait Responder: Send + Sync {
    /// Moves the request into an `Option` of its type. Returns `false` if `slot` has another type.
    fn take_request(&self, slot: &mut dyn Any) -> bool;
    /// Returns the request as JSON.
    fn json(&self) -> Result<Value, serde_json::Error>;
    /// Moves a response out of an `Option` of its type. Returns `false` if the requester expects
    /// another type.
    fn respond(&self, slot: &mut dyn Any) -> bool;
    fn respond_json(&self, value: Value);
    fn fail(&self, error: MessageError);
    fn expire(&self);
    /// Returns whether the requester still waits.
    fn is_awaited(&self) -> bool;
}

impl<Q: Serialize + Any + Send, R: Any + Send> Responder for Exchange<Q, R> {
    fn take_request(&self, slot: &mut dyn Any) -> bool {
        let Some(slot) = slot.downcast_mut::<Option<Q>>() else { return false };
        *slot = self.0.lock().request.take();
        true
    }

    fn json(&self) -> Result<Value, serde_json::Error> {
        self.0.lock().request.as_ref().map_or(Ok(Value::Null), Payload::json)
    }

    fn respond(&self, slot: &mut dyn Any) -> bool {
        let Some(slot) = slot.downcast_mut::<Option<R>>() else { return false };
        if let Some(value) = slot.take() {
            self.finish(Response::Typed(value));
        }
        true
    }

    fn respond_json(&self, value: Value) {
        self.finish(Response::Json(value));
    }

    fn fail(&self, error: MessageError) {
        self.finish(Response::Error(error));
    }

    fn expire(&self) {
        self.finish(Response::TimedOut);
    }

    fn is_awaited(&self) -> bool {
        let state = self.0.lock();
        state.response.is_none() && !state.closed
    }
}

/// Waits for the response. Dropping it cancels the request.
pub(crate) struct PendingRequest<Q, R> {
    exchange: Arc<Exchange<Q, R>>,
    completed: bool,
    /// Identifies the waker that was registered before the request was sent, by its two addresses.
    registered: Option<(usize, usize)>,
}

fn waker_id(waker: &Waker) -> (usize, usize) {
    (waker.data().addr(), std::ptr::from_ref(waker.vtable()).addr())
}

impl<Q: Serialize + Any + Send, R: DeserializeOwned + Any + Send> PendingRequest<Q, R> {
    pub(crate) fn new(request: Q) -> Self {
        Self::with_waker(request, None)
    }

    /// Creates a request of the current task. The task's waker is registered at once, so the
    /// response wakes it even before the first poll, which can then be skipped.
    pub(crate) async fn for_current_task(request: Q) -> Self {
        let mut request = Some(request);
        poll_fn(|context| {
            let request = request.take().expect("the future is ready at once");
            Poll::Ready(Self::with_waker(request, Some(context.waker().clone())))
        })
        .await
    }

    fn with_waker(request: Q, waker: Option<Waker>) -> Self {
        let registered = waker.as_ref().map(waker_id);
        let state = State { request: Some(request), response: None, waker, closed: false };
        PendingRequest { exchange: Arc::new(Exchange(Mutex::new(state))), completed: false, registered }
    }

    /// Returns the responder's view.
    pub(crate) fn responder(&self) -> Arc<dyn Responder> {
        self.exchange.clone()
    }
}

impl<Q, R> Future for PendingRequest<Q, R> {
    type Output = Response<R>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Response<R>> {
        let this = &mut *self;
        if this.registered.take().is_some_and(|registered| registered == waker_id(context.waker())) {
            return Poll::Pending;
        }
        let mut state = this.exchange.0.lock();
        if let Some(response) = state.response.take() {
            // The response was taken. Later ones are discarded.
            state.closed = true;
            this.completed = true;
            return Poll::Ready(response);
        }
        let before = match &state.waker {
            Some(waker) if waker.will_wake(context.waker()) => None,
            _ => state.waker.replace(context.waker().clone()),
        };
        drop(state);
        drop(before);
        Poll::Pending
    }
}

impl<Q, R> Drop for PendingRequest<Q, R> {
    fn drop(&mut self) {
        if self.completed {
            return;
        }
        let mut state = self.exchange.0.lock();
        state.closed = true;
        let left = (state.response.take(), state.waker.take());
        drop(state);
        drop(left);
    }
}
