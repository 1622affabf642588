//! Reads the body of a request that the dashboard answers itself.

use crate::rejection::Rejection;
use bytes::Bytes;
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use serde::de::DeserializeOwned;
use steersman_http::BoxError;

/// Parses the JSON body of a `POST` request, which may have up to `max_bytes`.
pub(crate) async fn read<T: DeserializeOwned, B>(request: Request<B>, max_bytes: usize) -> Result<T, Rejection>
where
    B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>>,
{
    if request.method() != Method::POST {
        return Err(Rejection::method_not_allowed());
    }
    let malformed = |message: String| Rejection::new(StatusCode::BAD_REQUEST, message);
    let body = Limited::new(request.into_body(), max_bytes).collect().await;
    let body = body.map_err(|error| malformed(error.to_string()))?.to_bytes();
    serde_json::from_slice(&body).map_err(|error| malformed(error.to_string()))
}
