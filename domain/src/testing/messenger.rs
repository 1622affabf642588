//! Conformance suite for messengers.

use super::wait_for;
use crate::ports::{Clock, MessageError, Messenger, Recipient};
use serde_json::{Value, json};
use std::time::Duration;

/// Recipients for test messages.
#[derive(Clone, Debug)]
pub struct TestRecipients {
    /// Responds to every message with the same value.
    pub echo: Recipient,
    /// Accepts messages but never responds.
    pub silent: Recipient,
    /// Does not exist.
    pub nobody: Recipient,
}

const SHORT: Duration = Duration::from_millis(100);
const LONG: Duration = Duration::from_secs(20);

/// Runs all cases.
///
/// # Panics
/// Panics with an explanation if the messenger does not conform.
pub async fn conformance(messenger: &dyn Messenger, clock: &dyn Clock, recipients: &TestRecipients) {
    for value in [json!("text\nof two lines"), json!({"a": [1, 2.5, null]}), Value::Null, json!("x".repeat(100_000))] {
        let response = wait_for(clock, "a response", messenger.ask(&recipients.echo, value.clone(), LONG)).await;
        assert_eq!(response, Ok(value), "the echo differs from the request");
    }
    for number in 0..20 {
        let response = wait_for(clock, "a response", messenger.ask(&recipients.echo, json!(number), LONG)).await;
        assert_eq!(response, Ok(json!(number)), "responses match their requests");
    }
    let sent = wait_for(clock, "the delivery of a message", messenger.send(&recipients.echo, json!(1), LONG)).await;
    assert_eq!(sent, Ok(()), "one-way messages are accepted too");
    let started = clock.monotonic();
    let late = wait_for(clock, "a timeout", messenger.ask(&recipients.silent, json!(1), SHORT)).await;
    assert_eq!(late, Err(MessageError::Deadline { to: recipients.silent.clone(), waited: SHORT }), "it never responds");
    assert!(clock.monotonic().saturating_sub(started) >= SHORT, "the request timed out early");
    for result in [
        wait_for(clock, "a refusal", messenger.ask(&recipients.nobody, json!(1), SHORT)).await.map(drop),
        wait_for(clock, "a refusal", messenger.send(&recipients.nobody, json!(1), SHORT)).await,
    ] {
        assert_eq!(result, Err(MessageError::NotFound(recipients.nobody.clone())), "the recipient does not exist");
    }
}
