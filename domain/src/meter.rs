//! Metrics: atomic counters that add only a few nanoseconds to a hot path, and snapshots that can be merged and sent.

use crate::Str;
use crate::ports::{Family, FamilyKind, Labels, Meter, Page, Series, Value};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// A monotonic counter.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds one.
    pub fn inc(&self) {
        self.add(1);
    }

    /// Adds `more`.
    pub fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A value that can go up and down.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Gauge {
    /// Sets the value.
    pub fn set(&self, value: usize) {
        self.0.store(value as u64, Ordering::Relaxed);
    }

    /// Adds one.
    pub fn inc(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Subtracts one.
    pub fn dec(&self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Buckets for durations from 0.1 ms to 30 s, in microseconds.
pub const DURATIONS: &[u64] = &[
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000, 30_000_000,
];

/// Counts observations in buckets.
#[derive(Debug)]
pub struct Histogram {
    /// Upper bounds of all buckets except the last, which has none.
    bounds: &'static [u64],
    /// How many observed units make one exported unit, such as 1,000,000 microseconds per second.
    scale: u32,
    buckets: Box<[AtomicU64]>,
    sum: AtomicU64,
}

impl Histogram {
    /// Creates a histogram of durations, exported in seconds; bounds are in microseconds.
    pub fn of_durations(bounds: &'static [u64]) -> Self {
        Self::new(bounds, 1_000_000)
    }

    /// Creates a histogram of integers.
    pub fn of_numbers(bounds: &'static [u64]) -> Self {
        Self::new(bounds, 1)
    }

    fn new(bounds: &'static [u64], scale: u32) -> Self {
        let buckets = std::iter::repeat_with(AtomicU64::default).take(bounds.len() + 1).collect();
        Histogram { bounds, scale, buckets, sum: AtomicU64::new(0) }
    }

    /// Records a duration.
    pub fn took(&self, duration: Duration) {
        self.observe(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX), 1);
    }

    /// Records a value several times.
    pub fn observe(&self, value: u64, times: u64) {
        let at = self.bounds.partition_point(|bound| *bound < value);
        self.buckets[at].fetch_add(times, Ordering::Relaxed);
        self.sum.fetch_add(value.saturating_mul(times), Ordering::Relaxed);
    }

    /// Returns the observations so far.
    pub fn spread(&self) -> HistogramSnapshot {
        let scale = f64::from(self.scale);
        let bounds = self.bounds.iter().map(|bound| Some(*bound as f64 / scale)).chain([None]);
        let counts = self.buckets.iter().map(|count| count.load(Ordering::Relaxed));
        HistogramSnapshot {
            sum: self.sum.load(Ordering::Relaxed) as f64 / scale,
            buckets: bounds.zip(counts).collect(),
        }
    }
}

impl Default for Histogram {
    /// Creates a histogram of durations with the buckets [`DURATIONS`].
    fn default() -> Self {
        Histogram::of_durations(DURATIONS)
    }
}

/// Observations of a histogram.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HistogramSnapshot {
    /// Sum of all values.
    pub sum: f64,
    /// Upper bound of each bucket (`None` for the last) and the number of values in it, not
    /// cumulative.
    pub buckets: Vec<(Option<f64>, u64)>,
}

impl HistogramSnapshot {
    /// Returns the number of observations.
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|(_, count)| count).sum()
    }
}

/// Metrics by name, for a small fixed set of names. Callers look up their metric once and keep it.
#[derive(Debug)]
pub struct NamedMetrics<T>(Mutex<BTreeMap<Str, Arc<T>>>);

impl<T> Default for NamedMetrics<T> {
    fn default() -> Self {
        NamedMetrics(Mutex::default())
    }
}

impl<T: Default> NamedMetrics<T> {
    /// Returns the metric with this name, creating it if needed.
    pub fn of(&self, name: &str) -> Arc<T> {
        Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(name.into()).or_default())
    }

    /// Returns all metrics in the order of their names.
    pub fn all(&self) -> Vec<(Str, Arc<T>)> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().map(|(name, counters)| (name.clone(), Arc::clone(counters))).collect()
    }
}

/// The metric sources for a cluster in this process. Components add theirs when they start. Clones share the same
/// sources.
#[derive(Clone, Default)]
pub struct Meters(Arc<Mutex<Vec<Arc<dyn Meter>>>>);

impl std::fmt::Debug for Meters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Meters").finish_non_exhaustive()
    }
}

impl Meters {
    /// Adds a metric source.
    pub fn add(&self, meter: Arc<dyn Meter>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(meter);
    }

    /// Adds the metric source of a node; all its series get a node label.
    pub fn add_of_node(&self, node: &str, meter: Arc<dyn Meter>) {
        self.add(Arc::new(LabelledMeter(node.into(), meter)));
    }

