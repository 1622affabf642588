//! Error responses from the server.

use http::StatusCode;
use serde_json::Value;
use std::fmt;

/// An error response of the server, read from its `Status`.
#[derive(Debug, Clone)]
pub struct StatusError {
    /// The HTTP status.
    pub code: u16,
    /// Machine-readable reason, such as `NotFound`.
    pub reason: String,
    pub message: String,
}

impl fmt::Display for StatusError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.reason.is_empty() {
            write!(f, "Error from server: {} (status {})", self.message, self.code)
        } else {
            write!(f, "Error from server ({}): {}", self.reason, self.message)
        }
    }
}

impl std::error::Error for StatusError {}

impl StatusError {
    /// Parses an error response. A body that is not a `Status` becomes the message.
    pub fn parse(code: StatusCode, body: &[u8]) -> Self {
        let status: Value = serde_json::from_slice(body).unwrap_or_default();
        let reason = status["reason"].as_str().unwrap_or_default().to_owned();
        let mut message = status["message"].as_str().unwrap_or_default().to_owned();
        if message.is_empty() {
            let body = String::from_utf8_lossy(body);
            let body = body.trim();
            message = if body.is_empty() { code.to_string() } else { body.chars().take(500).collect() };
        }
        Self { code: code.as_u16(), reason, message }
    }

    /// Converts a `Status` object, as watches deliver it.
    pub(crate) fn from_status(status: &Value) -> Self {
        let code = status["code"].as_u64().and_then(|code| u16::try_from(code).ok());
        let code = code.and_then(|code| StatusCode::from_u16(code).ok()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        Self::parse(code, status.to_string().as_bytes())
    }
}
