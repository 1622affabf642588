//! Determines whether a Job has finished, and why.

use super::counts::PodCounts;
use crate::controllers::{Moment, Outcome};
use std::time::Duration;
use steersman_domain::indexes::Indexes;
use steersman_domain::{Condition, Job, RestartPolicy, SuccessPolicyRule};

/// Reason for the end of a Job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cause {
    pub(super) reason: String,
    pub(super) message: String,
}

/// State of a Job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Running,
    Failed(Cause),
    Succeeded(Cause),
}

fn cause(reason: &str, message: impl Into<String>) -> Cause {
    Cause { reason: reason.into(), message: message.into() }
}

/// Returns the state of the Job. A final state in the status does not change.
pub(super) fn verdict(job: &Job, counts: &PodCounts<'_>, now: Moment, outcome: &mut Outcome) -> Verdict {
    let true_condition = |kind: &str| job.status.conditions.iter().find(|c| c.kind == kind && c.is_true());
    let cause_of = |c: &Condition| Cause { reason: c.reason.to_string(), message: c.message.to_string() };
    if let Some(target) = true_condition("FailureTarget") {
        return Verdict::Failed(cause_of(target));
    }
    if let Some(met) = true_condition("SuccessCriteriaMet") {
        return Verdict::Succeeded(cause_of(met));
    }
    if let Some(reason) = failure_cause(job, counts, now, outcome) {
        return Verdict::Failed(reason);
    }
    match success_cause(job, counts) {
        Some(reason) => Verdict::Succeeded(reason),
        None => Verdict::Running,
    }
}

fn failure_cause(job: &Job, counts: &PodCounts<'_>, now: Moment, outcome: &mut Outcome) -> Option<Cause> {
    if let Some(reason) = &counts.fatal {
        return Some(cause("PodFailurePolicy", reason));
    }
    let limit = job.spec.backoff_limit.unwrap_or(6);
    if counts.failed > limit || restarts_too_often(job, counts, limit) {
        return Some(cause("BackoffLimitExceeded", "Job has reached the specified backoff limit"));
    }
    if let (Some(deadline), Some(start), false) =
        (job.spec.active_deadline_seconds, job.status.start_time, job.is_suspended())
    {
        let end = start.after(Duration::from_secs(u64::try_from(deadline).unwrap_or(0)));
        if end <= now.time {
            return Some(cause("DeadlineExceeded", "Job was active longer than specified deadline"));
        }
        outcome.requeue_after(end.since(now.time));
    }
    let failed = counts.failed_indexes.as_ref().map_or(0, Indexes::len);
    if job.spec.max_failed_indexes.is_some_and(|max| failed > max) {
        let message = "Job has exceeded the specified maximal number of failed indexes";
        return Some(cause("MaxFailedIndexesExceeded", message));
    }
    if failed > 0
        && job.spec.completions.is_some_and(|all| counts.succeeded + failed >= all)
        && counts.active.is_empty()
    {
        return Some(cause("FailedIndexes", "Job has failed indexes"));
    }
    None
}

/// Restarts of containers in place count as failures too.
fn restarts_too_often(job: &Job, counts: &PodCounts<'_>, limit: i32) -> bool {
    if job.spec.template.spec.restart_policy != RestartPolicy::OnFailure {
        return false;
    }
    let statuses = counts
        .active
        .iter()
        .flat_map(|pod| pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses));
    let restarts: i64 = statuses.map(|s| i64::from(s.restart_count.0)).sum();
    if limit == 0 { restarts > 0 } else { restarts >= i64::from(limit) }
}

fn success_cause(job: &Job, counts: &PodCounts<'_>) -> Option<Cause> {
    let rules = job.spec.success_policy.iter().flat_map(|policy| &policy.rules);
    if let Some(at) = rules.into_iter().position(|rule| is_met(rule, &counts.completed)) {
        return Some(cause("SuccessPolicy", format!("Matched rules at index {at}")));
    }
    let enough = match job.spec.completions {
        None => counts.succeeded > 0 && counts.active.is_empty(),
        Some(wanted) => counts.succeeded >= wanted && !job.is_suspended(),
    };
    enough.then(|| cause("CompletionsReached", "Reached expected number of succeeded pods"))
}

fn is_met(rule: &SuccessPolicyRule, completed: &Indexes) -> bool {
    let required = Indexes::parse(&rule.succeeded_indexes).unwrap_or_default();
    let (done, all) = match required.is_empty() {
        true => (completed.len(), i32::MAX),
        false => {
            // A rule can name billions of indexes in a few bytes, while each completed one has taken a pod.
            let done = completed.iter().filter(|index| required.contains(*index)).count();
            (i32::try_from(done).unwrap_or(i32::MAX), required.len())
        }
    };
    done >= rule.succeeded_count.unwrap_or(all)
}
