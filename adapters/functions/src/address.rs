//! Addresses of pods and Services, and how messages get into their mailboxes.

use super::exchange::{PendingRequest, Response};
use super::message::{Message, deserialize};
use super::routes::{Balance, Route, Routes};
use super::slot::{RejectedMessage, Slot};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_domain::Backoff;
use steersman_domain::ports::{MessageError, Recipient};
use tokio::sync::mpsc;

/// Default timeout of messages and requests.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// A pod or a Service.
pub(crate) enum Target {
    Pod(Arc<Slot>),
    Service(Arc<Route>),
}

/// A resolved destination.
struct Destination {
    routes: Arc<Routes>,
    target: Target,
    /// The sending pod, which must not send requests to itself.
    from: Option<Arc<Slot>>,
}

/// The address of a pod or Service, for sending messages and requests.
///
/// It stays valid when pods restart or are replaced. Clones are cheap.
#[derive(Clone)]
pub struct Address {
    destination: Arc<Destination>,
    within: Duration,
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Address({})", self.recipient())
    }
}

impl Address {
    /// Creates an address, for a sending pod if `from` is set.
    pub(crate) fn new(routes: Arc<Routes>, target: Target, from: Option<Arc<Slot>>) -> Self {
        Address { destination: Arc::new(Destination { routes, target, from }), within: DEFAULT_TIMEOUT }
    }

    /// Returns the recipient.
    pub fn recipient(&self) -> &Recipient {
        match &self.destination.target {
            Target::Pod(slot) => &slot.recipient,
            Target::Service(route) => &route.recipient,
        }
    }

    /// Returns the address with another timeout per call. The default is 30 seconds;
    /// [`Duration::MAX`] disables it.
    #[must_use]
    pub fn within(mut self, within: Duration) -> Self {
        self.within = within;
        self
    }

    /// Returns whether the recipient would accept a message now, as far as is known.
    pub fn is_ready(&self) -> bool {
        match &self.destination.target {
            Target::Pod(slot) => slot.load().is_some(),
            Target::Service(route) => {
                let endpoints = route.endpoints.read();
                endpoints.as_ref().is_some_and(|(_, slots)| slots.iter().any(|slot| slot.load().is_some()))
            }
        }
    }

    /// Waits until the recipient accepts messages. `within` is the timeout. A pod may still be
    /// starting, and the endpoints of a Service are updated shortly after its pods.
    ///
    /// # Errors
    /// The reason after the timeout: [`MessageError::NotFound`], [`MessageError::NotReady`] or
    /// [`MessageError::NoEndpoint`].
    pub async fn ready(&self, within: Duration) -> Result<(), MessageError> {
        let clock = &self.destination.routes.clock;
        let end = clock.monotonic().saturating_add(within);
        let mut delay = Backoff::POLL.first;
        while !self.is_ready() {
            let left = end.saturating_sub(clock.monotonic());
            if left.is_zero() {
                return Err(match &self.destination.target {
                    Target::Pod(slot) => slot.closed_error(),
                    Target::Service(route) if route.endpoints.read().is_none() => {
                        MessageError::NotFound(route.recipient.clone())
                    }
                    Target::Service(route) => MessageError::NoEndpoint(route.recipient.clone()),
                });
            }
            clock.sleep(delay.min(left)).await;
            delay = Backoff::POLL.after(delay);
        }
        Ok(())
    }

    /// Sends a one-way message. Returns when it is in the mailbox, and waits if that is full, up to
    /// the timeout.
    ///
    /// Delivery does not mean that the message is processed. If the function ends first, the
    /// message goes to another endpoint of the Service, or is lost if there is none.
    ///
    /// # Errors
    /// See [`MessageError`].
    pub async fn send(&self, value: impl Serialize + Any + Send) -> Result<(), MessageError> {
        self.deliver(Message::one_way(value)).await.map(drop).inspect_err(|error| self.count_failure(error))
    }

    fn count_failure(&self, error: &MessageError) {
        self.destination.routes.failures.count(error);
    }

    /// Sends a request and returns the response.
    ///
    /// ```
    /// # async fn example(address: steersman_functions::Address) -> Result<(), steersman_domain::ports::MessageError> {
    /// let answer: String = address.ask("hello").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`MessageError`].
    pub async fn ask<R: DeserializeOwned + Any + Send>(
        &self,
        value: impl Serialize + Any + Send,
    ) -> Result<R, MessageError> {
        let pending = PendingRequest::<_, R>::for_current_task(value).await;
        let left =
            self.deliver(Message::request(pending.responder())).await.inspect_err(|error| self.count_failure(error))?;
        let deadline =
            (left != Duration::MAX).then(|| self.destination.routes.deadlines.insert(left, pending.responder()));
        let response = pending.await;
        drop(deadline);
        let response = match response {
            Response::Typed(value) => return Ok(value),
            Response::Json(value) => deserialize(value, "the response"),
            Response::Error(error) => Err(error),
            Response::TimedOut => Err(self.timeout_error()),
        };
        response.inspect_err(|error| self.count_failure(error))
    }

