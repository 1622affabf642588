//! Combines findings with the same cause, such as those of ten pods that crash alike, into one.

use super::{Finding, ObjectRef};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::mem::swap;
use steersman_domain::Time;

/// Findings have the same cause if they agree in these fields.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cause {
    object: ObjectRef,
    reason: String,
    part: String,
}

/// Decides which of two findings with the same cause supplies the text. The greater one does, and the fields are
/// compared in their order.
#[derive(PartialEq, PartialOrd)]
struct Preference {
    /// The creation of the pod that showed the failure. The newest pod tells the present state.
    pod_created: Option<Time>,
    /// The check of an owner adds evidence to the findings of its pods, which must not get lost.
    lines_of_evidence: usize,
}

impl Preference {
    fn of(finding: &Finding) -> Self {
        Preference {
            pod_created: finding.suspects.iter().filter_map(|suspect| suspect.before).max(),
            lines_of_evidence: finding.evidence.len(),
        }
    }
}

/// Returns one finding for each cause, sorted by object, reason and part.
pub(crate) fn merge(findings: Vec<Finding>) -> Vec<Finding> {
    let mut merged = BTreeMap::new();
    for finding in findings {
        let cause =
            Cause { object: finding.object.clone(), reason: finding.reason.clone(), part: finding.part.clone() };
        match merged.entry(cause) {
            Entry::Vacant(entry) => {
                entry.insert(finding);
            }
            Entry::Occupied(entry) => absorb(entry.into_mut(), finding),
        }
    }
    merged.into_values().collect()
}

/// Leaves in `kept` the preferred text, the worse severity, the earlier time, and the affected objects of both.
fn absorb(kept: &mut Finding, mut other: Finding) {
    if Preference::of(&other) > Preference::of(kept) {
        swap(kept, &mut other);
    }
    kept.severity = kept.severity.min(other.severity);
    kept.since = kept.since.into_iter().chain(other.since).min();
    kept.onset = kept.onset.into_iter().chain(other.onset).min();
    kept.last_occurred = kept.last_occurred.zip(other.last_occurred).map(|(one, other)| one.max(other));
    kept.is_about_site_requests |= other.is_about_site_requests;
    // Moving the smaller set into the larger one keeps this cheap for a workload with thousands of pods.
    if other.affected.len() > kept.affected.len() {
        swap(&mut kept.affected, &mut other.affected);
    }
    kept.affected.extend(other.affected);
}
