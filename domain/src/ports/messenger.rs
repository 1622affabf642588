//! Port for sending one-way messages and requests to workers. A worker is a function or process with a mailbox.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use crate::Str;
use serde_json::Value;
use std::fmt;
use std::time::Duration;

/// Type of recipient.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecipientKind {
    /// A pod.
    Pod,
    /// A service; one of its ready pods receives the message.
    Service,
}

/// Recipient of a message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Recipient {
    /// Type of the recipient.
    pub kind: RecipientKind,
    /// Namespace of the recipient.
    pub namespace: Str,
    /// Name of the recipient.
    pub name: Str,
}

impl Recipient {
    /// Creates a pod recipient.
    pub fn pod(namespace: &str, name: &str) -> Self {
        Recipient { kind: RecipientKind::Pod, namespace: namespace.into(), name: name.into() }
    }

    /// Creates a service recipient.
    pub fn service(namespace: &str, name: &str) -> Self {
        Recipient { kind: RecipientKind::Service, namespace: namespace.into(), name: name.into() }
    }

    /// Parses `NAME`, `pod/NAME` or `service/NAME` as a recipient in the given namespace. Also accepts `po`, `pods`,
    /// `svc` and `services` as prefixes.
    ///
    /// # Errors
    /// Returns a message that says what is wrong and how to fix it.
    pub fn parse(text: &str, namespace: &str) -> Result<Self, String> {
        let (kind, name) = match text.split_once('/') {
            None => (RecipientKind::Pod, text),
            Some(("pod" | "pods" | "po", name)) => (RecipientKind::Pod, name),
            Some(("service" | "services" | "svc", name)) => (RecipientKind::Service, name),
            Some((other, _)) => {
                return Err(format!("cannot send a message to a {other:?}: use NAME, pod/NAME or service/NAME"));
            }
        };
        if name.is_empty() || name.contains('/') {
            return Err(format!("invalid recipient {text:?}: use NAME, pod/NAME or service/NAME"));
        }
        Ok(Recipient { kind, namespace: namespace.into(), name: name.into() })
    }
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            RecipientKind::Pod => "pod",
            RecipientKind::Service => "service",
        };
        write!(f, "{kind} {}/{}", self.namespace, self.name)
    }
}

/// An error returned when a message is not delivered or gets no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The worker does not exist.
    #[error("worker {0} not found")]
    NotFound(Recipient),
    /// The worker is starting, stopping or waiting for a restart.
    #[error("{0} has no running worker")]
    NotReady(Recipient),
    /// The service has no ready worker.
    #[error("{0} has no ready worker")]
    NoEndpoint(Recipient),
    /// The mailbox stayed full until the timeout.
    #[error("the mailbox of {to} was full for {} ms: the worker is too slow or stuck", .waited.as_millis())]
    Full {
        /// Recipient of the message.
        to: Recipient,
        /// Time spent waiting.
        waited: Duration,
    },
    /// The response did not arrive before the timeout.
    #[error("{to} did not respond within {} ms", .waited.as_millis())]
    Deadline {
        /// Recipient of the request.
        to: Recipient,
        /// Time spent waiting.
        waited: Duration,
    },
    /// A function sent a request to itself, which would deadlock.
    #[error("{0} cannot send a request to itself: it would wait forever")]
    ToItself(Recipient),
    /// The function exited before it received the message.
    #[error("the worker exited before it received the message")]
    Ended,
    /// The function panicked while handling the message.
    #[error("the worker panicked while handling this message: see its log and its last state")]
    Panicked,
    /// The function dropped the request without responding, or exited while handling it.
    #[error("the worker dropped the request without a response")]
    Unanswered,
    /// The function responded with an error.
    #[error("{0}")]
    Refused(String),
    /// The message or the response has an unexpected type.
    #[error("{0}")]
    Form(String),
}

impl MessageError {
    /// Returns the machine-readable name of the error.
    pub fn reason(&self) -> &'static str {
        match self {
            MessageError::NotFound(_) => "NotFound",
            MessageError::NotReady(_) => "NotReady",
            MessageError::NoEndpoint(_) => "NoEndpoint",
            MessageError::Full { .. } => "Full",
            MessageError::Deadline { .. } => "Deadline",
            MessageError::ToItself(_) => "ToItself",
            MessageError::Ended => "Ended",
            MessageError::Panicked => "Panicked",
            MessageError::Unanswered => "Unanswered",
            MessageError::Refused(_) => "Refused",
            MessageError::Form(_) => "Form",
        }
    }

    /// Reconstructs an error that another process reported, from its [`reason`](Self::reason) and text. `waited` is how
    /// long the call waited.
    pub fn reported(reason: &str, text: &str, to: &Recipient, waited: Duration) -> Self {
        let to = to.clone();
        match reason {
            "NotFound" => MessageError::NotFound(to),
            "NotReady" => MessageError::NotReady(to),
            "NoEndpoint" => MessageError::NoEndpoint(to),
            "Full" => MessageError::Full { to, waited },
            "Deadline" => MessageError::Deadline { to, waited },
            "ToItself" => MessageError::ToItself(to),
            "Ended" => MessageError::Ended,
            "Panicked" => MessageError::Panicked,
            "Unanswered" => MessageError::Unanswered,
            "Form" => MessageError::Form(text.to_owned()),
            _ => MessageError::Refused(text.to_owned()),
        }
    }
}

/// Delivers messages to workers.
///
/// `timeout` covers the whole call, including waiting for space in the mailbox. A delivered message may have taken
/// effect even if the call fails. Messages are never delivered twice, and messages from one caller to one pod arrive in
/// order. Dropping the `ask` future discards the response but does not stop the work.
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait Messenger: fmt::Debug + Send + Sync + 'static {
    /// Sends a request and waits for the response.
    async fn ask(&self, to: &Recipient, value: Value, timeout: Duration) -> Result<Value, MessageError>;

    /// Sends a message and returns once it is in the mailbox.
    async fn send(&self, to: &Recipient, value: Value, timeout: Duration) -> Result<(), MessageError>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_round_trip_by_reason_and_text() {
        let to = Recipient::pod("d", "echo");
        let waited = Duration::from_secs(1);
        for error in [
            MessageError::NotFound(to.clone()),
            MessageError::NotReady(to.clone()),
            MessageError::NoEndpoint(to.clone()),
            MessageError::Full { to: to.clone(), waited },
            MessageError::Deadline { to: to.clone(), waited },
            MessageError::ToItself(to.clone()),
            MessageError::Ended,
            MessageError::Panicked,
            MessageError::Unanswered,
            MessageError::Refused("no".into()),
            MessageError::Form("no number".into()),
        ] {
            assert_eq!(MessageError::reported(error.reason(), &error.to_string(), &to, waited), error);
        }
    }

    #[test]
    fn parses_recipients() {
        for (text, expected) in [
            ("echo", Ok(Recipient::pod("d", "echo"))),
            ("po/echo", Ok(Recipient::pod("d", "echo"))),
            ("svc/echo", Ok(Recipient::service("d", "echo"))),
            ("service/echo", Ok(Recipient::service("d", "echo"))),
        ] {
            assert_eq!(Recipient::parse(text, "d"), expected, "{text}");
        }
        for bad in ["", "deployment/echo", "service/", "pod/a/b"] {
            let error = Recipient::parse(bad, "d").expect_err(bad);
            assert!(error.contains("service/NAME"), "{error}");
        }
    }
}
