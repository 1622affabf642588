//! Encodes metrics in the text formats of Prometheus.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, prometheus_text, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use std::fmt;
use steersman_domain::ports::{Family, FamilyKind, Labels, Meter, Page, Series, Value};

/// A text format for metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextFormat {
    /// Prometheus text format 0.0.4, which every client reads.
    Plain,
    /// OpenMetrics 1.0.
    OpenMetrics,
}

impl TextFormat {
    /// Returns the value of the `Content-Type` header.
    pub const fn content_type(self) -> &'static str {
        match self {
            TextFormat::Plain => prometheus_text::CONTENT_TYPE,
            TextFormat::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// Encodes the metrics of all meters. Each metric family must come from one meter.
pub fn encode_meters(format: TextFormat, meters: impl IntoIterator<Item = Box<dyn Meter>>) -> String {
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
