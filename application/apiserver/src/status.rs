//! Errors in Kubernetes' format: a `Status` with reason, details and causes, and an HTTP code.

use http::StatusCode;
use serde_json::{Value, json};
use steersman_application::client::{ApiError, EVICTION_REFUSED};
use steersman_domain::Key;
use steersman_domain::validate::FieldError;
use steersman_kubernetes::PatchError;
use steersman_kubernetes::custom::is_type_error;

/// An error response.
#[derive(Clone, Debug, PartialEq)]
pub struct Failure {
    pub code: StatusCode,
    pub reason: &'static str,
    pub message: String,
    /// `details` of the status; null if there are none.
    pub details: Value,
    /// Token that continues the list without consistency.
    pub continuation: Option<String>,
    /// The error that it stands for, if any.
    pub cause: Option<Box<ApiError>>,
}

impl Failure {
    pub fn new(code: StatusCode, reason: &'static str, message: impl Into<String>) -> Self {
        Failure { code, reason, message: message.into(), details: Value::Null, continuation: None, cause: None }
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Failure::new(StatusCode::BAD_REQUEST, "BadRequest", message)
    }

    pub fn internal(message: impl Into<String>) -> Self {
        Failure::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", message)
    }

    pub fn forbidden(message: impl Into<String>) -> Self {
        Failure::new(StatusCode::FORBIDDEN, "Forbidden", message)
    }

    pub fn unauthorized() -> Self {
        Failure::new(StatusCode::UNAUTHORIZED, "Unauthorized", "Unauthorized")
    }

    /// The error for an unknown path. Its details are present but empty: kubectl uses them to
    /// distinguish an unserved path from a missing object, and some of its commands crash without
    /// them.
    pub fn no_such_path() -> Self {
        let message = "the server could not find the requested resource";
        Failure { details: json!({}), ..Failure::new(StatusCode::NOT_FOUND, "NotFound", message) }
    }

    pub fn method_not_allowed() -> Self {
        let message = "the server does not allow this method on the requested resource";
        Failure::new(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed", message)
    }

    pub fn unsupported_media_type(message: impl Into<String>) -> Self {
        Failure::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "UnsupportedMediaType", message)
    }

    pub fn not_acceptable() -> Self {
        let message = "only the following media types are accepted: application/json, application/yaml";
        Failure::new(StatusCode::NOT_ACCEPTABLE, "NotAcceptable", message)
    }

    pub fn not_supported(message: impl Into<String>) -> Self {
        Failure::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", message)
    }

    /// Returns an `Invalid` error for a request parameter instead of an object's field.
    pub fn invalid_parameter(name: &str, message: impl Into<String>) -> Self {
        let message = message.into();
        let mut failure =
            Failure::new(StatusCode::UNPROCESSABLE_ENTITY, "Invalid", format!("{name} is invalid: {message}"));
        failure.details = json!({"causes": [{"reason": "FieldValueInvalid", "message": message, "field": name}]});
        failure
    }

    /// Returns the error for a parameter that does not fit the type of a patch.
    pub fn invalid_patch_options(error: &FieldError) -> Self {
        let message = format!("PatchOptions.meta.k8s.io \"\" is invalid: {error}");
        let details = json!({"group": "meta.k8s.io", "kind": "PatchOptions", "causes": [cause(error)]});
        Failure { details, ..Failure::new(StatusCode::UNPROCESSABLE_ENTITY, "Invalid", message) }
    }

    /// Returns the error for the invalid body of a request that stores nothing, such as a review.
    pub fn invalid_request(group: &str, kind: &str, errors: &[FieldError]) -> Self {
        let all = errors.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let all = if errors.len() > 1 { format!("[{all}]") } else { all };
        let cause = |e: &FieldError| json!({"reason": e.kind.reason(), "message": e.message(), "field": e.path});
        let details = json!({"group": group, "kind": kind, "causes": errors.iter().map(cause).collect::<Vec<_>>()});
        let message = format!("{kind}.{group} \"\" is invalid: {all}");
        Failure { details, ..Failure::new(StatusCode::UNPROCESSABLE_ENTITY, "Invalid", message) }
    }

    /// Returns the error for a client in this process. Denials are `Forbidden`, which controllers report and retry.
    pub fn into_error(self, key: Key) -> ApiError {
        self.cause.map_or(ApiError::Forbidden { key, message: self.message }, |cause| *cause)
    }

