//! Messages to functions: `POST …/pods/NAME/ask` and `…/services/NAME/send`, with the value as the
//! JSON body. `ask` returns the function's response.

use crate::call::Call;
use crate::wire::body::Body;
use crate::wire::error::json_response;
use http::{Response, StatusCode};
use serde_json::{Value, json};
use std::time::Duration;
use steersman_apiserver::address::Address;
use steersman_apiserver::status::Failure;
use steersman_application::client::Client as _;
use steersman_domain::Kind;
use steersman_domain::ports::{MessageError, Recipient, RecipientKind};

/// Default timeout of a message.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum timeout that a request can set.
const MAX_TIMEOUT: Duration = Duration::from_secs(3600);

impl Call<'_> {
    /// Delivers a message, and for `ask` waits for the response.
    pub(crate) async fn message(self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        let key = address.key().ok_or_else(Failure::no_such_path)?;
        let kind = if key.kind == Kind::Service { RecipientKind::Service } else { RecipientKind::Pod };
        let to = Recipient { kind, namespace: key.namespace.clone(), name: key.name.clone() };
        let timeout = self.message_timeout()?;
        let bytes = body.read().await?;
        let value: Value = serde_json::from_slice(&bytes)
            .map_err(|error| Failure::bad_request(format!("the body is not valid JSON: {error}")))?;
        let messenger = self.service.config().messenger.clone();
        let messenger = messenger.ok_or_else(|| Failure::not_supported("this server does not run functions"))?;
        // Returns "not found" if the object does not exist.
        self.api().get(&key).await?;
        let result = match address.subresource.as_str() {
            "ask" => messenger.ask(&to, value, timeout).await,
            _ => messenger.send(&to, value, timeout).await.map(|()| json!({})),
        };
        match result {
            // The function may run on another server.
            Err(error @ (MessageError::NotFound(_) | MessageError::NotReady(_) | MessageError::NoEndpoint(_))) => {
                self.forward_to_any(bytes, failure(error)).await
            }
            result => Ok(json_response(StatusCode::OK, &result.map_err(failure)?)),
        }
    }

    fn message_timeout(&self) -> Result<Duration, Failure> {
        let Some(millis) = self.query.number("withinMilliseconds")? else { return Ok(DEFAULT_TIMEOUT) };
        let timeout = u64::try_from(millis).ok().map(Duration::from_millis).filter(|timeout| *timeout <= MAX_TIMEOUT);
        timeout.ok_or_else(|| {
            let max = MAX_TIMEOUT.as_millis();
            Failure::bad_request(format!("withinMilliseconds is {millis}: it must be from 0 to {max}"))
        })
    }
}

fn failure(error: MessageError) -> Failure {
    let message = error.to_string();
    let cause = error.reason();
    let (code, reason) = match error {
        MessageError::NotFound(_) | MessageError::NotReady(_) | MessageError::NoEndpoint(_) => {
            (StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable")
        }
        MessageError::Full { .. } => (StatusCode::TOO_MANY_REQUESTS, "TooManyRequests"),
        MessageError::Deadline { .. } => (StatusCode::GATEWAY_TIMEOUT, "Timeout"),
        MessageError::Form(_) | MessageError::ToItself(_) => (StatusCode::BAD_REQUEST, "BadRequest"),
        MessageError::Refused(_) => (StatusCode::UNPROCESSABLE_ENTITY, "Refused"),
        MessageError::Ended | MessageError::Panicked | MessageError::Unanswered => {
            (StatusCode::INTERNAL_SERVER_ERROR, "InternalError")
        }
    };
    let details = json!({"causes": [{"reason": cause, "message": message}]});
    Failure { details, ..Failure::new(code, reason, message) }
}
