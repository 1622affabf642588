//! Requests tokens of service accounts from a server.

use serde_json::{Value, json};
use steersman_application::client::ApiError;
use steersman_application::service_account::{Token, TokenRequest};
use steersman_domain::{Str, Time};

/// Returns the body of a TokenRequest.
pub(super) fn encode(request: &TokenRequest) -> String {
    let mut spec = json!({"audiences": request.audiences, "expirationSeconds": request.lifetime.as_secs()});
    if let Some((key, uid)) = &request.bound {
        spec["boundObjectRef"] =
            json!({"apiVersion": "v1", "kind": key.kind.info().kind, "name": key.name, "uid": uid});
    }
    json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}).to_string()
}

/// Returns the token in the response of a server with this CA certificate.
pub(super) fn decode(response: &[u8], authority: Str) -> Result<Token, ApiError> {
    let response: Value = serde_json::from_slice(response).unwrap_or_default();
    let text = |field: &str| response["status"][field].as_str().unwrap_or_default();
    match Time::parse(text("expirationTimestamp")) {
        Ok(expires) if !text("token").is_empty() => Ok(Token { text: text("token").into(), expires, authority }),
        _ => Err(ApiError::NotSupported("the server's response has no token".into())),
    }
}
