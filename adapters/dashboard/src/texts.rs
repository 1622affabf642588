//! The YAML that the editor and the form show. The API itself parses the YAML that the editor sends.

use crate::input::read_json;
use crate::rejection::{Rejection, json_response, typed_response};
use http::{Request, Response, StatusCode};
use serde_json::{Value, json};
use steersman_http::Body;
use steersman_projects::apply::pasted::DeploymentForm;
use steersman_projects::edits::Edit;

/// Returns an object as YAML.
pub(crate) fn yaml(object: &Value) -> Result<Body, Rejection> {
    let options = serde_saphyr::ser_options! { compact_list_indent: true };
    let text = serde_saphyr::to_string_with_options(object, options);
    text.map(Body::whole)
        .map_err(|error| Rejection::bad_gateway(format!("the object cannot be shown as YAML: {error}")))
}

/// Handles `POST /merge`, which merges the editor's text with an object that has changed in the meantime.
pub(crate) async fn merge(request: Request<Body>) -> Result<Response<Body>, Rejection> {
    let edit: Edit = read_json(request).await?;
    let merged = tokio::task::spawn_blocking(move || edit.merge()).await;
    let merged = merged.map_err(|error| Rejection::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    Ok(json_response(StatusCode::OK, &json!(merged.map_err(Rejection::bad_request)?)))
}

/// Handles `POST /manifest`, which writes the manifest for the fields of the form.
pub(crate) async fn manifest(request: Request<Body>) -> Result<Response<Body>, Rejection> {
    let form: DeploymentForm = read_json(request).await?;
    Ok(typed_response("application/yaml", yaml(&form.manifest()?)?))
}
