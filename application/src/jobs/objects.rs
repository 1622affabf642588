//! Builds the Jobs, CronJobs and Deployments that run typed functions.

use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::fencing::{UNIQUE, UNREACHABLE};
use steersman_domain::jobs::{
    CONCURRENCY, JobOptions, KEEP_LAST, MAX_RETRY_DELAY, QUEUE, RETRY_DELAY, TIMEOUT, escape_argument, exit,
    offered_label,
};
use steersman_domain::{
    Container, CronJob, Deployment, Job, PodFailurePolicy, PodFailurePolicyOnExitCodes, PodFailurePolicyOnPodCondition,
    PodFailurePolicyRule, PodTemplateSpec, RestartPolicy, Str, Time, Toleration,
};

/// How long a pod stays on a node after the node becomes unreachable. Functions have no local data to wait for, and a
/// job on a lost node takes up a place in its queue.
const UNREACHABLE_TOLERATION_SECS: i64 = 10;

/// The label that selects the pods of a set of workers.
const WORKER_LABEL: &str = "app.kubernetes.io/name";

/// Returns a name for a new job. Names sort by submission time.
pub fn unique_name(job_type: &str, now: Time, random: u64) -> Str {
    format!("{job_type}-{:013x}{:010x}", now.micros().max(0), random >> 24).into()
}

/// Returns the name of the job with an idempotency key. Callers may take keys from their users, so the hash has to
/// resist collisions. The suffix is one character longer than that of [`unique_name`], so the two never clash.
pub fn keyed_name(job_type: &str, key: &str) -> Str {
    let hash = hex::encode(&Sha256::digest(key)[..12]);
    format!("{job_type}-{hash}").into()
}

/// Returns a container that runs a function, and passes it `parameters` (JSON) unchanged.
pub fn function_container(function: &str, parameters: &str) -> Container {
    Container {
        name: "main".into(),
        image: function.into(),
        args: vec![escape_argument(parameters).into()],
        ..Container::default()
    }
}

fn template(function: &str, parameters: &str) -> PodTemplateSpec {
    let mut template = PodTemplateSpec::default();
    let spec = &mut template.spec;
    spec.containers = vec![Arc::new(function_container(function, parameters))];
    spec.runtime_class_name = "task".into();
    spec.node_selector.insert(offered_label(function), "true".into());
    spec.enable_service_links = Some(false);
    spec.tolerations = vec![Arc::new(Toleration {
        key: UNREACHABLE.into(),
        operator: "Exists".into(),
        effect: "NoExecute".into(),
        toleration_seconds: Some(UNREACHABLE_TOLERATION_SECS),
        ..Toleration::default()
    })];
    template
}

fn millis(duration: Duration) -> Str {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX).to_string().into()
}

/// Only the function's own failures use up attempts, and permanent errors are not retried.
fn failure_policy() -> PodFailurePolicy {
    let disrupted = PodFailurePolicyOnPodCondition {
        kind: "DisruptionTarget".into(),
        status: "True".into(),
        ..PodFailurePolicyOnPodCondition::default()
    };
    let rules = vec![
        on_exit("FailJob", &[exit::REJECTED, exit::INVALID_RESULT]),
        on_exit("Ignore", &[exit::INTERRUPTED, exit::UNKNOWN_FUNCTION, exit::KILLED]),
        PodFailurePolicyRule { action: "Ignore".into(), on_pod_conditions: vec![disrupted], ..Default::default() },
    ];
    PodFailurePolicy { rules, ..PodFailurePolicy::default() }
}

/// Returns a rule that takes an action if a container exits with one of these codes.
fn on_exit(action: &str, values: &[i32]) -> PodFailurePolicyRule {
    PodFailurePolicyRule {
        action: action.into(),
        on_exit_codes: Some(PodFailurePolicyOnExitCodes {
            operator: "In".into(),
            values: values.to_vec(),
            ..PodFailurePolicyOnExitCodes::default()
        }),
        ..PodFailurePolicyRule::default()
    }
}

