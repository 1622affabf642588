//! Messages between functions: values of any type that serialises to JSON. If both sides use the
//! same type, the value is moved. It is converted to JSON only for different types, or if one side
//! is the API. Nothing here waits.

use super::exchange::Responder;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::any::{Any, type_name};
use std::fmt;
use std::sync::Arc;
use steersman_domain::ports::MessageError;

/// A value that can be a message or a response.
pub(crate) trait Payload: Any + Send {
    fn json(&self) -> Result<Value, serde_json::Error>;
}

impl<T: Serialize + Any + Send> Payload for T {
    fn json(&self) -> Result<Value, serde_json::Error> {
        serde_json::to_value(self)
    }
}

/// Moves a value out of `slot` if it has this type.
pub(crate) fn take_as<T: Any>(slot: &mut dyn Any) -> Option<T> {
    slot.downcast_mut::<Option<T>>().and_then(Option::take)
}

/// Deserialises a value. `subject` names it in the error.
pub(crate) fn deserialize<T: DeserializeOwned>(value: Value, subject: &str) -> Result<T, MessageError> {
    serde_path_to_error::deserialize(value).map_err(|error| type_error::<T>(subject, &error))
}

fn type_error<T>(subject: &str, error: &dyn fmt::Display) -> MessageError {
    MessageError::Form(format!("{subject} is not a valid {}: {error}", short_type_name::<T>()))
}

/// Returns the name of a type without its path.
pub(crate) fn short_type_name<T>() -> &'static str {
    let name = type_name::<T>();
    let path = name.split('<').next().unwrap_or(name);
    path.rfind("::").map_or(name, |at| &name[at + 2..])
}

enum Body {
    /// A one-way message, which owns its value.
    OneWay(Box<dyn Payload>),
    /// A request, whose value is stored with the response slot.
    Request,
    /// A liveness check without a value.
    Ping,
}

/// A message that a function has taken from its mailbox.
///
/// If a request is dropped without a response, the requester gets an error.
pub struct Message {
    body: Body,
    reply: Reply,
}

impl Message {
    pub(crate) fn one_way<T: Serialize + Any + Send>(value: T) -> Self {
        Message { body: Body::OneWay(Box::new(value)), reply: Reply { responder: None, taken: false, service: 0 } }
    }

    pub(crate) fn request(responder: Arc<dyn Responder>) -> Self {
        Message { body: Body::Request, reply: Reply { responder: Some(responder), taken: false, service: 0 } }
    }

    /// Creates a request that completes when a function takes it from its mailbox.
    pub(crate) fn ping(responder: Arc<dyn Responder>) -> Self {
        Message { body: Body::Ping, reply: Reply { responder: Some(responder), taken: false, service: 0 } }
    }

    /// Responds if this is a ping, else returns the message.
    pub(crate) fn unless_ping(self) -> Option<Self> {
        match self.body {
            Body::OneWay(_) | Body::Request => Some(self),
            Body::Ping => {
                self.reply.answer(());
                None
            }
        }
    }

    /// Records the number of the Service that the message was sent to.
    pub(crate) fn via_service(mut self, service: u32) -> Self {
        self.reply.service = service;
        self
    }

    /// Returns the number of the Service that the message was sent to, or `None` if it was sent to
    /// a pod.
    pub(crate) fn service(&self) -> Option<u32> {
        Some(self.reply.service).filter(|service| *service != 0)
    }

    pub(crate) fn mark_taken(mut self) -> Self {
        self.reply.taken = true;
        self
    }

    /// Returns whether the sender waits for a response.
    pub fn wants_answer(&self) -> bool {
        self.reply.is_wanted()
    }

    /// Returns the value and the reply handle. A value that was sent as a `T` is moved; other types
    /// are converted through JSON.
    ///
    /// # Errors
    /// [`MessageError::Form`] if the value is not a `T`, with the field and the reason. The
    /// requester gets the same error.
    pub fn open<T: DeserializeOwned + Any>(self) -> Result<(T, Reply), MessageError> {
        let Message { body, mut reply } = self;
        let value = match (body, &reply.responder) {
            (Body::OneWay(payload), _) => open(payload),
            (Body::Request, Some(responder)) => open_request(&**responder),
            (Body::Request | Body::Ping, _) => Err(MessageError::Ended),
        };
        match value {
            Ok(value) => Ok((value, reply)),
            Err(error) => {
                reply.fail(error.clone());
                Err(error)
            }
        }
    }

