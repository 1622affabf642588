//! Reads the body or the query of a request that the dashboard answers itself.

use crate::rejection::Rejection;
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use http::{Method, Request};
use http_body_util::{BodyExt as _, Limited};
use serde::de::DeserializeOwned;
use steersman_http::{Body, BoxError};

/// The size limit of a request. The largest one has three versions of an object.
const MAX_REQUEST_BYTES: usize = 16 << 20;

/// Gives a request body the API's type, so that the handlers are compiled only once.
pub(crate) fn body_from<B>(body: B) -> Body
where
    B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    if body.is_end_stream() { Body::empty() } else { Body::stream(body.into_data_stream().map_err(Into::into)) }
}

/// Parses the JSON body of a `POST` request.
pub(crate) async fn read_json<T: DeserializeOwned>(request: Request<Body>) -> Result<T, Rejection> {
    if request.method() != Method::POST {
        return Err(Rejection::method_not_allowed());
    }
    let body = Limited::new(request.into_body(), MAX_REQUEST_BYTES).collect().await;
    serde_json::from_slice(&body.map_err(Rejection::bad_request)?.to_bytes()).map_err(Rejection::bad_request)
}

/// The parameters of a request.
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    pub(crate) fn of<B>(request: &Request<B>) -> Self {
        Query(form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes()).into_owned().collect())
    }

    /// Returns a parameter, which is empty if it is missing.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.0.iter().find(|(key, _)| key == name).map_or("", |(_, value)| value)
    }

    pub(crate) fn number(&self, name: &str) -> Result<Option<u64>, Rejection> {
        match self.text(name) {
            "" => Ok(None),
            text => text.parse().map(Some).map_err(|_| Rejection::bad_request(format!("{name} must be a number"))),
        }
    }
}
