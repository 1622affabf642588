//! Field sets across the versions of a kind. Each manager's set uses the names of the version that
//! it wrote.

use super::field_set::{FieldSet, field_element};
use std::borrow::Cow;

/// Fields of an Event with different names in `v1` and in `events.k8s.io/v1`.
pub const RENAMED_EVENT_FIELDS: &[(&str, &str)] = &[
    ("involvedObject", "regarding"),
    ("message", "note"),
    ("reportingComponent", "reportingController"),
    ("source", "deprecatedSource"),
    ("firstTimestamp", "deprecatedFirstTimestamp"),
    ("lastTimestamp", "deprecatedLastTimestamp"),
    ("count", "deprecatedCount"),
];

/// Fields of a HorizontalPodAutoscaler in `autoscaling/v2`, and those that stand for them in `v1`.
const RENAMED_AUTOSCALER_FIELDS: &[(&str, &str)] =
    &[("metrics", "targetCPUUtilizationPercentage"), ("currentMetrics", "currentCPUUtilizationPercentage")];

/// Returns a set with the names of another API version.
pub(super) fn convert<'a>(set: &'a FieldSet, from: &str, to: &str) -> Cow<'a, FieldSet> {
    let mut set = Cow::Borrowed(set);
    match (from, to) {
        ("v1", "events.k8s.io/v1") | ("events.k8s.io/v1", "v1") => swap(set.to_mut(), RENAMED_EVENT_FIELDS),
        ("autoscaling/v1", "autoscaling/v2") | ("autoscaling/v2", "autoscaling/v1") => {
            set.to_mut().retain(|_, spec_or_status| {
                swap(spec_or_status, RENAMED_AUTOSCALER_FIELDS);
                true
            });
        }
        _ => {}
    }
    set
}

fn swap(set: &mut FieldSet, names: &[(&str, &str)]) {
    for (a, b) in names {
        let a = field_element(a);
        let b = field_element(b);
        let below_a = set.take(&a);
        let below_b = set.take(&b);
        set.insert(a, below_b);
        set.insert(b, below_a);
    }
}