    /// Returns the value as JSON.
    ///
    /// # Errors
    /// [`MessageError::Form`] if the value cannot be serialised, such as a map whose keys are not
    /// strings.
    pub fn json(&self) -> Result<Value, MessageError> {
        let json = match (&self.body, &self.reply.responder) {
            (Body::OneWay(payload), _) => payload.json(),
            (Body::Request, Some(responder)) => responder.json(),
            (Body::Request | Body::Ping, _) => Ok(Value::Null),
        };
        json.map_err(|error| MessageError::Form(format!("cannot serialize the message as JSON: {error}")))
    }
}

const MESSAGE: &str = "the message";

fn open<T: DeserializeOwned + Any>(payload: Box<dyn Payload>) -> Result<T, MessageError> {
    let any: &dyn Any = &*payload;
    if !any.is::<T>() && !any.is::<Value>() {
        return deserialize(payload.json().map_err(|error| type_error::<T>(MESSAGE, &error))?, MESSAGE);
    }
    let any: Box<dyn Any> = payload;
    match any.downcast::<T>() {
        Ok(value) => Ok(*value),
        Err(any) => deserialize(*any.downcast::<Value>().expect("the value has one of the two types"), MESSAGE),
    }
}

fn open_request<T: DeserializeOwned + Any>(responder: &dyn Responder) -> Result<T, MessageError> {
    let mut same = None::<T>;
    if responder.take_request(&mut same)
        && let Some(value) = same
    {
        return Ok(value);
    }
    let mut json = None::<Value>;
    let value = match responder.take_request(&mut json) {
        true => json.unwrap_or(Value::Null),
        false => responder.json().map_err(|error| type_error::<T>(MESSAGE, &error))?,
    };
    deserialize(value, MESSAGE)
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message").field("value", &self.json()).field("wants_answer", &self.wants_answer()).finish()
    }
}

/// A handle to respond to a request. If it is dropped unused, the requester gets an error.
pub struct Reply {
    /// `None` for one-way messages, and after the response.
    responder: Option<Arc<dyn Responder>>,
    /// A function has taken the message from its mailbox.
    taken: bool,
    /// Number of the Service that the message was sent to, or 0.
    service: u32,
}

impl Reply {
    /// Returns whether the requester still waits.
    pub fn is_wanted(&self) -> bool {
        self.responder.as_ref().is_some_and(|responder| responder.is_awaited())
    }

    /// Sends the response. It is discarded if the requester no longer waits.
    pub fn answer<T: Serialize + Any + Send>(mut self, value: T) {
        let Some(responder) = self.responder.take() else { return };
        let mut value = Some(value);
        if responder.respond(&mut value) {
            return;
        }
        match take_as::<Value>(&mut value) {
            Some(json) => responder.respond_json(json),
            None => match value.json() {
                Ok(json) => responder.respond_json(json),
                Err(error) => {
                    responder.fail(MessageError::Form(format!("cannot serialize the response as JSON: {error}")));
                }
            },
        }
    }

    /// Responds with an error, which the requester gets as [`MessageError::Refused`].
    pub fn refuse(mut self, reason: impl fmt::Display) {
        if self.responder.is_some() {
            self.fail(MessageError::Refused(reason.to_string()));
        }
    }

