//! Calls of admission webhooks.

use super::review::{Review, Subject};
use crate::admission_config::Endpoint;
use crate::status::Failure;
use crate::webhook::{ClientConfig, WebhookClient};
use http::StatusCode;
use serde_json::{Value, json};
use std::sync::atomic::Ordering;
use steersman_cel::{Access, Evaluation, Inputs};
use steersman_kubernetes::admission::{Verdict, Webhook};
use steersman_kubernetes::json_patch;

/// The reasons of a `Status` that clients act on. Others are only part of the message.
const REASONS: [&str; 16] = [
    "AlreadyExists",
    "BadRequest",
    "Conflict",
    "Expired",
    "Forbidden",
    "Gone",
    "InternalError",
    "Invalid",
    "MethodNotAllowed",
    "NotFound",
    "RequestEntityTooLarge",
    "ServerTimeout",
    "ServiceUnavailable",
    "Timeout",
    "TooManyRequests",
    "Unauthorized",
];

fn internal(cause: &str) -> Failure {
    let message = format!("Internal error occurred: {cause}");
    let details = json!({"causes": [{"message": cause}]});
    Failure { details, ..Failure::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", message) }
}

fn denial(status: &Value) -> Failure {
    let code = status["code"].as_u64().and_then(|code| StatusCode::from_u16(code.try_into().ok()?).ok());
    let reason = REASONS.into_iter().find(|reason| status["reason"] == *reason).unwrap_or_default();
    let message = status["message"].as_str().unwrap_or_default();
    Failure {
        details: status["details"].clone(),
        ..Failure::new(code.unwrap_or(StatusCode::BAD_REQUEST), reason, message)
    }
}

impl Review {
    /// Calls a webhook if its selectors and conditions match. Returns the object if it is patched.
    pub(super) async fn call_webhook(
        &self,
        endpoint: &Endpoint,
        object: &Value,
        old: &Value,
    ) -> Result<Option<Value>, Failure> {
        let webhook = &endpoint.webhook;
        if !self.selects(&webhook.matcher, object, old).await? {
            return Ok(None);
        }
        let subject = self.subject(&webhook.matcher, object, old).await?;
        if !webhook.conditions.is_empty() && !self.meets_conditions(webhook, &subject).await? {
            return Ok(None);
        }
        let name = &webhook.name;
        let Some(client) = self.server.webhook_client(|| format!("admission webhook {name}")) else { return Ok(None) };
        let verdict = match self.exchange(client, endpoint, &subject).await {
            Ok(verdict) => verdict,
            Err(error) if webhook.ignores_failure => {
                tracing::warn!(webhook = name, error, "admitting a request without its webhook");
                return Ok(None);
            }
            Err(error) => return Err(internal(&format!("failed calling webhook {name:?}: {error}"))),
        };
        self.warn(verdict.warnings);
        match (verdict.denial, verdict.patch) {
            (Some(status), _) => Err(denial(&status)),
            (None, None) => Ok(None),
            (None, Some(_)) if object.is_null() => Err(internal(&format!(
                "admission webhook {name:?} attempted to modify the object, which is not supported for this operation"
            ))),
            (None, Some(patch)) => match json_patch(&subject.object, &patch) {
                Ok(patched)
                    if patched["metadata"].is_object() == object["metadata"].is_object() && patched.is_object() =>
                {
                    self.convert(&subject.address, &self.address, patched).await.map(Some)
                }
                Ok(_) => {
                    Err(internal(&format!("the patch from admission webhook {name:?} produced an invalid object")))
                }
                Err(error) => {
                    Err(internal(&format!("the patch from admission webhook {name:?} could not be applied: {error}")))
                }
            },
        }
    }

    async fn meets_conditions(&self, webhook: &Webhook, subject: &Subject<'_>) -> Result<bool, Failure> {
        let params = &Value::Null;
        let namespace = &Value::Null;
        let inputs =
            Inputs { object: &subject.object, old_object: &subject.old, request: &subject.request, params, namespace };
        let hold = |access: &mut Access| webhook.conditions.hold(&mut Evaluation::new(inputs, &[], access));
        match self.with_authorizer(hold).await? {
            Ok(holds) => Ok(holds),
            Err(_) if webhook.ignores_failure => Ok(false),
            Err(error) => Err(self.forbidden(error)),
        }
    }

    /// Sends the review. After a timeout, writes from inside the process fail at once for as long
    /// again, so that one silent webhook cannot hold up all controllers.
    async fn exchange(
        &self,
        client: &dyn WebhookClient,
        endpoint: &Endpoint,
        subject: &Subject<'_>,
    ) -> Result<Verdict, String> {
        let api = self.server.api();
        let webhook = &endpoint.webhook;
        let now_ms = || u64::try_from(api.clock().monotonic().as_millis()).unwrap_or(u64::MAX);
        if self.is_local && now_ms() < endpoint.silent_until_ms.load(Ordering::Relaxed) {
            return Err("failed to call webhook: its last call timed out".into());
        }
        let config =
            ClientConfig::parse(&webhook.client_config).map_err(|e| format!("could not get REST client: {e}"))?;
        let uid = api.entropy().uid();
        let mut request = subject.request.clone();
        request["uid"] = uid.as_str().into();
        request["object"] = Value::clone(&subject.object);
        request["oldObject"] = Value::clone(&subject.old);
        let started = api.clock().monotonic();
        let response = client.post(api, &config, webhook.timeout, &webhook.review(request)).await;
        let has_timed_out = response.is_err() && api.clock().monotonic().saturating_sub(started) >= webhook.timeout;
        let silent_until = if has_timed_out { now_ms() + 1000 * webhook.timeout.as_secs() } else { 0 };
        endpoint.silent_until_ms.store(silent_until, Ordering::Relaxed);
        let response = response
            .map_err(|error| format!("failed to call webhook: {}", config.describe_failure(webhook.timeout, &error)))?;
        webhook.verdict(uid.as_str(), &response).map_err(|error| format!("received invalid webhook response: {error}"))
    }
}
