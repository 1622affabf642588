//! Plain data types for custom and external metrics. Hosts, functions and tools report them, and autoscalers read them.

use crate::selector::Selector;
use crate::{Map, Str, Time};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

/// How long a report stays valid, so that a stale value cannot control scaling forever. Reporters must send updates
/// more often than this.
pub const REPORT_LIFETIME: Duration = Duration::from_secs(300);

/// Maximum number of series.
pub const MAX_SERIES: usize = 100_000;

/// The maximum total length of a series' names and labels, in bytes. With the maximum number of series, this adds up to
/// about 100 MB.
const MAX_SERIES_BYTES: usize = 1024;

/// Identity of a metric series.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    /// The namespace of the described object. Only autoscalers in this namespace can read the series.
    pub namespace: Str,
    /// Name of the metric.
    pub metric: Str,
    /// Kind and name of the described object; `None` for external metrics.
    pub about: Option<(Str, Str)>,
    /// Labels for selectors.
    pub labels: Map<Str>,
}

impl Series {
    /// Returns the total text length in bytes.
    fn length(&self) -> usize {
        let about = self.about.iter().map(|(kind, name)| kind.len() + name.len());
        let labels = self.labels.iter().map(|(name, value)| name.len() + value.len());
        self.namespace.len() + self.metric.len() + about.chain(labels).sum::<usize>()
    }
}

/// A reported metric value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricReport {
    /// Series of the value.
    pub series: Series,
    /// Value in thousandths.
    pub milli: i64,
    /// Length of the measurement window; zero for an instantaneous value.
    pub window: Duration,
}

impl MetricReport {
    /// Creates an external metric, such as the length of a queue; `milli` is in thousandths.
    pub fn external(namespace: &str, metric: &str, milli: i64) -> Self {
        Self::new(namespace, metric, None, milli)
    }

    /// Creates a metric of a pod; `milli` is in thousandths.
    pub fn pod(namespace: &str, pod: &str, metric: &str, milli: i64) -> Self {
        Self::object(namespace, ("Pod", pod), metric, milli)
    }

    /// Creates a metric of any object, given by kind and name; `milli` is in thousandths.
    pub fn object(namespace: &str, (kind, name): (&str, &str), metric: &str, milli: i64) -> Self {
        Self::new(namespace, metric, Some((kind.into(), name.into())), milli)
    }

    fn new(namespace: &str, metric: &str, about: Option<(Str, Str)>, milli: i64) -> Self {
        let series = Series { namespace: namespace.into(), metric: metric.into(), about, labels: Map::new() };
        MetricReport { series, milli, window: Duration::ZERO }
    }

    /// Adds a label.
    #[must_use]
    pub fn label(mut self, name: &str, value: &str) -> Self {
        self.series.labels.insert(name, value.into());
        self
    }
}

/// Latest value of a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedValue {
    /// Value in thousandths.
    pub milli: i64,
    /// Time of the report.
    pub at: Time,
    /// Length of the measurement window.
    pub window: Duration,
}

impl ReportedValue {
    /// Returns whether the value is still valid. A value with a future timestamp is not, because it was reported before
    /// the clock was set back.
    pub fn counts(&self, now: Time) -> bool {
        self.at <= now && now.since(self.at) < REPORT_LIFETIME
    }
}

/// An error returned when a report is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReportError {
    /// A required part is missing.
    #[error("a report needs {0}")]
    Incomplete(&'static str),
    /// Names and labels are too long.
    #[error(
        "the names and labels of a series total {0} bytes, but the maximum is {MAX_SERIES_BYTES}: use shorter ones"
    )]
    TooLong(usize),
    /// The maximum number of series is reached.
    #[error("too many metric series (the maximum is {MAX_SERIES}): report fewer label combinations")]
    TooMany,
}

/// All reported metrics.
#[derive(Clone, Debug, Default)]
pub struct ReportedMetrics {
    values: BTreeMap<Series, ReportedValue>,
}

impl ReportedMetrics {
    /// Stores a report, replacing the previous one in its series.
    ///
    /// # Errors
    /// Fails if the report is incomplete or there are too many series.
    pub fn take(&mut self, report: MetricReport, now: Time) -> Result<(), ReportError> {
        let series = report.series;
        let missing = [(&series.namespace, "a namespace"), (&series.metric, "the name of its metric")];
        if let Some((_, field)) = missing.into_iter().find(|(text, _)| text.is_empty()) {
            return Err(ReportError::Incomplete(field));
        }
        if series.about.as_ref().is_some_and(|(kind, name)| kind.is_empty() || name.is_empty()) {
            return Err(ReportError::Incomplete("the kind and name of the object that it describes"));
        }
        let length = series.length();
        if length > MAX_SERIES_BYTES {
            return Err(ReportError::TooLong(length));
        }
        if self.values.len() >= MAX_SERIES && !self.values.contains_key(&series) {
            self.values.retain(|_, reported| reported.counts(now));
        }
        let full = self.values.len() >= MAX_SERIES;
        let reported = ReportedValue { milli: report.milli, at: now, window: report.window };
        match self.values.entry(series) {
            Entry::Occupied(mut entry) => drop(entry.insert(reported)),
            Entry::Vacant(_) if full => return Err(ReportError::TooMany),
            Entry::Vacant(entry) => drop(entry.insert(reported)),
        }
        Ok(())
    }