    fn fail(&mut self, error: MessageError) {
        if let Some(responder) = self.responder.take() {
            responder.fail(error);
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        if self.responder.is_some() {
            let error = match (std::thread::panicking(), self.taken) {
                (true, true) => MessageError::Panicked,
                (false, true) => MessageError::Unanswered,
                (_, false) => MessageError::Ended,
            };
            self.fail(error);
        }
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply").field("wanted", &self.is_wanted()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::super::context::block_on;
    use super::super::exchange::{PendingRequest, Response};
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Sum {
        operands: Vec<f64>,
    }

    /// Has the same fields as `Sum`, but is another type.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Other {
        operands: Vec<f64>,
    }

    fn one_way<T: DeserializeOwned + Any>(value: impl Serialize + Any + Send) -> Result<T, MessageError> {
        Message::one_way(value).open().map(|(value, _)| value)
    }

    /// Sends a request of one type, opens it as `T`, and responds through `with`.
    fn request<T, R>(payload: impl Serialize + Any + Send, with: impl FnOnce(T, Reply)) -> Response<R>
    where
        T: DeserializeOwned + Any,
        R: DeserializeOwned + Any + Send,
    {
        let pending = PendingRequest::<_, R>::new(payload);
        let (value, reply) = Message::request(pending.responder()).mark_taken().open().expect("the type matches");
        with(value, reply);
        block_on(pending)
    }

    #[test]
    fn the_same_type_is_moved_and_others_convert_through_json() {
        let sum = Sum { operands: vec![1.0, 2.0] };
        let address = sum.operands.as_ptr();
        let same: Sum = one_way(sum).expect("the same type");
        assert_eq!(same.operands.as_ptr(), address, "nothing was copied");
        let other: Other = one_way(same).expect("the same form");
        let json: Value = one_way(other).expect("JSON");
        assert_eq!(one_way::<Sum>(json).expect("the type matches").operands, [1.0, 2.0]);
    }

    #[test]
    fn requests_and_responses_are_moved_or_convert_through_json() {
        let sum = || Sum { operands: vec![1.0, 2.0] };
        let payload = sum();
        let address = std::cell::Cell::new(std::ptr::null());
        address.set(payload.operands.as_ptr());
        let echo = |sum: Sum, reply: Reply| {
            assert_eq!(sum.operands.as_ptr(), address.get(), "nothing was copied");
            reply.answer(sum);
        };
        let Response::Typed(same) = request::<Sum, Sum>(payload, echo) else { panic!("the same type") };
        assert_eq!(same.operands.as_ptr(), address.get(), "nothing was copied");
        let json = serde_json::json!({"operands": [1.0, 2.0]});
        let echo = |value: Value, reply: Reply| reply.answer(value);
        let Response::Json(value) = request::<Value, Sum>(sum(), echo) else { panic!("JSON") };
        assert_eq!(value, json);
        let Response::Json(value) = request::<Sum, Value>(json.clone(), |sum, reply| reply.answer(sum)) else {
            panic!("JSON")
        };
        assert_eq!(value, json);
        let Response::Json(value) = request::<Other, Sum>(sum(), |other, reply| reply.answer(other)) else {
            panic!("JSON")
        };
        assert_eq!(deserialize::<Sum>(value, "it").expect("the type matches"), sum());
    }

    #[test]
    fn a_type_error_names_the_field_and_reaches_the_requester() {
        let pending = PendingRequest::<_, Value>::new(serde_json::json!({"operands": [1, "two"]}));
        let error = Message::request(pending.responder()).mark_taken().open::<Sum>().expect_err("no number");
        assert!(error.to_string().contains("operands[1]") && error.to_string().contains("Sum"), "{error}");
        assert_eq!(refused(pending), error);
    }

    fn refused<Q: Serialize + Any + Send>(pending: PendingRequest<Q, Value>) -> MessageError {
        match block_on(pending) {
            Response::Error(error) => error,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn an_unserializable_response_is_an_error() {
        let table = std::collections::BTreeMap::from([((1, 2), 3)]);
        let pending = PendingRequest::<_, Value>::new(1);
        let (_, reply) = Message::request(pending.responder()).open::<i32>().expect("a number");
        reply.answer(table);
        assert!(matches!(refused(pending), MessageError::Form(text) if text.contains("JSON")));
    }

    #[test]
    fn a_dropped_request_gets_an_error() {
        let new_request = || {
            let pending = PendingRequest::<_, Value>::new(1);
            (Message::request(pending.responder()), pending)
        };
        let (message, pending) = new_request();
        drop(message);
        assert_eq!(refused(pending), MessageError::Ended);
        let (message, pending) = new_request();
        drop(message.mark_taken());
        assert_eq!(refused(pending), MessageError::Unanswered);
        let (message, pending) = new_request();
        let message = message.mark_taken();
        let panicked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(move || {
            let _held = message;
            std::panic::resume_unwind(Box::new("boom"));
        }));
        assert!(panicked.is_err());
        assert_eq!(refused(pending), MessageError::Panicked);
    }

    #[test]
    #[allow(clippy::async_yields_async, reason = "where it is awaited is what is tested")]
    fn a_response_may_arrive_before_the_first_poll() {
        let answered = async || {
            let pending = PendingRequest::<_, i32>::for_current_task(1).await;
            let (value, reply) = Message::request(pending.responder()).mark_taken().open::<i32>().expect("a number");
            reply.answer(value + 1);
            pending
        };
        let same_task = block_on(async { answered().await.await });
        assert!(matches!(same_task, Response::Typed(2)), "{same_task:?}");
        let pending = block_on(answered());
        let other_task = block_on(pending);
        assert!(matches!(other_task, Response::Typed(2)), "{other_task:?}");
    }

    #[test]
    fn a_cancelled_request_expects_no_response() {
        let pending = PendingRequest::<_, Value>::new(1);
        let message = Message::request(pending.responder());
        assert!(message.wants_answer());
        drop(pending);
        assert!(!message.wants_answer());
        let (value, reply) = message.open::<i32>().expect("it is still there");
        assert_eq!(value, 1);
        reply.answer(2);
    }

    #[test]
    fn types_are_named_without_their_paths() {
        assert_eq!(
            (short_type_name::<Sum>(), short_type_name::<String>(), short_type_name::<u32>()),
            ("Sum", "String", "u32")
        );
        assert!(short_type_name::<Vec<std::string::String>>().starts_with("Vec<"));
    }
}
