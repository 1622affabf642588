//! Converts `Status` responses to errors.

use http::StatusCode;
use serde_json::Value;
use steersman_application::client::ApiError;
use steersman_domain::Key;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_driver::api::SEVERAL_BUDGETS;

const KINDS: &[FieldErrorKind] = &[
    FieldErrorKind::Required,
    FieldErrorKind::Invalid,
    FieldErrorKind::NotSupported,
    FieldErrorKind::Duplicate,
    FieldErrorKind::Forbidden,
    FieldErrorKind::TooLong,
    FieldErrorKind::TooMany,
    FieldErrorKind::NotFound,
];

/// Returns the error for a response with this code and body. `key` is the object of the request.
pub(crate) fn error(code: StatusCode, body: &[u8], key: &Key) -> ApiError {
    let status: Value = serde_json::from_slice(body).unwrap_or_default();
    let message = match status["message"].as_str() {
        Some(message) => message.to_owned(),
        None => format!("the server responded with {code}"),
    };
    // Errors that name their object add the name when they are displayed.
    let text_after = |phrase: &str| message.split_once(phrase).map_or(message.clone(), |(_, rest)| rest.to_owned());
    match (status["reason"].as_str().unwrap_or_default(), code.as_u16()) {
        ("NotFound", _) if concerns_object(&status, key) => ApiError::NotFound(key.clone()),
        ("AlreadyExists", _) => ApiError::AlreadyExists(key.clone()),
        ("Conflict", _) => ApiError::Conflict { key: key.clone(), message: text_after("\": ") },
        ("Forbidden", _) => ApiError::Forbidden { key: key.clone(), message: text_after("is forbidden: ") },
        ("Invalid", _) if !causes(&status).is_empty() => {
            ApiError::Invalid { key: key.clone(), errors: causes(&status) }
        }
        ("Unauthorized", _) | (_, 401) => ApiError::Unauthorized(message),
        ("Expired" | "Gone", _) | (_, 410) => ApiError::Expired(message),
        ("TooManyRequests", _) | (_, 429) => {
            let secs = status["details"]["retryAfterSeconds"].as_u64().and_then(|s| u32::try_from(s).ok());
            // A refused eviction has its reason in the cause.
            let cause = status["details"]["causes"][0]["message"].as_str().filter(|cause| !message.ends_with(cause));
            let message = cause.map_or_else(|| message.clone(), |cause| format!("{message} {cause}"));
            ApiError::TooManyRequests { message, retry_after_secs: secs.unwrap_or(0) }
        }
        (_, 500) if message == SEVERAL_BUDGETS => ApiError::NotSupported(message),
        (_, 501) => ApiError::NotSupported(message),
        (_, 504) => ApiError::Late(message),
        (_, 400..=499) => ApiError::BadRequest(message),
        _ => ApiError::Unavailable(message),
    }
}

/// Returns whether a "not found" concerns the requested object, and not, for example, its
/// namespace.
fn concerns_object(status: &Value, key: &Key) -> bool {
    status["details"]["name"].as_str() == Some(key.name.as_str())
        && status["details"]["kind"].as_str() == Some(key.kind_names().plural)
}

fn causes(status: &Value) -> Vec<FieldError> {
    let causes = status["details"]["causes"].as_array().map_or(&[][..], Vec::as_slice);
    causes
        .iter()
        .map(|cause| {
            let reason = cause["reason"].as_str().unwrap_or_default();
            let kind = KINDS.iter().copied().find(|k| k.reason() == reason).unwrap_or(FieldErrorKind::Invalid);
            let message = cause["message"].as_str().unwrap_or_default();
            let detail = message.strip_prefix(kind.phrase()).unwrap_or(message).trim_start_matches(": ");
            FieldError::new(kind, cause["field"].as_str().unwrap_or_default(), detail)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_apiserver::status::Failure;
    use steersman_domain::Kind;

    #[test]
    fn errors_round_trip() {
        let key = Key::new(Kind::Deployment, "d", "web");
        let breach = FieldError::new(FieldErrorKind::Required, "spec.selector", "say which");
        for sent in [
            ApiError::NotFound(key.clone()),
            ApiError::AlreadyExists(key.clone()),
            ApiError::Conflict { key: key.clone(), message: "it has changed".into() },
            ApiError::Forbidden { key: key.clone(), message: "no".into() },
            ApiError::Invalid { key: key.clone(), errors: vec![breach] },
            ApiError::BadRequest("what?".into()),
            ApiError::Expired("too old".into()),
            ApiError::TooManyRequests { message: "later".into(), retry_after_secs: 3 },
            ApiError::Unavailable("away".into()),
            ApiError::Late("perhaps".into()),
            ApiError::NotSupported("not here".into()),
            ApiError::Unauthorized("who?".into()),
        ] {
            let failure = Failure::from(sent.clone());
            assert_eq!(error(failure.code, failure.status().to_string().as_bytes(), &key), sent);
        }
        assert_eq!(
            error(StatusCode::BAD_GATEWAY, b"<html>", &key),
            ApiError::Unavailable("the server responded with 502 Bad Gateway".into())
        );
    }
}
