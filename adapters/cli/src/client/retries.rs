//! Retries of a request. The client moves to another server if one is gone or cannot serve. It
//! retries a write with a lost response under the same idempotency key, so that the servers apply
//! it once.

use super::{Api, ApiRequest, StatusError};
use hyper::body::Incoming;
use hyper::{Method, Response};
use std::time::Duration;
use steersman_application::client::IdempotencyKey;
use steersman_domain::ports::RequestId;
use tokio::time::Instant;

/// Time limit for retries of a write whose response was lost.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay between these retries.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Reason why a request got no successful response.
pub(super) enum AttemptError {
    /// No server received the request.
    NotSent(anyhow::Error),
    /// The request was sent and may have been applied.
    ResponseLost(anyhow::Error),
    /// The server responded with an error.
    Status(StatusError),
}

pub(super) struct Retries<'a> {
    api: &'a Api,
    call: &'a ApiRequest,
    /// Idempotency key of a write.
    request_id: Option<RequestId>,
    /// True if an earlier attempt may have been applied.
    may_be_applied: bool,
    /// Number of servers that were not tried yet.
    untried_servers: usize,
    started: Instant,
}

impl<'a> Retries<'a> {
    pub(super) fn new(api: &'a Api, call: &'a ApiRequest) -> Self {
        let request_id = call.is_idempotent.then(|| getrandom::u64().ok().map(RequestId::new)).flatten();
        Retries {
            api,
            call,
            request_id,
            may_be_applied: false,
            untried_servers: api.connectors.len() - 1,
            started: Instant::now(),
        }
    }

    /// Returns the response once its headers have arrived.
    pub(super) async fn response(&mut self) -> anyhow::Result<Response<Incoming>> {
        loop {
            let first_sent = self.may_be_applied.then(|| self.started.elapsed());
            match self.api.attempt(self.call, self.request_id.map(|id| IdempotencyKey { id, told: first_sent })).await {
                Ok(response) => return Ok(response),
                Err(failure) => self.prepare_retry(failure).await?,
            }
        }
    }

    /// Returns `Ok` if another attempt makes sense, else the final error.
    pub(super) async fn prepare_retry(&mut self, failure: AttemptError) -> anyhow::Result<()> {
        let may_retry = self.call.method == Method::GET || self.request_id.is_some();
        let (error, is_lost) = match failure {
            AttemptError::NotSent(error) => (error, self.may_be_applied),
            AttemptError::ResponseLost(error) => (error, true),
            AttemptError::Status(status) => {
                let is_unavailable = matches!(status.code, 503 | 504);
                self.may_be_applied |= status.code == 504;
                if is_unavailable && may_retry && self.untried_servers > 0 {
                    self.untried_servers -= 1;
                    self.api.switch_server();
                    return Ok(());
                }
                return Err(status.into());
            }
        };
        if !(is_lost && may_retry) {
            return Err(error);
        }
        match self.request_id {
            Some(_) if self.started.elapsed() < RETRY_TIMEOUT => {}
            Some(_) => return Err(error.context("the outcome of this request is unknown")),
            None if self.untried_servers > 0 => self.untried_servers -= 1,
            None => return Err(error),
        }
        self.may_be_applied = true;
        tokio::time::sleep(RETRY_INTERVAL).await;
        Ok(())
    }
}