    /// Returns a snapshot of all metrics.
    pub fn record(&self) -> MetricsSnapshot {
        let meters = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        MetricsSnapshot::of(meters.iter().map(|meter| &**meter))
    }
}

struct LabelledMeter(Str, Arc<dyn Meter>);

impl Meter for LabelledMeter {
    fn read(&self, page: &mut dyn Page) {
        MetricsSnapshot::of([&*self.1]).labelled("node", &self.0).read(page);
    }
}

/// A snapshot of metrics by family name. Matching families are merged, and series with the same labels are summed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MetricsSnapshot(BTreeMap<Str, FamilySnapshot>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct FamilySnapshot {
    help: Str,
    kind: FamilyKind,
    #[serde(with = "pairs")]
    series: BTreeMap<Vec<(Str, Str)>, StoredValue>,
}

/// Series are serialized as a list, since labels cannot be keys of JSON objects.
mod pairs {
    use super::{BTreeMap, Deserialize, StoredValue, Str};
    use serde::{Deserializer, Serializer};

    type Series = BTreeMap<Vec<(Str, Str)>, StoredValue>;

    pub(super) fn serialize<S: Serializer>(series: &Series, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(series)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Series, D::Error> {
        Ok(Vec::deserialize(from)?.into_iter().collect())
    }
}

/// A stored value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum StoredValue {
    Count(u64),
    Amount(f64),
    Spread(HistogramSnapshot),
}

impl StoredValue {
    fn of(value: Value<'_>) -> Self {
        match value {
            Value::Count(count) => StoredValue::Count(count),
            Value::Amount(amount) => StoredValue::Amount(amount),
            Value::Spread(spread) => StoredValue::Spread(spread.clone()),
        }
    }

    fn value(&self) -> Value<'_> {
        match self {
            StoredValue::Count(count) => Value::Count(*count),
            StoredValue::Amount(amount) => Value::Amount(*amount),
            StoredValue::Spread(spread) => Value::Spread(spread),
        }
    }

    /// Adds another value. If the types differ, the newer one wins.
    fn add(&mut self, more: StoredValue) {
        match (self, more) {
            (StoredValue::Count(count), StoredValue::Count(more)) => *count = count.wrapping_add(more),
            (StoredValue::Amount(amount), StoredValue::Amount(more)) => *amount += more,
            (StoredValue::Spread(spread), StoredValue::Spread(more)) if same_bounds(spread, &more) => {
                spread.sum += more.sum;
                for ((_, count), (_, more)) in spread.buckets.iter_mut().zip(more.buckets) {
                    *count += more;
                }
            }
            (this, more) => *this = more,
        }
    }
}

fn same_bounds(one: &HistogramSnapshot, other: &HistogramSnapshot) -> bool {
    one.buckets.iter().map(|(bound, _)| bound).eq(other.buckets.iter().map(|(bound, _)| bound))
}

impl MetricsSnapshot {
    /// Returns a snapshot of these metric sources.
    pub fn of<'a>(meters: impl IntoIterator<Item = &'a dyn Meter>) -> Self {
        let mut record = MetricsSnapshot::default();
        for meter in meters {
            meter.read(&mut record);
        }
        record
    }

    /// Returns the number of series.
    pub fn len(&self) -> usize {
        self.0.values().map(|family| family.series.len()).sum()
    }

    /// Returns whether there are no series.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns whether all names are valid in Prometheus: letters, digits and underscores, not starting with a digit.
    pub fn is_well_named(&self) -> bool {
        let is_valid = |name: &str| {
            let first = name.bytes().next().is_some_and(|b| b.is_ascii_alphabetic() || b == b'_');
            first && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
        };
        self.0
            .iter()
            .all(|(name, family)| is_valid(name) && family.series.keys().flatten().all(|(label, _)| is_valid(label)))
    }

    /// Sets a label on every series, replacing an existing value.
    #[must_use]
    pub fn labelled(self, name: &str, value: &str) -> Self {
        let label = |(mut labels, stored): (Vec<(Str, Str)>, StoredValue)| {
            labels.retain(|(existing, _)| existing != name);
            labels.push((name.into(), value.into()));
            labels.sort();
            (labels, stored)
        };
        let labelled = |(family, recorded): (Str, FamilySnapshot)| {
            let series = recorded.series.into_iter().map(label).collect();
            (family, FamilySnapshot { series, ..recorded })
        };
        MetricsSnapshot(self.0.into_iter().map(labelled).collect())
    }
}

impl Page for MetricsSnapshot {
    fn family(&mut self, family: &Family<'_>, series: &mut dyn FnMut(&mut dyn Series)) {
        let new = || FamilySnapshot { help: family.help.into(), kind: family.kind, series: BTreeMap::new() };
        let recorded = self.0.entry(family.name.into()).or_insert_with(new);
        // A family can only have one type, so series of a conflicting type are dropped.
        if recorded.kind == family.kind {
            series(&mut recorded.series);
        }
    }
}

