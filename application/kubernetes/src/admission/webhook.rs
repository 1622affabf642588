//! Webhooks, and the `AdmissionReview` that they receive and return.

use super::conditions::{Conditions, Sources};
use super::matching::Matcher;
use super::request::{items, text};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_cel::Compiler;
use steersman_domain::Str;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::views::decode;
use steersman_domain::views::extensions::WebhookSpec;

/// The versions of `AdmissionReview`.
pub(super) const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];

/// One webhook of a configuration.
#[derive(Debug)]
pub struct Webhook {
    /// The name in messages.
    pub name: String,
    /// The `clientConfig`.
    pub client_config: Value,
    /// Rules and selectors.
    pub matcher: Matcher,
    /// The `matchConditions`.
    pub conditions: Conditions,
    /// True if a failed call admits the request.
    pub ignores_failure: bool,
    /// True if the webhook is called again after later ones have changed the object.
    pub is_reinvoked: bool,
    /// Time limit of a call.
    pub timeout: Duration,
    is_mutating: bool,
    review_version: &'static str,
}

/// The valid response of a webhook.
#[derive(Debug)]
pub struct Verdict {
    /// The `Status` of a denial, with a code of 400 or more and the complete message.
    pub denial: Option<Value>,
    /// A JSON patch that is not empty.
    pub patch: Option<Value>,
    /// Warnings for the client.
    pub warnings: Vec<String>,
}

impl Webhook {
    /// Reads the webhooks of a configuration, and adds the errors of their expressions to `errors`.
    pub fn list(configuration: &Value, errors: &mut Vec<FieldError>) -> Vec<Webhook> {
        let webhooks = items(&configuration["webhooks"]);
        let is_mutating = configuration["kind"] == "MutatingWebhookConfiguration";
        let mut conditions = Vec::new();
        if webhooks.iter().any(|webhook| !items(&webhook["matchConditions"]).is_empty()) {
            let compiled = Compiler::run(false, |compiler| {
                let mut sources = Sources { compiler, errors };
                let paths = (0..).map(|index| format!("webhooks[{index}]"));
                conditions.extend(webhooks.iter().zip(paths).map(|(webhook, path)| sources.conditions(webhook, &path)));
            });
            errors.extend(compiled.err().map(|error| FieldError::new(FieldErrorKind::Invalid, "webhooks", error)));
        }
        conditions.resize_with(webhooks.len(), Conditions::default);
        let webhooks = webhooks.iter().zip(conditions);
        webhooks.map(|(webhook, conditions)| Webhook::new(webhook, conditions, is_mutating)).collect()
    }

    fn new(webhook: &Value, conditions: Conditions, is_mutating: bool) -> Self {
        let spec: WebhookSpec = decode(webhook);
        let known = |version: &Str| REVIEW_VERSIONS.into_iter().find(|known| version == known);
        Webhook {
            matcher: Matcher::of_webhook(webhook),
            conditions,
            ignores_failure: spec.ignores_failure(),
            is_reinvoked: spec.is_reinvoked(),
            timeout: Duration::from_secs(spec.timeout_seconds.unwrap_or(10).clamp(1, 30)),
            is_mutating,
            review_version: spec.admission_review_versions.iter().find_map(known).unwrap_or("v1"),
            name: spec.name,
            client_config: spec.client_config.json,
        }
    }

    fn api_version(&self) -> String {
        format!("admission.k8s.io/{}", self.review_version)
    }

    /// Returns the `AdmissionReview` for a complete `AdmissionRequest`.
    pub fn review(&self, request: Value) -> Value {
        let mut review = json!({"apiVersion": self.api_version(), "kind": "AdmissionReview"});
        review["request"] = request;
        review
    }

    /// Reads the response to the review with this `uid`.
    ///
    /// # Errors
    /// If the response is malformed, which counts as a failed call.
    pub fn verdict(&self, uid: &str, review: &Value) -> Result<Verdict, String> {
        let response = &review["response"];
        if !response.is_object() {
            return Err("webhook response was absent".into());
        }
        if self.review_version == "v1" {
            self.check_strictly(uid, review)?;
        }
        let warnings = items(&response["warnings"]).iter().map(|warning| text(warning).to_owned()).collect();
        if response["allowed"] != true {
            return Ok(Verdict { denial: Some(self.denial(&response["status"])), patch: None, warnings });
        }
        let patch = match text(&response["patch"]) {
            encoded if encoded.is_empty() || !self.is_mutating => None,
            encoded => {
                let bytes =
                    STANDARD.decode(encoded).map_err(|error| format!("response.patch is not base64: {error}"))?;
                let operations: Option<Vec<Value>> =
                    serde_json::from_slice(&bytes).map_err(|error| format!("received undecodable patch: {error}"))?;
                operations.filter(|operations| !operations.is_empty()).map(Value::Array)
            }
        };
        Ok(Verdict { denial: None, patch, warnings })
    }

    fn check_strictly(&self, uid: &str, review: &Value) -> Result<(), String> {
        let response = &review["response"];
        let version = text(&review["apiVersion"]);
        let kind = text(&review["kind"]);
        if text(&response["uid"]) != uid {
            return Err(format!("expected response.uid={uid:?}, got {:?}", text(&response["uid"])));
        }
        if version != self.api_version() || kind != "AdmissionReview" {
            let found = if version.contains('/') { version.to_owned() } else { format!("/{version}") };
            let expected = self.api_version();
            return Err(format!(
                "expected webhook response of {expected}, Kind=AdmissionReview, got {found}, Kind={kind}"
            ));
        }
        match (self.is_mutating, !text(&response["patch"]).is_empty(), response["patchType"].as_str()) {
            (_, false, None) | (true, true, Some("JSONPatch")) => Ok(()),
            (false, true, _) => Err("validating webhook may not return response.patch".into()),
            (false, false, Some(_)) => Err("validating webhook may not return response.patchType".into()),
            (true, true, None) => Err("webhook returned response.patch but not response.patchType".into()),
            (true, false, Some(_)) => Err("webhook returned response.patchType but not response.patch".into()),
            (true, true, Some(other)) => Err(format!("unsupported patch type {other:?}")),
        }
    }

    fn denial(&self, status: &Value) -> Value {
        let denied = format!("admission webhook {:?} denied the request", self.name);
        let message = match (text(&status["message"]), text(&status["reason"])) {
            ("", "") => format!("{denied} without explanation"),
            ("", explanation) | (explanation, _) => format!("{denied}: {explanation}"),
        };
        let code = status["code"].as_u64().filter(|code| (400..600).contains(code)).unwrap_or(400);
        let details = Some(&status["details"]).filter(|details| details.is_object());
        json!({"code": code, "message": message, "reason": text(&status["reason"]), "details": details})
    }
}
