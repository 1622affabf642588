//! Conformance suite for metrics.

use crate::meter::HistogramSnapshot;
use crate::ports::{Family, FamilyKind, Labels, Meter, Page, Series, Value};
use std::collections::BTreeMap;

/// Monotonic values by family and labels: counters and histogram buckets.
type MonotonicValues = BTreeMap<(String, Vec<(String, String)>), Vec<f64>>;

/// Collects metrics and checks them.
#[derive(Default)]
struct MeterChecks {
    families: BTreeMap<String, FamilyKind>,
    monotonic: MonotonicValues,
}

struct FamilyChecks<'a> {
    family: Family<'a>,
    series: BTreeMap<Vec<(String, String)>, Vec<f64>>,
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_lowercase())
        && text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
}

fn buckets(name: &str, spread: &HistogramSnapshot) -> Vec<f64> {
    let bounds: Vec<Option<f64>> = spread.buckets.iter().map(|(bound, _)| *bound).collect();
    assert_eq!(bounds.last(), Some(&None), "{name}: the last bucket has no bound: {bounds:?}");
    let ascend = bounds.iter().flatten().is_sorted_by(|a, b| a < b);
    assert!(ascend && bounds.iter().flatten().count() + 1 == bounds.len(), "{name}: bounds ascend: {bounds:?}");
    spread.buckets.iter().map(|(_, count)| *count as f64).collect()
}

impl Series for FamilyChecks<'_> {
    fn put(&mut self, labels: &Labels<'_>, value: Value<'_>) {
        let name = self.family.name;
        let mut key: Vec<(String, String)> = labels.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
        key.sort();
        assert!(key.iter().all(|(label, _)| is_name(label)), "{name}: labels are words of lower case: {key:?}");
        let monotonic = match (self.family.kind, value) {
            (FamilyKind::Histogram, Value::Spread(spread)) => buckets(name, spread),
            (FamilyKind::Counter, Value::Count(count)) => vec![count as f64],
            (FamilyKind::Counter, Value::Amount(amount)) => vec![amount],
            (FamilyKind::Gauge, Value::Count(_)) => Vec::new(),
            (FamilyKind::Gauge, Value::Amount(amount)) => {
                assert!(amount.is_finite(), "{name}{key:?} is {amount}");
                Vec::new()
            }
            (kind, value) => panic!("{name} is a {kind:?} but reports {value:?}"),
        };
        assert_eq!(self.series.insert(key.clone(), monotonic), None, "{name}{key:?} is reported twice");
    }
}

impl Page for MeterChecks {
    fn family(&mut self, family: &Family<'_>, series: &mut dyn FnMut(&mut dyn Series)) {
        let name = family.name.to_owned();
        assert!(is_name(&name) && !name.ends_with("_total"), "{name}: words of lower case, without _total");
        assert!(family.help.ends_with('.'), "{name}: the help text must be a sentence, not {:?}", family.help);
        assert_eq!(self.families.insert(name.clone(), family.kind), None, "{name} is reported twice");
        let mut checks = FamilyChecks { family: *family, series: BTreeMap::new() };
        series(&mut checks);
        self.monotonic.extend(checks.series.into_iter().map(|(labels, values)| ((name.clone(), labels), values)));
    }
}

/// Runs all cases. Values may change while the suite is running.
///
/// # Panics
/// Panics with an explanation if the meter does not conform.
pub fn conformance(meter: &dyn Meter) {
    let read = || {
        let mut checks = MeterChecks::default();
        meter.read(&mut checks);
        checks.monotonic
    };
    let before = read();
    let after = read();
    for (series, values) in &before {
        let now = after.get(series).unwrap_or_else(|| panic!("{series:?} is no longer reported"));
        let decreased = values.iter().zip(now).any(|(before, now)| now < before);
        assert!(!decreased, "{series:?} went back from {values:?} to {now:?}");
    }
}
