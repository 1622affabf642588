//! Histograms with exponential buckets, four per power of two. This crate implements the part of
//! the original crate of this name that openraft uses. The original allocates tables of 25 MB for
//! bucket widths that openraft never uses, which is more than the memory of a whole idle server.

use std::fmt;
use std::marker::PhantomData;

/// Buckets per power of two.
const SUB_BUCKETS: usize = 4;
/// Values below `SUB_BUCKETS` have one bucket each. Each higher power of two has `SUB_BUCKETS`.
const BUCKETS: usize = SUB_BUCKETS * 63;

/// Histogram of integers. `T` is a marker type that distinguishes histograms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    /// Allocated with the first value, since most histograms stay empty.
    counts: Vec<u64>,
    samples: u64,
    kind: PhantomData<T>,
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Histogram { counts: Vec::new(), samples: 0, kind: PhantomData }
    }
}

/// Returns the bucket of a value.
fn bucket(value: u64) -> usize {
    let digits = (u64::BITS - value.leading_zeros()) as usize;
    match digits.checked_sub(3) {
        None => value as usize,
        // The first binary digit is always 1. The next two select the bucket.
        Some(shift) => SUB_BUCKETS * (shift + 1) + (value >> shift) as usize % SUB_BUCKETS,
    }
}

/// Returns the smallest value of a bucket.
fn lower_bound(bucket: usize) -> u64 {
    match (bucket / SUB_BUCKETS).checked_sub(1) {
        None => bucket as u64,
        Some(shift) => ((SUB_BUCKETS + bucket % SUB_BUCKETS) as u64) << shift,
    }
}

impl<T> Histogram<T> {
    /// Returns an empty histogram.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records a value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Records a value `count` times.
    pub fn record_n(&mut self, value: u64, count: u64) {
        if self.counts.is_empty() {
            self.counts = vec![0; BUCKETS];
        }
        self.counts[bucket(value)] += count;
        self.samples += count;
    }

    /// Returns a quantile in thousandths, with the precision of its bucket, or 0 if the histogram
    /// is empty.
    fn permille(&self, quantile: u64) -> u64 {
        let rank = (self.samples.saturating_mul(quantile) / 1000).max(1);
        let mut seen = 0;
        let found = self.counts.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        found.map_or(0, lower_bound)
    }

    /// Returns the main percentiles.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.samples,
            p0_1: self.permille(1),
            p1: self.permille(10),
            p5: self.permille(50),
            p10: self.permille(100),
            p50: self.permille(500),
            p90: self.permille(900),
            p99: self.permille(990),
            p99_9: self.permille(999),
        }
    }
}

/// Number of values, and their main percentiles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are the percentiles")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PercentileStats { samples, p50, p90, p99, .. } = self;
        write!(f, "{samples} values: p50 {p50}, p90 {p90}, p99 {p99}")
    }
}

/// Several histograms as text, one per line.
#[derive(Clone, Debug, Default)]
pub struct AsciiChart(Vec<(String, PercentileStats)>);

impl AsciiChart {
    /// Returns an empty chart.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a histogram.
    #[must_use]
    pub fn add<T>(mut self, name: impl Into<String>, histogram: Histogram<T>) -> Self {
        self.0.push((name.into(), histogram.percentile_stats()));
        self
    }

    /// Returns the chart, which always shows all details.
    pub fn detailed(&self) -> &Self {
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(name, stats)| writeln!(f, "{name:>24}: {stats}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_bounds_are_close_to_their_values() {
        let powers = (0..64).map(|power| 1_u64 << power);
        for value in (0..1000).chain(powers.flat_map(|power| [power - 1, power, power + power / 3])).chain([u64::MAX]) {
            let bucket = bucket(value);
            assert!(bucket < BUCKETS && lower_bound(bucket) <= value, "{value}");
            assert!(value - lower_bound(bucket) <= value / 4, "{value}");
            assert!(bucket + 1 == BUCKETS || lower_bound(bucket + 1) > value, "{value}");
        }
    }

    #[test]
    fn percentiles_are_computed() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats().p99, 0);
        (0..1024).for_each(|value| histogram.record(value));
        let stats = histogram.percentile_stats();
        assert_eq!((stats.samples, stats.p50, stats.p99), (1024, 448, 896));
        assert_eq!(AsciiChart::new().add("all", histogram).to_string().lines().count(), 1);
    }
}
