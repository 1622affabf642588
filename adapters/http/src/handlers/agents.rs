//! Endpoints of node agents: logs, metrics and messages. Agents open all connections, so that a
//! server need not reach them.

use crate::call::Call;
use crate::node::links::accept_link;
use crate::oldest_release::too_old;
use crate::wire::body::Body;
use crate::wire::error::json_response;
use http::{HeaderValue, Method, Response, StatusCode, header};
use steersman_apiserver::status::{Failure, success};
use steersman_domain::meter::MetricsSnapshot;

/// Maximum series of a node: about ten for each of a thousand services.
const MAX_SERIES: usize = 10_000;

/// Returns an open response with the lines of a body.
fn streaming_response(media_type: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

impl Call<'_> {
    /// Streams log requests to an agent (`GET …/logs`), or receives the response to one (`POST
    /// …/logs/ID`).
    pub(crate) async fn relay_logs(&self, node: &str, id: Option<&str>, body: Body) -> Result<Response<Body>, Failure> {
        let Some(relay) = self.service.config().relay.clone() else {
            return Err(Failure::not_supported("this server does not accept logs from remote agents"));
        };
        match (self.method, id) {
            (&Method::GET, None) => {
                if !(self.query.flag("streams")? && self.query.flag("pages")?) {
                    return Err(Failure::bad_request(too_old(&format!("node {node}"))));
                }
                let requests = relay.listen(node, self.service.stopping());
                Ok(streaming_response("application/json", requests))
            }
            (&Method::POST, Some(id)) => {
                let content = self.headers.get(header::CONTENT_TYPE);
                let failed = content.is_some_and(|t| t.as_bytes() == b"application/json");
                relay.respond(node, id, failed, body).await?;
                Ok(json_response(StatusCode::OK, &success(None)))
            }
            _ => Err(Failure::method_not_allowed()),
        }
    }

    /// Accepts the metrics of an agent (`POST …/metrics`).
    pub(crate) async fn push_metrics(&self, node: &str, body: Body) -> Result<Response<Body>, Failure> {
        let snapshot: MetricsSnapshot = serde_json::from_slice(&body.read().await?)
            .map_err(|error| Failure::bad_request(format!("invalid metrics record: {error}")))?;
        if snapshot.len() > MAX_SERIES || !snapshot.is_well_named() {
            let message =
                format!("a node may push at most {MAX_SERIES} series, and each must have a valid Prometheus name");
            return Err(Failure::bad_request(message));
        }
        self.service.node_metrics().put(node, snapshot, self.api().clock().monotonic());
        Ok(json_response(StatusCode::OK, &success(None)))
    }

    /// Connects the workers of a node with all others (`POST …/messages`).
    pub(crate) fn message_link(&self, body: Body) -> Result<Response<Body>, Failure> {
        let config = self.service.config();
        let (Some(workers), Some(local)) = (self.service.remote_workers(), config.messenger.clone()) else {
            return Err(Failure::not_supported("this server does not forward messages to workers of other nodes"));
        };
        Ok(streaming_response("application/x-ndjson", accept_link(body, workers, local, self.service.stopping())))
    }
}
