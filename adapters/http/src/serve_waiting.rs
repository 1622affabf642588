//! The responses of a server whose API has not started, since it waits for the other servers.

use crate::wire::body::Body;
use http::{HeaderValue, Request, Response, StatusCode, header};
use steersman_apiserver::status::Failure;

/// All that a client without a certificate learns. Tokens cannot be checked without the store.
const PUBLIC_REASON: &str =
    "no leader elected: this server is waiting for the other servers; see its log for their names";

/// Responds to any request. `reason` is for clients with a certificate of the cluster.
pub(crate) fn respond<B>(request: &Request<B>, reason: &str, has_certificate: bool) -> Response<Body> {
    if request.uri().path() == "/livez" {
        return Response::new(Body::whole("ok".to_owned()));
    }
    let reason = if has_certificate { reason } else { PUBLIC_REASON };
    let failure = Failure::new(StatusCode::SERVICE_UNAVAILABLE, "ServiceUnavailable", reason);
    let mut response = Response::new(Body::whole(failure.status().to_string()));
    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
