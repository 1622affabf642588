//! Queues of background jobs.

use crate::finding::Finding;
use crate::view::View;
use std::time::Duration;
use steersman_application::jobs::queue_object::QueueStatus;
use steersman_domain::{Key, Object};

/// The grace period before a due job is reported as unclaimed. A host that can run the job claims it within three seconds,
/// and the status is a few seconds old.
const UNCLAIMED_GRACE: Duration = Duration::from_secs(10);

/// The grace period before a job is reported as overdue. On a very long queue, the status can be 30 seconds old.
const OVERDUE_GRACE: Duration = Duration::from_secs(40);

/// Unreadable parameters are reported for this long after a host last tried them. Hosts retry at least every 75 seconds.
const UNREADABLE_WINDOW: Duration = Duration::from_secs(180);

fn jobs(count: u64) -> String {
    if count == 1 { "1 job".to_owned() } else { format!("{count} jobs") }
}

/// Returns a `steer queue` command for the queue.
fn command(verb: &str, key: &Key) -> String {
    format!("steer queue {verb} -n {} {}", key.namespace, key.name)
}

pub(crate) fn check_queue(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let key = object.key();
    let status = QueueStatus::of(object);
    let stuck = unreadable(view, &key, &status).or_else(|| not_running(view, &key, &status));
    stuck.into_iter().chain(overdue(view, &key, &status)).chain(failed(&key, &status)).collect()
}

fn unreadable(view: &View<'_>, key: &Key, status: &QueueStatus) -> Option<Finding> {
    let job = status.unreadable.as_ref().filter(|job| !view.is_older(Some(job.at.0), UNREADABLE_WINDOW))?;
    let cause = format!("the parameters of a job do not match the type that node {} has registered", job.node);
    let remedy = format!(
        "If a newer release submitted the job, upgrade the hosts. Otherwise, delete it with `{} ID`. It waits without \
         using up attempts.",
        command("delete", key)
    );
    Some(
        Finding::warning(key, "JobParametersMismatch", cause)
            .evidence(format!("{}: {}", job.id, job.error))
            .remedy(remedy),
    )
}

fn not_running(view: &View<'_>, key: &Key, status: &QueueStatus) -> Option<Finding> {
    if status.paused {
        // A pause is intended, so it is only reported to a user who asks about this queue.
        let finding = Finding::warning(key, "Stopped", "it is paused");
        return view
            .is_subject(key)
            .then(|| finding.remedy(format!("To resume it, run `{}`.", command("resume", key))));
    }
    if status.waiting == 0 || !status.nodes.is_empty() || !view.is_older(status.waiting_since, UNCLAIMED_GRACE) {
        return None;
    }
    let cause = format!("{} cannot start, because no host program has registered this job type", jobs(status.waiting));
    let finding = Finding::error(key, "NoJobHost", cause).since(status.waiting_since);
    Some(finding.remedy("Start a host that calls `register_job` with this name."))
}

fn overdue(view: &View<'_>, key: &Key, status: &QueueStatus) -> Option<Finding> {
    let seconds = status.timeout_seconds?;
    let limit = Duration::from_secs(seconds.into()) + OVERDUE_GRACE;
    let job = status.running_jobs.iter().rfind(|job| view.is_older(Some(job.since), limit))?;
    let cause = format!("job {} is still running on node {}, although its timeout is {seconds} s", job.id, job.node);
    let remedy = "A blocking function counts towards the concurrency limit until it returns. Make it check \
                  `job.is_stopping()`, and restart its host to end this run.";
    Some(Finding::warning(key, "JobNotStopping", cause).remedy(remedy))
}

fn failed(key: &Key, status: &QueueStatus) -> Option<Finding> {
    let latest = status.failed_jobs.first()?;
    let remedy = format!(
        "List them with `{}`. Once the cause is fixed, run `{} --failed`. To drop every job in that list, run `{} \
         --failed`.",
        command("jobs", key),
        command("retry", key),
        command("delete", key)
    );
    let error = latest.error.as_deref().unwrap_or_default();
    let finding =
        Finding::warning(key, "JobsFailed", format!("{} failed and will not be retried", jobs(status.failed)));
    Some(finding.evidence(format!("{} failed on attempt {}: {error}", latest.id, latest.attempt)).remedy(remedy))
}
