//! Converts `Status` responses to errors.

use http::StatusCode;
use serde_json::Value;
use steersman_application::client::ApiError;
use steersman_domain::Key;
use steersman_domain::validate::{FieldError, FieldErrorKind};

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
        ("Forbidden", _) if cause_message(&status, "NamespaceTerminating").is_some() => {
            ApiError::NamespaceTerminating(key.clone())
        }
        ("Forbidden", _) => ApiError::Forbidden { key: key.clone(), message: text_after("is forbidden: ") },
        ("Invalid", _) if !causes(&status).is_empty() => {
            ApiError::Invalid { key: key.clone(), errors: causes(&status) }
        }
        ("Unauthorized", _) | (_, 401) => ApiError::Unauthorized(message),
        ("Expired" | "Gone", _) | (_, 410) => ApiError::Expired(message),
        ("TooManyRequests", _) | (_, 429) => {
            let secs = status["details"]["retryAfterSeconds"].as_u64().and_then(|s| u32::try_from(s).ok());
            let retry_after_secs = secs.unwrap_or(0);
            match cause_message(&status, "DisruptionBudget") {
                Some(cause) => ApiError::EvictionRefused { cause: cause.to_owned(), retry_after_secs },
                None => ApiError::TooManyRequests { message, retry_after_secs },
            }
        }
        // Kubernetes sends this error without a reason or a cause, so only the message identifies it.
        (_, 500) if message == ApiError::MultipleDisruptionBudgets.to_string() => ApiError::MultipleDisruptionBudgets,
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

/// Returns the message of the first cause with this reason.
fn cause_message<'a>(status: &'a Value, reason: &str) -> Option<&'a str> {
    let cause = status["details"]["causes"].as_array()?.iter().find(|cause| cause["reason"] == reason)?;
    Some(cause["message"].as_str().unwrap_or_default())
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
            ApiError::EvictionRefused { cause: "too few pods".into(), retry_after_secs: 0 },
            ApiError::EvictionRefused { cause: "still counting".into(), retry_after_secs: 10 },
            ApiError::MultipleDisruptionBudgets,
            ApiError::NamespaceTerminating(key.clone()),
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

    #[test]
    fn a_future_revision_arrives_as_a_timeout() {
        let failure = Failure::from(ApiError::ResourceVersionTooLarge("9, current: 3".into()));
        let received = error(failure.code, failure.status().to_string().as_bytes(), &Key::new(Kind::Pod, "d", "a"));
        assert_eq!(received, ApiError::Late("Too large resource version: 9, current: 3".into()));
    }
}
