//! The protocol between a worker and its mailbox: one JSON object per line, in both directions.
//!
//! | Worker | Mailbox |
//! |---|---|
//! | `{"take": 1}` | `{"value": V}`, or `{"value": V, "id": 7}` if a response is expected; `{"stop": true}` |
//! | `{"answer": V, "to": 7}` or `{"error": "TEXT", "to": 7}` | |
//! | `{"ask": "service/calc", "value": V, "id": ID, "timeout": 5}` | `{"answer": V, "to": ID}` or `{"error": "TEXT", "reason": "NotFound", "to": ID}` |
//! | `{"send": "pod/echo", "value": V, "id": ID}` | the same, once it is in the other mailbox |

use serde_json::{Map, Value, json};
use std::time::Duration;
use steersman_domain::ports::MessageError;

/// Default timeout of a worker's call.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum timeout of a call, in seconds.
const MAX_TIMEOUT: f64 = 3600.0;
/// Maximum number of messages that a worker can request in advance.
const MAX_TAKEN: u64 = 1024;

/// A request of a worker.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Request {
    /// Take this many messages.
    Take(usize),
    /// Respond to the request with this ID.
    Answer(u64, Value),
    /// Respond with an error to the request with this ID.
    Refuse(u64, String),
    /// Call another worker.
    Call(Call),
}

/// A message to another worker.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Call {
    /// ID for the response to this call.
    pub(super) id: Value,
    pub(super) to: String,
    pub(super) value: Value,
    pub(super) timeout: Duration,
    /// True if a response is expected.
    pub(super) expects_reply: bool,
}

/// Parses a line of a worker.
pub(super) fn read(line: &[u8]) -> Result<Request, String> {
    let mut fields: Map<String, Value> =
        serde_json::from_slice(line).map_err(|error| format!("each line must be one JSON object: {error}"))?;
    if let Some(count) = fields.get("take") {
        let count = count.as_u64().filter(|count| (1..=MAX_TAKEN).contains(count));
        let count = count.ok_or_else(|| format!("`take` must be an integer from 1 to {MAX_TAKEN}"))?;
        return Ok(Request::Take(usize::try_from(count).unwrap_or(1)));
    }
    let request_id = || fields.get("to").and_then(Value::as_u64).ok_or("`to` must be a request ID");
    if fields.contains_key("answer") {
        let request_id = request_id()?;
        return Ok(Request::Answer(request_id, fields.remove("answer").unwrap_or_default()));
    }
    if let Some(error) = fields.get("error") {
        let text = error.as_str().map_or_else(|| error.to_string(), str::to_owned);
        return Ok(Request::Refuse(request_id()?, text));
    }
    let expects_reply = fields.contains_key("ask");
    let to = fields.remove(if expects_reply { "ask" } else { "send" });
    let Some(Value::String(to)) = to else {
        return Err(
            "each line must contain `take`, `answer`, `error`, `ask` or `send`; `ask` and `send` require a worker name"
                .to_owned(),
        );
    };
    let timeout = match fields.get("timeout") {
        None | Some(Value::Null) => TIMEOUT,
        Some(seconds) => {
            let seconds = seconds.as_f64().filter(|seconds| (0.0..=MAX_TIMEOUT).contains(seconds));
            let seconds = seconds.ok_or_else(|| format!("timeout must be from 0 to {MAX_TIMEOUT} seconds"))?;
            Duration::from_secs_f64(seconds)
        }
    };
    let mut take = |name: &str| fields.remove(name).unwrap_or_default();
    Ok(Request::Call(Call { id: take("id"), value: take("value"), to, timeout, expects_reply }))
}

fn line(value: &Value) -> String {
    format!("{value}\n")
}

/// Formats a message for the worker. With an ID, it expects a response.
pub(super) fn message(value: &Value, id: Option<u64>) -> String {
    match id {
        Some(id) => line(&json!({"value": value, "id": id})),
        None => line(&json!({"value": value})),
    }
}

/// Formats the stop message: the worker should end.
pub(super) fn stop() -> String {
    line(&json!({"stop": true}))
}

/// Formats the result of a call.
pub(super) fn call_result(id: &Value, outcome: Result<Value, MessageError>) -> String {
    line(&match outcome {
        Ok(response) => json!({"answer": response, "to": id}),
        Err(error) => json!({"error": error.to_string(), "reason": error.reason(), "to": id}),
    })
}

/// Formats the error of an invalid line.
pub(super) fn error_line(error: &str) -> String {
    line(&json!({"error": error, "reason": "BadLine"}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_as_they_are_documented() {
        let call = |id, to: &str, value, seconds, expects_reply| {
            Request::Call(Call { id, to: to.to_owned(), value, timeout: Duration::from_secs(seconds), expects_reply })
        };
        for (line, expected) in [
            (r#"{"take": 2}"#, Request::Take(2)),
            (r#"{"answer": null, "to": 7}"#, Request::Answer(7, Value::Null)),
            (r#"{"error": "no", "to": 7}"#, Request::Refuse(7, "no".into())),
            (
                r#"{"ask": "service/a", "value": 1, "id": "x", "timeout": 5}"#,
                call(json!("x"), "service/a", json!(1), 5, true),
            ),
            (r#"{"send": "b"}"#, call(Value::Null, "b", Value::Null, 30, false)),
        ] {
            assert_eq!(read(line.as_bytes()), Ok(expected), "{line}");
        }
    }

    #[test]
    fn invalid_lines_report_the_expected_format() {
        for (line, expected) in [
            ("nonsense", "one JSON object"),
            ("[1]", "one JSON object"),
            ("{}", "`take`, `answer`"),
            (r#"{"take": 0}"#, "from 1 to"),
            (r#"{"answer": 1}"#, "must be a request ID"),
            (r#"{"ask": 5}"#, "`ask` and `send` require a worker name"),
            (r#"{"ask": "a", "timeout": -1}"#, "timeout"),
        ] {
            let error = read(line.as_bytes()).expect_err(expected);
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
