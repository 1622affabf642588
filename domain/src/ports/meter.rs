//! Port for every component's metrics. Components only update atomics (see [`meter`](crate::meter)), and the reader
//! chooses the output format.

use crate::meter::HistogramSnapshot;

/// Type of a metric family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum FamilyKind {
    /// Monotonic values that start at zero when the process starts.
    Counter,
    /// Values that go up and down.
    Gauge,
    /// Observations counted in buckets.
    Histogram,
}

/// A group of series that differ only in their labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Family<'a> {
    /// The Prometheus name, such as `http_requests`. If the metric has a unit, the name ends with it. Leave out the
    /// `_total` suffix for counters.
    pub name: &'a str,
    /// A one-sentence description.
    pub help: &'a str,
    /// Type of the values.
    pub kind: FamilyKind,
}

impl<'a> Family<'a> {
    /// Creates a counter family.
    pub const fn counter(name: &'a str, help: &'a str) -> Self {
        Family { name, help, kind: FamilyKind::Counter }
    }

    /// Creates a gauge family.
    pub const fn gauge(name: &'a str, help: &'a str) -> Self {
        Family { name, help, kind: FamilyKind::Gauge }
    }

    /// Creates a histogram family.
    pub const fn histogram(name: &'a str, help: &'a str) -> Self {
        Family { name, help, kind: FamilyKind::Histogram }
    }
}

/// Value of a series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value<'a> {
    /// An integer.
    Count(u64),
    /// A float, in the unit that the family name ends with.
    Amount(f64),
    /// The buckets of a histogram.
    Spread(&'a HistogramSnapshot),
}

/// Label names and values. Values must come from a bounded set, such as cluster objects, status codes or constants.
/// Never use free text from requests.
pub type Labels<'a> = [(&'a str, &'a str)];

/// Receives the series of a family.
pub trait Series {
    /// Adds a series.
    fn put(&mut self, labels: &Labels<'_>, value: Value<'_>);
}

/// Receives metrics family by family.
pub trait Page {
    /// Adds a family. The page calls `series` once, and that callback adds all of the family's series.
    fn family(&mut self, family: &Family<'_>, series: &mut dyn FnMut(&mut dyn Series));
}

/// A component that exports metrics.
///
/// Reading has no side effects, never waits, and only holds locks long enough to copy the numbers.
pub trait Meter: Send + Sync + 'static {
    /// Writes all current values.
    fn read(&self, page: &mut dyn Page);
}