    /// Returns the error as a `Status` object.
    pub fn status(&self) -> Value {
        let mut metadata = json!({});
        if let Some(token) = &self.continuation {
            metadata["continue"] = json!(token);
        }
        let mut status = json!({"kind": "Status", "apiVersion": "v1", "metadata": metadata, "status": "Failure",
            "message": self.message, "reason": self.reason, "code": self.code.as_u16()});
        if let Some(fields) = status.as_object_mut().filter(|_| self.reason.is_empty()) {
            fields.remove("reason");
        }
        if !self.details.is_null() {
            status["details"] = self.details.clone();
        }
        status
    }
}

/// Returns the `Status` of a successful request that has no object to return.
pub fn success(key: Option<(&Key, &str)>) -> Value {
    let mut status = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"});
    if let Some((key, uid)) = key {
        status["details"] = details(key, key.kind_names().plural);
        status["details"]["uid"] = json!(uid);
    }
    status
}

/// Returns the details. `kind` is the plural if an address failed, and the kind if an object did.
fn details(key: &Key, kind_name: &str) -> Value {
    let mut details = json!({"name": key.name.as_str(), "kind": kind_name});
    if !key.kind_names().group.is_empty() {
        details["group"] = json!(key.kind_names().group);
    }
    details
}

fn cause(error: &FieldError) -> Value {
    let reason = if is_type_error(error) { "FieldValueTypeInvalid" } else { error.kind.reason() };
    json!({"reason": reason, "message": error.message(), "field": error.path})
}

/// Returns the details that tell a client when to retry. They are empty if the delay is unknown.
fn retry_details(retry_after_secs: u32) -> Value {
    if retry_after_secs > 0 { json!({"retryAfterSeconds": retry_after_secs}) } else { json!({}) }
}

