//! Objects as the editor shows them: YAML without managed fields, and without the values of Secrets
//! unless the query has `showValues=true`. The API itself parses the YAML that the editor sends.

use crate::rejection::Rejection;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use serde_json::Value;
use steersman_http::Body;

/// Maximum size of an object as JSON: several times what the API stores.
const MAX_OBJECT_BYTES: usize = 16 << 20;
const HIDDEN: &str = "(hidden)";

/// Converts the API's response to a request with this query. Errors stay JSON.
pub(crate) async fn convert(response: Response<Body>, query: &str) -> Result<Response<Body>, Rejection> {
    if !response.status().is_success() {
        return Ok(response);
    }
    let failed = |error: &dyn std::fmt::Display| {
        Rejection::new(StatusCode::BAD_GATEWAY, format!("the response cannot be shown as YAML: {error}"))
    };
    let (mut parts, body) = response.into_parts();
    let body = Limited::new(body, MAX_OBJECT_BYTES).collect().await.map_err(|error| failed(&error))?;
    let mut object: Value = serde_json::from_slice(&body.to_bytes()).map_err(|error| failed(&error))?;
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.retain(|key, _| key != "managedFields");
    }
    let shows_values = query.split('&').any(|pair| pair == "showValues=true");
    if !shows_values && object["apiVersion"] == "v1" && object["kind"] == "Secret" {
        hide_values(&mut object);
    }
    let options = serde_saphyr::ser_options! { compact_list_indent: true };
    let text = serde_saphyr::to_string_with_options(&object, options).map_err(|error| failed(&error))?;
    parts.headers.remove(header::CONTENT_LENGTH);
    parts.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/yaml"));
    Ok(Response::from_parts(parts, Body::whole(text)))
}

/// Hides the data of a Secret, and the annotations that hold JSON: kubectl and other tools keep a
/// copy of the applied object there.
fn hide_values(secret: &mut Value) {
    if let Some(data) = secret.get_mut("data").and_then(Value::as_object_mut) {
        data.values_mut().for_each(|value| *value = HIDDEN.into());
    }
    if let Some(annotations) = secret.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut) {
        let is_json = |value: &Value| value.as_str().is_some_and(|text| text.trim_start().starts_with('{'));
        annotations.values_mut().filter(|value| is_json(value)).for_each(|value| *value = HIDDEN.into());
    }
}
