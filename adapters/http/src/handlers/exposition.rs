//! `/metrics`: all metrics in the text formats of Prometheus. Meters provide the values, this
//! module encodes them.

use crate::call::Call;
use crate::service::ApiService;
use crate::wire::body::Body;
use crate::wire::error::bytes_response;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, prometheus_text, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use std::fmt;
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use steersman_domain::meter::MetricsSnapshot;
use steersman_domain::ports::{Family, FamilyKind, Labels, Meter, Page, Series, Value};

/// Text format of the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TextFormat {
    /// Prometheus text format 0.0.4, which every client reads.
    Plain,
    OpenMetrics,
}

impl TextFormat {
    const fn content_type(self) -> &'static str {
        match self {
            TextFormat::Plain => prometheus_text::CONTENT_TYPE,
            TextFormat::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }

    /// Returns OpenMetrics if the client accepts it explicitly, otherwise the plain format.
    fn negotiate(headers: &HeaderMap) -> Self {
        let is_open_metrics =
            |value: &HeaderValue| value.to_str().is_ok_and(|text| text.contains("application/openmetrics-text"));
        if headers.get_all(header::ACCEPT).iter().any(is_open_metrics) {
            TextFormat::OpenMetrics
        } else {
            TextFormat::Plain
        }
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
        let format = TextFormat::negotiate(self.headers);
        Ok(bytes_response(StatusCode::OK, format.content_type(), self.service.render_metrics(format, parts).await?))
    }
}

/// Returns metrics in the format that the headers of a request accept.
pub(super) fn metrics_response(headers: &HeaderMap, metrics: MetricsSnapshot) -> Response<Body> {
    let format = TextFormat::negotiate(headers);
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
        let mut snapshot = self.metrics_snapshot();
        if parts.has_findings {
            self.refresh_findings().await;
            self.findings().read(&mut snapshot);
        }
        // Runs on a blocking thread: encoding tens of thousands of pods takes tens of milliseconds.
        let output = tokio::task::spawn_blocking(move || {
            encode_meters(format, [Box::new(snapshot) as Box<dyn Meter>, Box::new(state), standbys])
        });
        output.await.map_err(|error| ApiError::Unavailable(format!("encoding the metrics failed: {error}")))
    }
}

/// Encodes the metrics of all meters. Each metric family must come from one meter.
fn encode_meters(format: TextFormat, meters: impl IntoIterator<Item = Box<dyn Meter>>) -> String {
    let mut registry = Registry::default();
    for meter in meters {
        registry.register_collector(Box::new(MeterCollector(meter)));
    }
    let mut output = String::new();
    let outcome = match format {
        TextFormat::Plain => prometheus_text::encode(&mut output, &registry),
        TextFormat::OpenMetrics => text::encode(&mut output, &registry),
    };
    outcome.expect("writing to a string cannot fail");
    output
}

/// Adapter from a meter to the encoder's collector.
struct MeterCollector(Box<dyn Meter>);

impl fmt::Debug for MeterCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MeterCollector").finish_non_exhaustive()
    }
}

impl Collector for MeterCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut page = PageEncoder { encoder, outcome: Ok(()) };
        self.0.read(&mut page);
        page.outcome
    }
}

/// The encoder's output, and its first error.
struct PageEncoder<'a> {
    encoder: DescriptorEncoder<'a>,
    outcome: fmt::Result,
}

struct FamilyEncoder<'a> {
    encoder: MetricEncoder<'a>,
    kind: FamilyKind,
    outcome: fmt::Result,
}

impl Page for PageEncoder<'_> {
    fn family(&mut self, family: &Family<'_>, series: &mut dyn FnMut(&mut dyn Series)) {
        let kind = match family.kind {
            FamilyKind::Counter => MetricType::Counter,
            FamilyKind::Gauge => MetricType::Gauge,
            FamilyKind::Histogram => MetricType::Histogram,
        };
        let outcome = self.encoder.encode_descriptor(family.name, family.help, None, kind).and_then(|encoder| {
            let mut output = FamilyEncoder { encoder, kind: family.kind, outcome: Ok(()) };
            series(&mut output);
            output.outcome
        });
        self.outcome = self.outcome.and(outcome);
    }
}

impl Series for FamilyEncoder<'_> {
    fn put(&mut self, labels: &Labels<'_>, value: Value<'_>) {
        let is_counter = self.kind == FamilyKind::Counter;
        let outcome = self.encoder.encode_family(&labels).and_then(|mut encoder| match value {
            Value::Count(count) if is_counter => encoder.encode_counter::<NoLabelSet, _, u64>(&count, None),
            Value::Amount(amount) if is_counter => encoder.encode_counter::<NoLabelSet, _, u64>(&amount, None),
            Value::Count(count) => encoder.encode_gauge(&count),
            Value::Amount(amount) => encoder.encode_gauge(&amount),
            Value::Spread(histogram) => {
                let buckets: Vec<(f64, u64)> =
                    histogram.buckets.iter().map(|(bound, count)| (bound.unwrap_or(f64::INFINITY), *count)).collect();
                encoder.encode_histogram::<NoLabelSet>(histogram.sum, histogram.count(), &buckets, None)
            }
        });
        self.outcome = self.outcome.and(outcome);
    }
}
