//! Idempotent writes: each has a key by which the servers recognize a retry after a lost response.

use super::{REQUEST_TIMEOUT, RemoteClient, status};
use crate::wire::REQUEST;
use crate::wire::body::Body;
use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode};
use std::time::Duration;
use steersman_application::client::{ApiError, IdempotencyKey, WriteOptions};
use steersman_domain::Key;
use steersman_domain::ports::RequestId;
use tokio::time::Instant;

/// Delay between retries of a write.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Returns a new random idempotency key.
fn new_idempotency_key() -> IdempotencyKey {
    let mut bytes = [0; 8];
    let random = rustls::crypto::ring::default_provider().secure_random;
    random.fill(&mut bytes).expect("TLS connections need random numbers too");
    IdempotencyKey { id: RequestId::new(u64::from_ne_bytes(bytes)), told: None }
}

impl RemoteClient {
    /// Sends a write, and retries it while its outcome is unknown, on other servers too. The write
    /// takes effect once.
    ///
    /// # Errors
    /// `Late` if the outcome is still unknown after 30 seconds. `Unavailable` if no server could be
    /// reached at first.
    pub(super) async fn send_idempotent(
        &self,
        method: Method,
        path: &str,
        body: impl Into<Bytes>,
        key: &Key,
        options: &WriteOptions,
    ) -> Result<Bytes, ApiError> {
        let body = body.into();
        let mut idempotency = options.request.unwrap_or_else(new_idempotency_key);
        self.0.ready().await?;
        let started = Instant::now();
        let initial_age = idempotency.told.unwrap_or_default();
        let deadline = started + REQUEST_TIMEOUT;
        let mut last_reason = None;
        loop {
            let mut request = self.request(method.clone(), path, Body::whole(body.clone()))?;
            let value =
                HeaderValue::from_str(&idempotency.to_string()).expect("the key consists of digits and letters");
            request.headers_mut().insert(REQUEST, value);
            let remaining = deadline.saturating_duration_since(Instant::now());
            let reason = match self.round_trip(request, remaining).await {
                Ok((code, response)) if code.is_success() => return Ok(response),
                Ok((code, response)) => {
                    let error = status::error(code, &response, key);
                    // A failed retry does not mean that an earlier attempt failed.
                    let outcome_unknown = code == StatusCode::GATEWAY_TIMEOUT
                        || idempotency.told.is_some() && code == StatusCode::SERVICE_UNAVAILABLE;
                    if !outcome_unknown {
                        return Err(error);
                    }
                    error
                }
                // The last attempt may have next to no time, and its timeout says less than the one before.
                Err(error) => last_reason.take_if(|_| Instant::now() >= deadline).unwrap_or(error),
            };
            if deadline.saturating_duration_since(Instant::now()) < RETRY_INTERVAL {
                return Err(ApiError::Late(format!("{reason}; the outcome of this write is unknown")));
            }
            tracing::debug!(%key, %reason, "response lost: retrying the write");
            last_reason = Some(reason);
            tokio::time::sleep(RETRY_INTERVAL).await;
            idempotency.told = Some(initial_age + started.elapsed());
        }
    }
}
