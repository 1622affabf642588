//! Tells which findings of a series of diagnoses are new, and which are resolved.

use crate::finding::{Finding, ObjectRef, Severity};
use crate::scene::Want;
use crate::survey::Survey;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The identity of a finding. Its sentences change, since they have counts and ages.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FindingId {
    severity: Severity,
    object: ObjectRef,
    reason: String,
}

impl From<&Finding> for FindingId {
    fn from(finding: &Finding) -> Self {
        FindingId { severity: finding.severity, object: finding.object.clone(), reason: finding.reason.clone() }
    }
}

/// The difference that one diagnosis has made.
#[derive(Debug, Default)]
pub struct Changes {
    /// The findings that were not open before, worst first.
    pub new: Vec<Finding>,
    /// The findings that have ended, with their last text.
    pub resolved: Vec<Finding>,
}

#[derive(Debug)]
struct Open {
    finding: Finding,
    last_seen: Duration,
    /// All that could be read when the finding was last seen.
    basis: Arc<BTreeSet<Want>>,
}

/// The open findings of one subject.
#[derive(Debug)]
pub struct Tracker {
    open: BTreeMap<FindingId, Open>,
    hold: Duration,
}

impl Tracker {
    /// Creates a tracker that keeps a finding open for the time `hold` after it was last seen. That bridges short gaps,
    /// such as the replacement of a failing pod.
    pub fn new(hold: Duration) -> Self {
        Tracker { open: BTreeMap::new(), hold }
    }

    /// Takes the next diagnosis, with its time on a monotonic clock.
    ///
    /// A finding stays open while a read fails that had succeeded when the finding was last seen. So an outage resolves
    /// nothing, and a kind that the user may never list holds nothing back.
    pub fn update(&mut self, survey: Survey, now: Duration) -> Changes {
        let Survey { diagnosis, reads } = survey;
        let basis = Arc::new(reads.succeeded);
        let mut changes = Changes::default();
        let mut earlier = std::mem::take(&mut self.open);
        for finding in diagnosis.findings {
            let id = FindingId::from(&finding);
            if !earlier.contains_key(&id) && !self.open.contains_key(&id) {
                changes.new.push(finding.clone());
            }
            earlier.remove(&id);
            self.open.entry(id).or_insert_with(|| Open { finding, last_seen: now, basis: basis.clone() });
        }
        for (id, absent) in earlier {
            if now.saturating_sub(absent.last_seen) >= self.hold && absent.basis.is_disjoint(&reads.failed) {
                changes.resolved.push(absent.finding);
            } else {
                self.open.insert(id, absent);
            }
        }
        changes
    }

    /// Returns the open findings with their latest texts, errors first.
    pub fn open(&self) -> impl Iterator<Item = &Finding> {
        self.open.values().map(|open| &open.finding)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reader::Collection;
    use steersman_domain::{Key, Kind};

    /// Returns a survey that has asked for pods and nodes, with a crash of one pod for each cause.
    fn survey(causes: &[&str], unreadable: &[Kind]) -> Survey {
        let mut survey = Survey::default();
        let pod = Key::new(Kind::Pod, "default", "web");
        survey.diagnosis.findings = causes.iter().map(|cause| Finding::error(&pod, "Crash", cause)).collect();
        for kind in [Kind::Pod, Kind::Node] {
            let reads = if unreadable.contains(&kind) { &mut survey.reads.failed } else { &mut survey.reads.succeeded };
            reads.insert(Want::List(Collection::of(&Key::new(kind, "", ""))));
        }
        survey
    }

    /// Returns the numbers of new and of resolved findings.
    fn update(tracker: &mut Tracker, second: u64, survey: Survey) -> [usize; 2] {
        let changes = tracker.update(survey, Duration::from_secs(second));
        [changes.new.len(), changes.resolved.len()]
    }

    #[test]
    fn a_finding_outlasts_other_words_and_short_gaps() {
        let mut tracker = Tracker::new(Duration::from_secs(5));
        assert_eq!(update(&mut tracker, 0, survey(&["main, 1 restart", "sidecar"], &[])), [1, 0]);
        assert_eq!(update(&mut tracker, 2, survey(&[], &[])), [0, 0]);
        assert_eq!(update(&mut tracker, 4, survey(&["main, 2 restarts", "sidecar"], &[])), [0, 0]);
        assert_eq!(Vec::from_iter(tracker.open().map(|finding| &finding.cause)), ["main, 2 restarts"]);
        assert_eq!(update(&mut tracker, 8, survey(&[], &[])), [0, 0]);
        assert_eq!(update(&mut tracker, 9, survey(&[], &[])), [0, 1]);
        assert_eq!(update(&mut tracker, 10, survey(&["main"], &[])), [1, 0]);
    }

    #[test]
    fn only_a_read_that_used_to_succeed_holds_a_finding_open() {
        let mut tracker = Tracker::new(Duration::ZERO);
        assert_eq!(update(&mut tracker, 0, survey(&["main"], &[Kind::Node])), [1, 0]);
        for second in [1, 1000] {
            assert_eq!(update(&mut tracker, second, survey(&[], &[Kind::Node, Kind::Pod])), [0, 0]);
        }
        assert_eq!(update(&mut tracker, 1001, survey(&[], &[Kind::Node])), [0, 1]);
    }
}
