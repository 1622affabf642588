//! Matches labels against the plain selector of a Service.

use steersman_domain::{Map, Str};

/// Returns whether labels include all entries of a selector.
pub(crate) fn has_labels(labels: &Map<Str>, selector: &Map<Str>) -> bool {
    selector.iter().all(|(key, value)| labels.get(key) == Some(value))
}