    fn timeout_error(&self) -> MessageError {
        MessageError::Deadline { to: self.recipient().clone(), waited: self.within }
    }

    /// Delivers a message. Returns the remaining time.
    async fn deliver(&self, message: Message) -> Result<Duration, MessageError> {
        let offered = match &self.destination.target {
            Target::Pod(slot) if self.is_sender(slot) && message.wants_answer() => {
                return Err(MessageError::ToItself(self.recipient().clone()));
            }
            Target::Pod(slot) => match slot.offer(message) {
                Ok(()) => Ok(()),
                Err(RejectedMessage::Closed(_)) => return Err(slot.closed_error()),
                Err(RejectedMessage::Full(message, sender)) => Err((message, sender)),
            },
            Target::Service(route) => self.offer_any(route, message)?,
        };
        match offered {
            Ok(()) => Ok(self.within),
            // Boxed, because it is rare and would otherwise enlarge the future of every call.
            Err((message, sender)) => Box::pin(self.wait_for_capacity(message, sender)).await,
        }
    }

    fn is_sender(&self, slot: &Arc<Slot>) -> bool {
        self.destination.from.as_ref().is_some_and(|from| Arc::ptr_eq(from, slot))
    }

    /// Offers the message to the endpoints in order, starting with the chosen one. If all are full,
    /// returns the first of those.
    pub(crate) fn offer_any(
        &self,
        route: &Route,
        mut message: Message,
    ) -> Result<Result<(), (Message, mpsc::Sender<Message>)>, MessageError> {
        let Some((balance, endpoints)) = route.endpoints.read().clone() else {
            return Err(MessageError::NotFound(route.recipient.clone()));
        };
        let count = endpoints.len();
        if count == 0 {
            return Err(MessageError::NoEndpoint(route.recipient.clone()));
        }
        let first = route.next.fetch_add(1, Ordering::Relaxed) % count;
        let start = match balance {
            Balance::RoundRobin => first,
            Balance::Random => usize::try_from(self.destination.routes.entropy.random() % count as u64).unwrap_or(0),
            Balance::LeastLoaded => {
                let rotated = (0..count).map(|step| (first + step) % count);
                rotated.min_by_key(|&at| endpoints[at].load().unwrap_or(usize::MAX)).unwrap_or(first)
            }
        };
        let mut full = None;
        let mut skipped_self = false;
        message = message.via_service(route.number);
        for slot in (0..count).map(|step| &endpoints[(start + step) % count]) {
            if self.is_sender(slot) {
                skipped_self = true;
                continue;
            }
            match slot.offer(message) {
                Ok(()) => return Ok(Ok(())),
                Err(RejectedMessage::Closed(rejected)) => message = rejected,
                Err(RejectedMessage::Full(rejected, sender)) => {
                    full.get_or_insert(sender);
                    message = rejected;
                }
            }
        }
        match full {
            Some(sender) => Ok(Err((message, sender))),
            None if skipped_self => Err(MessageError::ToItself(route.recipient.clone())),
            None => Err(MessageError::NoEndpoint(route.recipient.clone())),
        }
    }

    /// Waits for space in a mailbox. If the mailbox closes, tries the other endpoints of its
    /// Service.
    async fn wait_for_capacity(
        &self,
        mut message: Message,
        mut sender: mpsc::Sender<Message>,
    ) -> Result<Duration, MessageError> {
        let full = || MessageError::Full { to: self.recipient().clone(), waited: self.within };
        if self.within.is_zero() {
            return Err(full());
        }
        let clock = &self.destination.routes.clock;
        let started = clock.monotonic();
        let left = || match self.within {
            Duration::MAX => Duration::MAX,
            within => within.saturating_sub(clock.monotonic().saturating_sub(started)),
        };
        loop {
            let reserving = sender.reserve_owned();
            let permit = if self.within == Duration::MAX {
                reserving.await
            } else {
                tokio::select! {
                    biased;
                    permit = reserving => permit,
                    () = clock.sleep(left()) => return Err(full()),
                }
            };
            if let Ok(permit) = permit {
                drop(permit.send(message));
                return Ok(left());
            }
            let Target::Service(route) = &self.destination.target else { return Err(MessageError::Ended) };
            match self.offer_any(route, message)? {
                Ok(()) => return Ok(left()),
                Err((rejected, next)) => (message, sender) = (rejected, next),
            }
        }
    }
}
