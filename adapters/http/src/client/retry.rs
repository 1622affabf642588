//! Idempotent writes: each has a key by which the servers recognize a retry after a lost response.

use super::{RemoteClient, status};
use crate::wire::REQUEST;
use crate::wire::body::Body;
use bytes::Bytes;
use http::{HeaderValue, Method};
use steersman_application::client::{ApiError, IdempotencyKey, WriteOptions};
use steersman_domain::Key;
use steersman_domain::ports::RequestId;
use steersman_network::retries::{Failure, Next, OnUnavailable, Repeatable, Retries, WRITE_TIMEOUT};
use tokio::time::Instant;

/// Returns a new random idempotency key.
fn new_idempotency_key() -> IdempotencyKey {
    let mut bytes = [0; 8];
    let random = steersman_network::tls::provider().secure_random;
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
        let IdempotencyKey { id, told } = options.request.unwrap_or_else(new_idempotency_key);
        // The connection moves to another server by itself, for all of its requests at once.
        let mut retries = Retries::new(Repeatable::KeyedWrite, OnUnavailable::AwaitOutcome, 0);
        if let Some(age) = told {
            retries.sent_before(age);
        }
        self.0.ready().await?;
        let started = Instant::now();
        let mut last_reason = None;
        loop {
            let idempotency = IdempotencyKey { id, told: retries.age(started.elapsed()) };
            let mut request = self.request(method.clone(), path, Body::whole(body.clone()))?;
            let value =
                HeaderValue::from_str(&idempotency.to_string()).expect("the key consists of digits and letters");
            request.headers_mut().insert(REQUEST, value);
            let remaining = WRITE_TIMEOUT.saturating_sub(started.elapsed());
            let (failure, reason) = match self.round_trip(request, remaining).await {
                Ok((code, response)) if code.is_success() => return Ok(response),
                Ok((code, response)) => (Failure::Status(code.as_u16()), status::error(code, &response, key)),
                // The last attempt may have next to no time, and its timeout says less than the one before.
                Err(error) if started.elapsed() >= WRITE_TIMEOUT => {
                    (Failure::ResponseLost, last_reason.take().unwrap_or(error))
                }
                Err(error) => (Failure::ResponseLost, error),
            };
            match retries.after(failure, started.elapsed()) {
                Next::Repeat(delay) => {
                    tracing::debug!(%key, %reason, "response lost: retrying the write");
                    tokio::time::sleep(delay).await;
                }
                Next::SwitchServer => self.0.fail_over().await,
                Next::Fail => return Err(reason),
                Next::OutcomeUnknown => {
                    return Err(ApiError::Late(format!("{reason}; the outcome of this write is unknown")));
                }
            }
            last_reason = Some(reason);
        }
    }
}
