//! Requests of another program, which the client passes on with its own credentials.

use super::retries::AttemptError;
use super::{Api, ApiRequest};
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};

impl Api {
    /// Sends a request whose URI is a path with its query, and returns the response whatever its status. The request is
    /// not repeated, but after a failure the next one goes to another server.
    ///
    /// # Errors
    /// When there is no response.
    pub async fn forward(&self, request: Request<Bytes>) -> anyhow::Result<Response<Incoming>> {
        let (parts, body) = request.into_parts();
        let mut call = ApiRequest::get(parts.uri.path_and_query().map_or("/", |target| target.as_str()));
        call.method = parts.method;
        if !body.is_empty() {
            call.body = Some(("application/json", body));
        }
        let sent = self.http.send_to_first_reachable(&call, &parts.headers).await;
        let has_failed = match &sent {
            Ok(response) => response.status() == StatusCode::SERVICE_UNAVAILABLE,
            Err(error) => matches!(error, AttemptError::ResponseLost(_)),
        };
        if has_failed {
            self.http.switch_server();
        }
        sent.map_err(AttemptError::into_error)
    }
}
