//! Merges the editor's text with an object that has changed in the meantime.

use crate::json_body;
use crate::rejection::{Rejection, json_response};
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use serde_json::json;
use steersman_http::{Body, BoxError};
use steersman_projects::edits::Edit;

/// The size limit of a request, which contains three versions of an object.
const MAX_REQUEST_BYTES: usize = 16 << 20;

/// Handles `POST /merge`. It only combines the request's texts, and reads nothing from the cluster.
pub(crate) async fn respond<B>(request: Request<B>) -> Result<Response<Body>, Rejection>
where
    B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>>,
{
    let edit: Edit = json_body::read(request, MAX_REQUEST_BYTES).await?;
    let merged = tokio::task::spawn_blocking(move || edit.merge()).await;
    let merged = merged.map_err(|error| Rejection::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    let merged = merged.map_err(|error| Rejection::new(StatusCode::BAD_REQUEST, error.to_string()))?;
    Ok(json_response(StatusCode::OK, &json!(merged)))
}
