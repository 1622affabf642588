//! Tells which findings of a series of diagnoses are new, and which are resolved.

mod places;

use crate::finding::{Finding, ObjectRef, Severity};
use crate::scene::Want;
use crate::survey::{Sight, Survey};
pub use places::in_turns;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Key;

/// The reasons of the findings that come from the counts of the gateways, and from no pod.
const REQUESTS_FAIL: &str = "RequestsFail";
const REQUESTS_UNMATCHED: &str = "RequestsUnmatched";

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
    opened: Duration,
    last_seen: Duration,
    /// All that could be read when the finding was last seen.
    basis: Arc<BTreeSet<Want>>,
    /// The workloads whose ready pods have shown it then.
    sampled: Vec<Key>,
}

impl Open {
    /// Returns whether a read has failed that may have shown the finding. A diagnosis reads details of all namespaces, and
    /// one unreadable log must not keep the findings of the others open.
    fn may_be_hidden(&self, failed: &BTreeSet<Want>) -> bool {
        failed.intersection(&self.basis).any(|want| match want {
            Want::List(_) => true,
            Want::Traffic(_) => [REQUESTS_FAIL, REQUESTS_UNMATCHED].contains(&self.finding.reason.as_str()),
            _ => self.finding.object.namespace == want.namespace(),
        })
    }
}

/// The open findings of one subject.
#[derive(Debug)]
pub struct Tracker {
    open: BTreeMap<FindingId, Open>,
    /// The findings that an intended event may have caused, each with the time at which it was first seen.
    waiting: BTreeMap<FindingId, Duration>,
    /// The limits of the last diagnosis.
    sight: Sight,
    hold: Duration,
    patience: Duration,
}

impl Tracker {
    /// Creates a tracker that keeps a finding open for the time `hold` after it was last seen. That bridges short gaps,
    /// such as the replacement of a failing pod.
    pub fn new(hold: Duration) -> Self {
        Tracker {
            open: BTreeMap::new(),
            waiting: BTreeMap::new(),
            sight: Sight::default(),
            hold,
            patience: Duration::ZERO,
        }
    }

    /// Lets a new finding wait for up to this time while a restart, a drain, an update or a release may be its cause.
    #[must_use]
    pub fn patient(self, patience: Duration) -> Self {
        Tracker { patience, ..self }
    }

    /// Takes the next diagnosis, with its time on a monotonic clock.
    ///
    /// A finding stays open while a read fails that had succeeded when the finding was last seen. So an outage resolves
    /// nothing, and a kind that the user may never list holds nothing back. It also stays open while the diagnosis
    /// cannot judge its objects, as during the restart of their node.
    pub fn update(&mut self, survey: Survey, now: Duration) -> Changes {
        let Survey { diagnosis, reads, sight } = survey;
        let basis = Arc::new(reads.succeeded);
        let mut changes = Changes::default();
        let mut earlier = std::mem::take(&mut self.open);
        let waited = std::mem::take(&mut self.waiting);
        for finding in diagnosis.findings {
            let id = FindingId::from(&finding);
            if self.open.contains_key(&id) {
                continue;
            }
            let opened = earlier.remove(&id).map(|open| open.opened);
            if opened.is_none() {
                let first_seen = waited.get(&id).copied().unwrap_or(now);
                if finding.is_expected && now.saturating_sub(first_seen) < self.patience {
                    self.waiting.insert(id, first_seen);
                    continue;
                }
                changes.new.push(finding.clone());
            }
            let sampled = if finding.reason == REQUESTS_FAIL { Vec::new() } else { sight.sampled_for(&finding) };
            let opened = opened.unwrap_or(now);
            self.open.insert(id, Open { finding, opened, last_seen: now, basis: basis.clone(), sampled });
        }
        for (id, absent) in earlier {
            let may_hold = absent.may_be_hidden(&reads.failed) || sight.may_miss(&absent.finding, &absent.sampled);
            if now.saturating_sub(absent.last_seen) >= self.hold && !may_hold {
                changes.resolved.push(absent.finding);
            } else {
                self.open.insert(id, absent);
            }
        }
        self.sight = sight;
        changes
    }

    /// Returns the open findings with their latest texts, errors first.
    pub fn open(&self) -> impl Iterator<Item = &Finding> {
        self.open.values().map(|open| &open.finding)
    }

    /// Returns at most a number of open findings. The namespaces take turns, and each begins with its oldest errors. If
    /// there are more, the last one is a finding that says so.
    pub fn placed(&self, places: usize) -> Vec<Finding> {
        let mut open: Vec<&Open> = self.open.values().collect();
        open.sort_by_key(|open| (open.finding.severity, open.opened));
        places::share(open.into_iter().map(|open| &open.finding).collect(), places)
    }

    /// Returns whether a finding is open.
    pub fn is_open(&self, id: &FindingId) -> bool {
        self.open.contains_key(id)
    }

    /// Returns whether an object has an open or a waiting finding with a reason, of any severity.
    pub fn has(&self, object: &ObjectRef, reason: &str) -> bool {
        [Severity::Error, Severity::Warning].into_iter().any(|severity| {
            let id = FindingId { severity, object: object.clone(), reason: reason.to_owned() };
            self.open.contains_key(&id) || self.waiting.contains_key(&id)
        })
    }

    /// Returns whether the last diagnosis may have missed a finding of an object that an earlier tracker has known.
    pub fn may_miss(&self, object: &ObjectRef) -> bool {
        self.sight.may_miss_any_of(object)
    }

    /// Returns whether a finding waits for the end of an intended event.
    pub fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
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
    fn an_expected_finding_waits_for_the_end_of_its_cause_or_of_the_patience() {
        let expected = || {
            let mut survey = survey(&["main"], &[]);
            survey.diagnosis.findings[0].is_expected = true;
            survey
        };
        let mut tracker = Tracker::new(Duration::ZERO).patient(Duration::from_secs(100));
        assert_eq!(update(&mut tracker, 0, expected()), [0, 0]);
        assert_eq!(update(&mut tracker, 1, survey(&[], &[])), [0, 0]);
        assert_eq!(update(&mut tracker, 2, expected()), [0, 0]);
        assert_eq!(update(&mut tracker, 3, survey(&["main"], &[])), [1, 0]);
        assert_eq!(update(&mut tracker, 4, expected()), [0, 0]);
        assert_eq!(update(&mut tracker, 5, survey(&[], &[])), [0, 1]);
        assert_eq!(update(&mut tracker, 6, expected()), [0, 0]);
        assert_eq!(update(&mut tracker, 106, expected()), [1, 0]);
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
