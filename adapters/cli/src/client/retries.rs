//! The attempts of one request, by the rules of [`steersman_network::retries`].

use super::{ApiRequest, HttpTransport, StatusError};
use hyper::body::Incoming;
use hyper::{Method, Response};
use steersman_application::client::IdempotencyKey;
use steersman_domain::ports::RequestId;
use steersman_network::retries::{Failure, Next, OnUnavailable, Repeatable, Retries};
use tokio::time::Instant;

/// Reason why a request got no successful response.
pub(super) enum AttemptError {
    /// No server received the request.
    NotSent(anyhow::Error),
    /// The request was sent and may have been applied.
    ResponseLost(anyhow::Error),
    /// The server responded with an error.
    Status(StatusError),
}

impl AttemptError {
    fn failure(&self) -> Failure {
        match self {
            AttemptError::NotSent(_) => Failure::NotSent,
            AttemptError::ResponseLost(_) => Failure::ResponseLost,
            AttemptError::Status(status) => Failure::Status(status.code),
        }
    }

    pub(super) fn into_error(self) -> anyhow::Error {
        match self {
            AttemptError::NotSent(error) | AttemptError::ResponseLost(error) => error,
            AttemptError::Status(status) => status.into(),
        }
    }
}

pub(super) struct Attempts<'a> {
    http: &'a HttpTransport,
    call: &'a ApiRequest,
    /// Idempotency key of a write.
    request_id: Option<RequestId>,
    retries: Retries,
    started: Instant,
}

impl<'a> Attempts<'a> {
    pub(super) fn new(http: &'a HttpTransport, call: &'a ApiRequest) -> Self {
        let request_id = if call.is_idempotent { getrandom::u64().ok().map(RequestId::new) } else { None };
        let repeatable = match request_id {
            Some(_) => Repeatable::KeyedWrite,
            None if call.method == Method::GET => Repeatable::Read,
            None => Repeatable::Never,
        };
        let retries = Retries::new(repeatable, OnUnavailable::AskOthers, http.connectors.len() - 1);
        Attempts { http, call, request_id, retries, started: Instant::now() }
    }

    /// Returns the response once its headers have arrived.
    pub(super) async fn response(&mut self) -> anyhow::Result<Response<Incoming>> {
        loop {
            let told = self.retries.age(self.started.elapsed());
            match self.http.attempt(self.call, self.request_id.map(|id| IdempotencyKey { id, told })).await {
                Ok(response) => return Ok(response),
                Err(error) => self.prepare_retry(error).await?,
            }
        }
    }

    /// Returns `Ok` if another attempt makes sense, else the final error.
    pub(super) async fn prepare_retry(&mut self, error: AttemptError) -> anyhow::Result<()> {
        match self.retries.after(error.failure(), self.started.elapsed()) {
            Next::Repeat(delay) => tokio::time::sleep(delay).await,
            Next::SwitchServer => self.http.switch_server(),
            Next::Fail => return Err(error.into_error()),
            Next::OutcomeUnknown => return Err(error.into_error().context("the outcome of this request is unknown")),
        }
        Ok(())
    }
}
