//! Decides from a series of checks whether the disk of a node has failed. The pods of such a node leave their Services,
//! so neither one error nor a slow disk may count, and one success does not end a failure.

use std::time::Duration;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, PodStatus, Str, Time};

/// The reason of the condition `Ready` of a node whose disk has failed.
pub const DISK_FAILURE: &str = "DiskFailure";
/// Time after which a check hangs. Linux reports a task as hung after the same time.
pub const CHECK_TIMEOUT: Duration = Duration::from_secs(120);

/// Interval between checks of a disk that works.
const INTERVAL: Duration = Duration::from_secs(10);
/// Interval between checks while the state of a disk may be changing.
const SHORT_INTERVAL: Duration = Duration::from_secs(2);
/// Consecutive errors after which a disk has failed.
const ERRORS_TO_FAIL: u32 = 3;
/// Consecutive checks that a failed disk must pass.
const PASSES_TO_RECOVER: u32 = 5;

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CheckResult {
    /// The disk has stored the data within [`CHECK_TIMEOUT`].
    Passed,
    /// The disk has given an error, which the text describes.
    Failed(Str),
    /// The check has not ended within [`CHECK_TIMEOUT`], as the text describes.
    Hangs(Str),
}

/// The state of the disks of one node.
#[derive(Clone, Debug, Default)]
pub struct DiskHealth {
    failure: Option<Str>,
    errors: u32,
    passes: u32,
}

impl DiskHealth {
    /// Records the result of a check.
    pub fn observe(&mut self, result: CheckResult) {
        match result {
            CheckResult::Passed => {
                self.errors = 0;
                self.passes = self.passes.saturating_add(1);
                if self.passes >= PASSES_TO_RECOVER {
                    self.failure = None;
                }
            }
            CheckResult::Failed(message) => {
                self.errors = self.errors.saturating_add(1);
                self.passes = 0;
                if self.errors >= ERRORS_TO_FAIL {
                    self.failure = Some(message);
                }
            }
            CheckResult::Hangs(message) => {
                self.passes = 0;
                self.failure = Some(message);
            }
        }
    }

    /// Returns the description of the failure, or `None` if the disk works.
    pub fn failure(&self) -> Option<&Str> {
        self.failure.as_ref()
    }

    /// Returns the delay before the next check.
    pub fn delay(&self) -> Duration {
        if self.failure.is_some() || self.errors > 0 { SHORT_INTERVAL } else { INTERVAL }
    }
}

/// Returns the condition `Ready` of a node whose disk has failed, without times.
pub fn node_condition(failure: &Str) -> Condition {
    Condition {
        kind: "Ready".into(),
        status: "False".into(),
        reason: DISK_FAILURE.into(),
        message: failure.clone(),
        ..Condition::default()
    }
}

/// Takes the readiness from a pod on a node whose disk has failed. `previous` is the status that was reported last.
///
/// The node controller does this for an unreachable node. Here the agent still runs, and would undo such a write.
pub fn withhold_readiness(status: &mut PodStatus, previous: &PodStatus, now: Time) {
    let Some(ready) = status.conditions.iter_mut().find(|it| it.kind == "Ready" && it.is_true()) else { return };
    ready.status = "False".into();
    ready.reason = "NodeNotReady".into();
    ready.message = "the disk on the pod's node failed".into();
    ready.last_transition_time = match condition(&previous.conditions, "Ready") {
        Some(before) if !before.is_true() => before.last_transition_time,
        _ => Some(now.truncated()),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the state after each check, with `x` for a failure. The checks are `.` for a pass, `e` for an error
    /// and `h` for a hang.
    fn states(checks: &str) -> String {
        let mut health = DiskHealth::default();
        let mut states = String::new();
        for check in checks.chars() {
            health.observe(match check {
                '.' => CheckResult::Passed,
                'e' => CheckResult::Failed("error".into()),
                _ => CheckResult::Hangs("hangs".into()),
            });
            states.push(if health.failure().is_some() { 'x' } else { '.' });
        }
        states
    }

    #[test]
    fn single_errors_are_no_failure() {
        assert_eq!(states("e.ee.e"), "......");
    }

    #[test]
    fn a_failure_ends_after_five_passes_in_a_row() {
        assert_eq!(states("eee....."), "..xxxxx.");
        assert_eq!(states("h....e....h....."), "xxxxxxxxxxxxxxx.");
    }
}