impl From<PatchError> for Failure {
    fn from(error: PatchError) -> Self {
        let message = error.to_string();
        match error {
            PatchError::Malformed(_) => Failure::bad_request(message),
            PatchError::Inapplicable(_) => Failure::new(StatusCode::UNPROCESSABLE_ENTITY, "Invalid", message),
            PatchError::TooLarge(_) => Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "RequestEntityTooLarge", message),
            PatchError::Unsupported(_) => Failure::unsupported_media_type(message),
        }
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let message = error.to_string();
        let details_of = |key: &Key| details(key, key.kind_names().plural);
        let with = |code, reason, message: String, details| Failure { details, ..Failure::new(code, reason, message) };
        let original = Some(Box::new(error.clone()));
        let failure = match error {
            ApiError::NotFound(key) => with(StatusCode::NOT_FOUND, "NotFound", message, details_of(&key)),
            ApiError::AlreadyExists(key) => with(StatusCode::CONFLICT, "AlreadyExists", message, details_of(&key)),
            ApiError::Conflict { key, .. } => with(StatusCode::CONFLICT, "Conflict", message, details_of(&key)),
            ApiError::Forbidden { key, .. } | ApiError::QuotaExceeded { key, .. } => {
                with(StatusCode::FORBIDDEN, "Forbidden", message, details_of(&key))
            }
            ApiError::NamespaceTerminating(key) => {
                let mut details = details_of(&key);
                let cause = format!("namespace {} is being terminated", key.namespace);
                details["causes"] =
                    json!([{"reason": "NamespaceTerminating", "message": cause, "field": "metadata.namespace"}]);
                with(StatusCode::FORBIDDEN, "Forbidden", message, details)
            }
            ApiError::Invalid { key, errors } => {
                let mut details = details(&key, key.kind_names().kind);
                details["causes"] = errors.iter().map(cause).collect();
                with(StatusCode::UNPROCESSABLE_ENTITY, "Invalid", message, details)
            }
            ApiError::ResourceVersionTooLarge(_) => {
                let causes = json!([{"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}]);
                let details = json!({"causes": causes, "retryAfterSeconds": 1});
                with(StatusCode::GATEWAY_TIMEOUT, "Timeout", message, details)
            }
            ApiError::BadRequest(_) => Failure::bad_request(message),
            ApiError::Expired(_) => Failure::new(StatusCode::GONE, "Expired", message),
            ApiError::TooManyRequests { retry_after_secs, .. } => {
                with(StatusCode::TOO_MANY_REQUESTS, "TooManyRequests", message, retry_details(retry_after_secs))
            }
            ApiError::EvictionRefused { cause, retry_after_secs } => {
                let mut details = retry_details(retry_after_secs);
                details["causes"] = json!([{"reason": "DisruptionBudget", "message": cause}]);
                with(StatusCode::TOO_MANY_REQUESTS, "TooManyRequests", EVICTION_REFUSED.to_owned(), details)
            }
            ApiError::Unavailable(_) => {
                let details = json!({"retryAfterSeconds": 1});
                with(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", message, details)
            }
            // No `retryAfterSeconds`: clients would repeat a write that may have taken effect.
            ApiError::Late(_) => Failure::new(StatusCode::GATEWAY_TIMEOUT, "Timeout", message),
            ApiError::MultipleDisruptionBudgets => Failure::new(StatusCode::INTERNAL_SERVER_ERROR, "", message),
            ApiError::NotSupported(_) => Failure::not_supported(message),
            ApiError::Unauthorized(_) => Failure { message, ..Failure::unauthorized() },
        };
        Failure { cause: original, ..failure }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Kind;
    use steersman_domain::validate::{FieldError, FieldErrorKind};

    #[test]
    fn a_missing_object_is_named_by_its_resource() {
        let status = Failure::from(ApiError::NotFound(Key::new(Kind::Deployment, "d", "web"))).status();
        assert_eq!(status["message"], "deployments.apps \"web\" not found");
        assert_eq!(status["details"], json!({"name": "web", "group": "apps", "kind": "deployments"}));
        assert_eq!((&status["reason"], &status["code"]), (&json!("NotFound"), &json!(404)));
    }

    #[test]
    fn specific_errors_have_the_status_that_kubernetes_sends() {
        let refused = |retry_after_secs| ApiError::EvictionRefused { cause: "Too few pods".into(), retry_after_secs };
        let eviction = "Cannot evict pod as it would violate the pod's disruption budget.";
        let budget = json!([{"reason": "DisruptionBudget", "message": "Too few pods"}]);
        let terminating = "pods \"a\" is forbidden: unable to create new content in namespace d because it is being \
                           terminated";
        let namespace = json!([{"reason": "NamespaceTerminating", "message": "namespace d is being terminated",
            "field": "metadata.namespace"}]);
        let revision = json!([{"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}]);
        let several =
            "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
        for (error, code, reason, message, details) in [
            (refused(0), 429, "TooManyRequests", eviction, json!({"causes": budget})),
            (refused(10), 429, "TooManyRequests", eviction, json!({"retryAfterSeconds": 10, "causes": budget})),
            (
                ApiError::NamespaceTerminating(Key::new(Kind::Pod, "d", "a")),
                403,
                "Forbidden",
                terminating,
                json!({"name": "a", "kind": "pods", "causes": namespace}),
            ),
            (
                ApiError::ResourceVersionTooLarge("9, current: 3".into()),
                504,
                "Timeout",
                "Too large resource version: 9, current: 3",
                json!({"causes": revision, "retryAfterSeconds": 1}),
            ),
            (ApiError::MultipleDisruptionBudgets, 500, "", several, Value::Null),
        ] {
            let failure = Failure::from(error);
            assert_eq!((failure.code.as_u16(), failure.reason, failure.message.as_str()), (code, reason, message));
            assert_eq!(failure.details, details);
        }
    }

    #[test]
    fn the_message_does_not_change_the_status() {
        let failure = Failure::from(ApiError::BadRequest("Too large resource version: 9".into()));
        assert_eq!(failure.code, StatusCode::BAD_REQUEST);
        let message = "because it is being terminated".into();
        let failure = Failure::from(ApiError::Forbidden { key: Key::new(Kind::Pod, "d", "a"), message });
        assert_eq!(failure.details, json!({"name": "a", "kind": "pods"}));
    }

    #[test]
    fn every_field_error_becomes_a_cause() {
        let error =
            FieldError::new(FieldErrorKind::Invalid, "spec.replicas", "must be greater than or equal to 0").value(-1);
        let status =
            Failure::from(ApiError::Invalid { key: Key::new(Kind::Pod, "d", "a"), errors: vec![error] }).status();
        assert_eq!(
            status["details"]["causes"],
            json!([{"reason": "FieldValueInvalid", "field": "spec.replicas",
                "message": "Invalid value: -1: must be greater than or equal to 0"}])
        );
        assert_eq!(status["code"], 422);
    }
}
