//! `/healthz`, `/livez` and `/readyz`, with any individual check below them.

use crate::call::Call;
use crate::wire::body::Body;
use crate::wire::error::bytes_response;
use http::{Response, StatusCode};

impl Call<'_> {
    /// Returns whether the server is live, which means that its loops run, and for `/readyz` also ready.
    pub(crate) fn health(&self) -> Response<Body> {
        let problems = self.service.problems();
        let (code, text) = if !problems.is_empty() {
            (StatusCode::SERVICE_UNAVAILABLE, format!("not live: {}", problems.join("; ")))
        } else if self.uri.path().starts_with("/readyz") && !self.service.is_ready() {
            (StatusCode::SERVICE_UNAVAILABLE, "not ready".to_owned())
        } else {
            (StatusCode::OK, "ok".to_owned())
        };
        bytes_response(code, "text/plain; charset=utf-8", text)
    }
}