/// Returns a Job, without a name or namespace, that runs a function once.
///
/// `is_keyed` exempts the Job from [`JobOptions::keep_last`], because an idempotency key only works while its Job exists.
pub fn job(job_type: &str, options: &JobOptions, parameters: &str, is_keyed: bool) -> Job {
    let mut template = template(job_type, parameters);
    template.spec.restart_policy = RestartPolicy::Never;
    template.metadata.labels.insert(QUEUE, job_type.into());
    // A partitioned node stops the function before the cluster starts it elsewhere.
    template.metadata.annotations.insert(UNIQUE, "true".into());
    if let Some(timeout) = options.timeout {
        template.metadata.annotations.insert(TIMEOUT, millis(timeout));
    }

    let mut job = Job::default();
    job.metadata.labels.insert(QUEUE, job_type.into());
    let annotations = &mut job.metadata.annotations;
    annotations.insert(CONCURRENCY, options.concurrency.to_string().into());
    annotations.insert(RETRY_DELAY, millis(options.retry_delay));
    annotations.insert(MAX_RETRY_DELAY, millis(options.max_retry_delay));
    if !is_keyed {
        annotations.insert(KEEP_LAST, options.keep_last.to_string().into());
    }
    job.spec.template = Arc::new(template);
    job.spec.backoff_limit = Some(i32::try_from(options.retries).unwrap_or(i32::MAX));
    job.spec.pod_failure_policy = Some(failure_policy());
    job.spec.pod_replacement_policy = "Failed".into();
    job.spec.ttl_seconds_after_finished = Some(i32::try_from(options.keep_for.as_secs()).unwrap_or(i32::MAX));
    job
}

/// Replaces the parameters of a Job that [`job`] returned.
pub fn set_parameters(job: &mut Job, parameters: &str) {
    for container in &mut Arc::make_mut(&mut job.spec.template).spec.containers {
        Arc::make_mut(container).args = vec![escape_argument(parameters).into()];
    }
}

/// Returns a CronJob, without a name or namespace, that submits `job` on a schedule. A run is skipped while the
/// previous one is unfinished.
pub fn cron_job(schedule: &str, time_zone: &str, job: Job) -> CronJob {
    let mut cron = CronJob::default();
    cron.metadata.labels = job.metadata.labels.clone();
    cron.spec.schedule = schedule.into();
    cron.spec.time_zone = Some(time_zone.into());
    cron.spec.concurrency_policy = "Forbid".into();
    cron.spec.job_template.metadata = job.metadata;
    cron.spec.job_template.spec = job.spec;
    cron
}

/// Returns a Deployment, without a namespace, that keeps `replicas` copies of a function running.
pub fn workers(worker_type: &str, replicas: u16, parameters: &str) -> Deployment {
    let mut template = template(worker_type, parameters);
    template.metadata.labels.insert(WORKER_LABEL, worker_type.into());
    let mut deployment = Deployment::default();
    deployment.metadata.name = worker_type.into();
    deployment.metadata.labels = template.metadata.labels.clone();
    deployment.spec.replicas = Some(replicas.into());
    deployment.spec.selector.match_labels = template.metadata.labels.clone();
    deployment.spec.template = Arc::new(template);
    deployment
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::config::expand;
    use steersman_domain::jobs::MAX_NAME_LENGTH;

    #[test]
    fn parameters_survive_variable_expansion() {
        for text in ["DO $$ BEGIN END $$; $(PASSWORD)", "$", "$$$(PASSWORD)", "$($(PASSWORD))$"] {
            let container = function_container("f", text);
            assert_eq!(expand(&container.args[0], |_| Some("hush")), text);
        }
    }

    #[test]
    fn names_sort_by_time_and_leave_room_for_a_pod_suffix() {
        let longest = "a".repeat(MAX_NAME_LENGTH);
        let earlier = unique_name(&longest, Time::from_secs(1_800_000_000), u64::MAX);
        let later = unique_name(&longest, Time::from_secs(1_800_000_001), 0);
        assert!(earlier < later);
        assert!(later.len() + "-abcde".len() <= 63);
        assert!(keyed_name(&longest, "order 7").len() + "-abcde".len() <= 63);
        assert_ne!(keyed_name("a", "order 7"), keyed_name("a", "order 8"));
    }
}
