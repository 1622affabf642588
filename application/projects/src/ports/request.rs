//! A request to the API.

use bytes::Bytes;
use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

/// The query parameter for a resource version.
const RESOURCE_VERSION: &str = "resourceVersion";
const RESOURCE_VERSION_MATCH: &str = "resourceVersionMatch";

/// An API request.
#[derive(Debug, Clone)]
pub struct ApiRequest {
    pub method: Method,
    /// The path, without the query. See [`ApiRequest::target`].
    pub path: String,
    query: Vec<(&'static str, String)>,
    pub accept: &'static str,
    /// The content type and the content.
    pub body: Option<(&'static str, Bytes)>,
    /// True if the request carries an idempotency key, so that servers apply it once however often
    /// it is sent.
    pub is_idempotent: bool,
}

impl ApiRequest {
    fn new(method: Method, path: impl Into<String>) -> Self {
        Self {
            method,
            path: path.into(),
            query: Vec::new(),
            accept: "application/json",
            body: None,
            is_idempotent: false,
        }
    }

    /// Creates a request that reads a path.
    pub fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path)
    }

    /// Makes the write idempotent: the client retries it when the response is lost.
    pub fn idempotent(self) -> Self {
        Self { is_idempotent: true, ..self }
    }

    /// Creates a request that creates an object below a path.
    pub fn post(path: impl Into<String>, body: &Value) -> Self {
        Self::new(Method::POST, path).body("application/json", body)
    }

    /// Creates a request that posts bytes as they are.
    pub fn post_bytes(path: impl Into<String>, content_type: &'static str, body: Bytes) -> Self {
        Self { body: Some((content_type, body)), ..Self::new(Method::POST, path) }
    }

    /// Creates a request that patches a path; `content_type` selects the patch type.
    pub fn patch(path: impl Into<String>, content_type: &'static str, body: &Value) -> Self {
        Self::new(Method::PATCH, path).body(content_type, body)
    }

    /// Creates a request that deletes a path, with `DeleteOptions`.
    pub fn delete(path: impl Into<String>, options: &Value) -> Self {
        Self::new(Method::DELETE, path).body("application/json", options)
    }

    fn body(mut self, content_type: &'static str, body: &Value) -> Self {
        self.body = Some((content_type, Bytes::from(body.to_string())));
        self
    }

    /// Adds a query parameter, unless its value is empty.
    pub fn query(mut self, name: &'static str, value: impl Into<String>) -> Self {
        let value = value.into();
        if !value.is_empty() {
            self.query.push((name, value));
        }
        self
    }

    /// Adds a query parameter once for each value, also for empty ones.
    pub fn queries(mut self, name: &'static str, values: Vec<String>) -> Self {
        self.query.extend(values.into_iter().map(|value| (name, value)));
        self
    }

    /// Reads the state at a revision; an empty one means now.
    pub fn at(self, revision: &str) -> Self {
        if revision.is_empty() {
            self
        } else {
            self.query(RESOURCE_VERSION, revision).query(RESOURCE_VERSION_MATCH, "Exact")
        }
    }

    /// Asks a Steersman server to hide the values of Secrets that the user cannot know in logs and messages.
    pub fn hide_secrets(self, is_hiding: bool) -> Self {
        self.query("hideSecrets", if is_hiding { "true" } else { "" })
    }

    /// Requests the next chunk of a list. The continue token includes the revision.
    pub(crate) fn continue_from(mut self, next: &str) -> Self {
        if !next.is_empty() {
            self.query.retain(|(name, _)| ![RESOURCE_VERSION, RESOURCE_VERSION_MATCH].contains(name));
        }
        self.query("continue", next)
    }

    /// Sets the `Accept` header.
    pub fn accept(mut self, accept: &'static str) -> Self {
        self.accept = accept;
        self
    }

    /// Returns the path with the encoded query.
    pub fn target(&self) -> String {
        let mut target = self.path.clone();
        for (at, (name, value)) in self.query.iter().enumerate() {
            target.push(if at == 0 { '?' } else { '&' });
            target.push_str(name);
            target.push('=');
            encode(value, &mut target);
        }
        target
    }
}

/// Percent-encodes all but the unreserved characters of RFC 3986.
pub fn encode(text: &str, into: &mut String) {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    into.extend(utf8_percent_encode(text, ESCAPED));
}