    /// Returns a metric's unexpired series that describe the object `about` and match `selector`.
    pub fn find(
        &self,
        (namespace, metric): (&str, &str),
        about: Option<(&str, &str)>,
        selector: &Selector,
        now: Time,
    ) -> impl Iterator<Item = (&Series, &ReportedValue)> {
        let about = about.map(|(kind, name)| (Str::from(kind), Str::from(name)));
        let first = Series { namespace: namespace.into(), metric: metric.into(), about, labels: Map::new() };
        let prefix = first.clone();
        let same = move |series: &Series| {
            (&series.namespace, &series.metric, &series.about) == (&prefix.namespace, &prefix.metric, &prefix.about)
        };
        let found = self.values.range(first..).take_while(move |(series, _)| same(series));
        found.filter(move |(series, reported)| selector.matches(&series.labels) && reported.counts(now))
    }

    /// Returns the series of a metric for all objects of a kind.
    pub fn of_kind(
        &self,
        (namespace, metric): (&str, &str),
        kind: &str,
    ) -> impl Iterator<Item = (&Series, &ReportedValue)> {
        let first = Series {
            namespace: namespace.into(),
            metric: metric.into(),
            about: Some((kind.into(), Str::default())),
            labels: Map::new(),
        };
        let prefix = first.clone();
        self.values.range(first..).take_while(move |(series, _)| {
            let same_kind = series.about.as_ref().map(|(kind, _)| kind) == prefix.about.as_ref().map(|(kind, _)| kind);
            (&series.namespace, &series.metric) == (&prefix.namespace, &prefix.metric) && same_kind
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time::from_secs(10_000);

    fn sum(values: &ReportedMetrics, about: Option<(&str, &str)>, selector: &str, now: Time) -> Vec<i64> {
        let selector = Selector::parse(selector).expect("a selector");
        values.find(("d", "queue"), about, &selector, now).map(|(_, reported)| reported.milli).collect()
    }

    #[test]
    fn series_are_identified_by_object_and_labels() {
        let mut values = ReportedMetrics::default();
        for report in [
            MetricReport::external("d", "queue", 1).label("name", "a"),
            MetricReport::external("d", "queue", 2).label("name", "b"),
            MetricReport::external("e", "queue", 4),
            MetricReport::external("d", "queues", 8),
            MetricReport::pod("d", "p", "queue", 16),
            MetricReport::pod("d", "q", "queue", 32),
            MetricReport::external("d", "queue", 3).label("name", "b"),
        ] {
            values.take(report, NOW).expect("whole");
        }
        assert_eq!(sum(&values, None, "", NOW), [1, 3]);
        assert_eq!(sum(&values, None, "name=b", NOW), [3]);
        assert_eq!(sum(&values, Some(("Pod", "p")), "", NOW), [16]);
        assert_eq!(values.of_kind(("d", "queue"), "Pod").count(), 2);
    }

    #[test]
    fn expired_and_future_values_are_ignored() {
        let mut values = ReportedMetrics::default();
        values.take(MetricReport::external("d", "queue", 1), NOW).expect("whole");
        assert_eq!(sum(&values, None, "", NOW.after(REPORT_LIFETIME)), [0_i64; 0]);
        assert_eq!(sum(&values, None, "", Time::from_secs(9_000)), [0_i64; 0]);
    }

    #[test]
    fn series_count_is_bounded_and_expired_ones_are_evicted() {
        let mut values = ReportedMetrics::default();
        for n in 0..MAX_SERIES {
            values.take(MetricReport::external("d", &format!("m{n}"), 1), NOW).expect("room");
        }
        let more = MetricReport::external("d", "more", 1);
        assert_eq!(values.take(more.clone(), NOW), Err(ReportError::TooMany));
        values.take(MetricReport::external("d", "m0", 2), NOW).expect("a known series");
        values.take(more, NOW.after(REPORT_LIFETIME)).expect("the others are old");
        let long = MetricReport::external("d", "m", 1).label("of", &"x".repeat(2000));
        assert_eq!(values.take(long, NOW), Err(ReportError::TooLong(2004)));
        assert_eq!(values.take(MetricReport::external("", "m", 1), NOW), Err(ReportError::Incomplete("a namespace")));
    }
}
