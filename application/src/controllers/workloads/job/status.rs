//! Status of a Job: counts, conditions and result.

use super::JobPass;
use super::counts::PodCounts;
use super::verdict::Verdict;
use crate::client::{Part, Write};
use crate::controllers::{Note, Outcome};
use std::sync::Arc;
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::{Condition, Job, JobStatus, Object, Time};

/// Writes the status if it has changed.
pub(super) fn report(pass: &JobPass<'_>, counts: &PodCounts<'_>, verdict: &Verdict, outcome: &mut Outcome) {
    let job = pass.job;
    let now = pass.now.time.truncated();
    let mut status = job.status.clone();
    set_counts(job, counts, &mut status);
    let mut notes = Vec::new();
    sync_suspension(pass, &mut status, now, &mut notes);
    let is_finished = counts.active.is_empty() && counts.terminating == 0 && counts.is_complete();
    match verdict {
        Verdict::Running => {}
        Verdict::Failed(cause) => {
            let condition_of = |kind: &str| Condition::new(kind, true, &cause.reason, cause.message.as_str(), now);
            if set_condition(&mut status.conditions, condition_of("FailureTarget")) {
                outcome.why.push(format!("the Job is failing: {}: {}", cause.reason, cause.message));
            }
            if is_finished {
                set_condition(&mut status.conditions, condition_of("Failed"));
                notes.push(pass.note(true, event_reason(&cause.reason), cause.message.clone()));
            }
        }
        Verdict::Succeeded(cause) => {
            let condition_of = |kind: &str| Condition::new(kind, true, &cause.reason, cause.message.as_str(), now);
            if set_condition(&mut status.conditions, condition_of("SuccessCriteriaMet")) {
                outcome.why.push(format!("succeeded: {}", cause.message));
            }
            if is_finished {
                set_condition(&mut status.conditions, condition_of("Complete"));
                status.completion_time = Some(now);
                notes.push(pass.note(false, "Completed", "Job completed".into()));
            }
        }
    }
    if status == job.status {
        return;
    }
    let mut changed = Job::clone(job);
    changed.status = status;
    let at = outcome.writes.len();
    outcome.writes.push(Write::Update(Object::Job(Arc::new(changed)), Part::Status));
    outcome.notes_of_writes.extend(notes.into_iter().map(|note| (at, note)));
}

/// Maps a reason to one of the known event reasons.
fn event_reason(reason: &str) -> &'static str {
    const KNOWN: [&str; 5] =
        ["PodFailurePolicy", "BackoffLimitExceeded", "DeadlineExceeded", "MaxFailedIndexesExceeded", "FailedIndexes"];
    KNOWN.into_iter().find(|known| *known == reason).unwrap_or("JobFailed")
}

fn set_counts(job: &Job, counts: &PodCounts<'_>, status: &mut JobStatus) {
    let number = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
    status.active = number(counts.active.len());
    status.ready = Some(number(counts.ready));
    status.terminating = Some(number(counts.terminating));
    (status.succeeded, status.failed) = counts.counted;
    status.uncounted_terminated_pods = Some(counts.uncounted.clone());
    if job.is_indexed() {
        status.completed_indexes = counts.completed.to_string().into();
        status.failed_indexes = counts.failed_indexes.as_ref().map(|indexes| indexes.to_string().into());
    }
}

/// Updates start time and suspension; suspended time does not count.
fn sync_suspension(pass: &JobPass<'_>, status: &mut JobStatus, now: Time, notes: &mut Vec<Note>) {
    let was_suspended = condition(&status.conditions, "Suspended").is_some_and(Condition::is_true);
    let is_finishing =
        ["FailureTarget", "SuccessCriteriaMet"].iter().any(|kind| condition(&status.conditions, kind).is_some());
    if pass.job.is_suspended() && !is_finishing {
        let updated = Condition::new("Suspended", true, "JobSuspended", "Job suspended", now);
        set_condition(&mut status.conditions, updated);
        status.start_time = None;
        if !was_suspended {
            notes.push(pass.note(false, "Suspended", "Job suspended".into()));
        }
    } else if status.start_time.is_none() {
        status.start_time = Some(now);
        if was_suspended {
            let updated = Condition::new("Suspended", false, "JobResumed", "Job resumed", now);
            set_condition(&mut status.conditions, updated);
            notes.push(pass.note(false, "Resumed", "Job resumed".into()));
        }
    }
}