impl Series for BTreeMap<Vec<(Str, Str)>, StoredValue> {
    fn put(&mut self, labels: &Labels<'_>, value: Value<'_>) {
        let mut labels: Vec<(Str, Str)> =
            labels.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        labels.sort();
        let value = StoredValue::of(value);
        match self.get_mut(&labels) {
            Some(existing) => existing.add(value),
            None => drop(self.insert(labels, value)),
        }
    }
}

impl Meter for MetricsSnapshot {
    fn read(&self, page: &mut dyn Page) {
        for (name, recorded) in self.0.iter().filter(|(_, recorded)| !recorded.series.is_empty()) {
            let family = Family { name, help: &recorded.help, kind: recorded.kind };
            page.family(&family, &mut |series| {
                for (labels, value) in &recorded.series {
                    let labels: Vec<(&str, &str)> = labels.iter().map(|(name, value)| (&**name, &**value)).collect();
                    series.put(&labels, value.value());
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUESTS: Family<'_> = Family::counter("asked", "Questions.");
    const LATENCY: Family<'_> = Family::histogram("took_seconds", "How long answers took.");

    struct Part(u64, Histogram);

    impl Meter for Part {
        fn read(&self, page: &mut dyn Page) {
            page.family(&REQUESTS, &mut |series| series.put(&[("who", "a"), ("by", "b")], Value::Count(self.0)));
            page.family(&LATENCY, &mut |series| series.put(&[], Value::Spread(&self.1.spread())));
        }
    }

    fn part(requests: u64, took_ms: &[u64]) -> Part {
        let histogram = Histogram::of_durations(&[1_000, 10_000]);
        took_ms.iter().for_each(|ms| histogram.took(Duration::from_millis(*ms)));
        Part(requests, histogram)
    }

    #[test]
    fn a_histogram_counts_a_value_in_the_first_bucket_that_holds_it() {
        let spread = part(0, &[0, 1, 2, 10, 11, 500]).1.spread();
        assert_eq!(spread.buckets, [(Some(0.001), 2), (Some(0.01), 2), (None, 2)]);
        assert!((spread.sum - 0.524).abs() < 1e-9 && spread.count() == 6, "{spread:?}");
        let numbers = Histogram::of_numbers(&[1, 5]);
        numbers.observe(3, 4);
        assert_eq!(
            numbers.spread(),
            HistogramSnapshot { sum: 12.0, buckets: vec![(Some(1.0), 0), (Some(5.0), 4), (None, 0)] }
        );
    }

    #[test]
    fn snapshots_are_summed_and_survive_serialization() {
        let one = part(2, &[1]);
        let other = part(3, &[1, 50]);
        let joined = MetricsSnapshot::of([&one as &dyn Meter, &other]);
        assert_eq!(joined, MetricsSnapshot::of([&part(5, &[1, 1, 50]) as &dyn Meter]));
        let sent = serde_json::to_string(&joined).expect("a record is JSON");
        assert_eq!(serde_json::from_str::<MetricsSnapshot>(&sent).expect("it comes back"), joined);
        assert_eq!(MetricsSnapshot::of([&joined as &dyn Meter]), joined, "a record is a meter");
    }

    #[test]
    fn one_name_has_one_kind() {
        struct Other;
        impl Meter for Other {
            fn read(&self, page: &mut dyn Page) {
                page.family(&Family::gauge("asked", ""), &mut |series| series.put(&[], Value::Count(1)));
            }
        }
        let first = part(1, &[]);
        assert_eq!(MetricsSnapshot::of([&first as &dyn Meter, &Other]), MetricsSnapshot::of([&first as &dyn Meter]));
    }

    #[test]
    fn a_label_is_put_on_every_series_and_names_are_checked() {
        let record = MetricsSnapshot::of([&part(1, &[]) as &dyn Meter]);
        assert!(record.is_well_named() && record.len() == 2);
        let labelled = record.labelled("who", "x");
        let labels: Vec<_> = labelled.0.values().flat_map(|family| family.series.keys().flatten()).collect();
        assert_eq!(labels.iter().filter(|(name, value)| name == "who" && value == "x").count(), 2, "{labels:?}");
        assert!(!labelled.clone().labelled("not one", "x").is_well_named());
        assert!(!labelled.labelled("1st", "x").is_well_named());
    }

    #[test]
    fn counters_with_the_same_name_are_shared() {
        let names = NamedMetrics::<Counter>::default();
        names.of("b").inc();
        names.of("a").add(2);
        names.of("b").inc();
        let counts: Vec<(String, u64)> = names.all().iter().map(|(name, c)| (name.to_string(), c.get())).collect();
        assert_eq!(counts, [("a".to_owned(), 2), ("b".to_owned(), 2)]);
    }
}
