//! `/metrics`: all metrics in the text formats of Prometheus.

use crate::call::Call;
use crate::service::ApiService;
use crate::wire::body::Body;
use crate::wire::error::bytes_response;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use steersman_domain::meter::MetricsSnapshot;
use steersman_domain::ports::Meter;
use steersman_kubernetes::exposition::{TextFormat, encode_meters};

/// Returns OpenMetrics if the client accepts it explicitly, otherwise the plain format.
fn negotiate(headers: &HeaderMap) -> TextFormat {
    let is_open_metrics =
        |value: &HeaderValue| value.to_str().is_ok_and(|text| text.contains("application/openmetrics-text"));
    if headers.get_all(header::ACCEPT).iter().any(is_open_metrics) {
        TextFormat::OpenMetrics
    } else {
        TextFormat::Plain
    }
}

/// The costly parts of a response, which a scrape can leave out.
struct Parts {
    has_pods: bool,
    has_findings: bool,
}

impl Call<'_> {
    /// Responds to a scrape. `pods=false` in the query omits the series of pods, and `findings=false` the diagnosis.
    pub(crate) async fn exposition(&self) -> Result<Response<Body>, Failure> {
        let parts = Parts {
            has_pods: self.query.optional_flag("pods")?.unwrap_or(true),
            has_findings: self.query.optional_flag("findings")?.unwrap_or(true),
        };
        let format = negotiate(self.headers);
        Ok(bytes_response(StatusCode::OK, format.content_type(), self.service.render_metrics(format, parts).await?))
    }
}

/// Returns metrics in the format that the headers of a request accept.
pub(super) fn metrics_response(headers: &HeaderMap, metrics: MetricsSnapshot) -> Response<Body> {
    let format = negotiate(headers);
    bytes_response(StatusCode::OK, format.content_type(), encode_meters(format, [Box::new(metrics) as Box<dyn Meter>]))
}

impl ApiService {
    /// Returns the content of `/metrics` in the plain text format of Prometheus.
    ///
    /// # Errors
    /// If nodes or pods cannot be listed.
    pub async fn metrics_text(&self) -> Result<String, ApiError> {
        self.render_metrics(TextFormat::Plain, Parts { has_pods: true, has_findings: true }).await
    }

    async fn render_metrics(&self, format: TextFormat, parts: Parts) -> Result<String, ApiError> {
        let state = self.api().state_metrics(parts.has_pods).await?;
        let standbys = self.api().standby_metrics().await?;
        let queues = self.api().queue_metrics().await?;
        let mut snapshot = self.metrics_snapshot();
        if parts.has_findings {
            self.refresh_findings().await;
            self.findings().read(&mut snapshot);
        }
        // Runs on a blocking thread: encoding tens of thousands of pods takes tens of milliseconds.
        let output = tokio::task::spawn_blocking(move || {
            encode_meters(format, [Box::new(snapshot) as Box<dyn Meter>, Box::new(state), standbys, queues])
        });
        output.await.map_err(|error| ApiError::Unavailable(format!("encoding the metrics failed: {error}")))
    }
}
