//! Jobs: pods that run to completion.

use crate::entity::entity;
use crate::{
    Condition, Kind, LabelSelector, ObjectMeta, ObjectReference, Pod, PodTemplateSpec, Shared, Str, Time, Uid,
};

/// The finalizer that keeps a Job's terminated pod until it has been counted.
pub const JOB_TRACKING: &str = "batch.kubernetes.io/job-tracking";
/// The annotation and label that hold a pod's completion index.
pub const JOB_COMPLETION_INDEX: &str = "batch.kubernetes.io/job-completion-index";
/// The annotation that holds the number of previous failures for the index.
pub const JOB_INDEX_FAILURES: &str = "batch.kubernetes.io/job-index-failure-count";
/// The label with the UID of the Job.
pub const JOB_CONTROLLER_UID: &str = "batch.kubernetes.io/controller-uid";
/// The label with the name of the Job.
pub const JOB_NAME: &str = "batch.kubernetes.io/job-name";

/// The annotation that holds the time a CronJob's Job was scheduled for.
pub const CRON_JOB_TIME: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";

entity! {
    /// Runs pods until enough of them have succeeded.
    pub struct Job[Kind::Job] {
        metadata: ObjectMeta = "metadata",
        spec: JobSpec = "spec",
        status: JobStatus = "status",
    }

    /// The desired state of a Job.
    pub struct JobSpec {
        /// The maximum number of concurrent pods. Defaults to 1.
        parallelism: Option<i32> = "parallelism",
        /// The number of pods that must succeed. If unset, one success is enough, and the other pods exit on their own.
        completions: Option<i32> = "completions",
        /// How many seconds the Job may run before it fails.
        active_deadline_seconds: Option<i64> = "activeDeadlineSeconds",
        /// Rules for pod failures; the first match applies.
        pod_failure_policy: Option<PodFailurePolicy> = "podFailurePolicy",
        /// Conditions under which an indexed Job succeeds early.
        success_policy: Option<SuccessPolicy> = "successPolicy",
        /// The maximum number of pod failures before the Job fails. Defaults to 6, or to no limit if
        /// `backoffLimitPerIndex` is set.
        backoff_limit: Option<i32> = "backoffLimit",
        /// How many times one index may be retried before it counts as failed.
        backoff_limit_per_index: Option<i32> = "backoffLimitPerIndex",
        /// How many indexes may fail before the whole Job fails.
        max_failed_indexes: Option<i32> = "maxFailedIndexes",
        selector: Option<LabelSelector> = "selector",
        /// True if the user sets the selector and the labels; otherwise they are generated from the
        /// UID.
        manual_selector: Option<bool> = "manualSelector",
        template: Shared<PodTemplateSpec> = "template",
        /// How many seconds after completion the Job is deleted. If unset, it is never deleted.
        ttl_seconds_after_finished: Option<i32> = "ttlSecondsAfterFinished",
        /// `NonIndexed` (the default) or `Indexed`.
        completion_mode: Str = "completionMode",
        /// While true, no pods run.
        suspend: Option<bool> = "suspend",
        /// When a terminating pod is replaced: `TerminatingOrFailed` (the default) or `Failed`.
        pod_replacement_policy: Str = "podReplacementPolicy",
        /// Name of an external controller that manages the Job.
        managed_by: Str = "managedBy",
    }

    /// Rules for pod failures.
    pub struct PodFailurePolicy {
        rules: Vec<PodFailurePolicyRule> = "rules",
    }

    /// Action for a type of pod failure.
    pub struct PodFailurePolicyRule {
        /// `FailJob`, `FailIndex`, `Ignore` or `Count`.
        action: Str = "action",
        on_exit_codes: Option<PodFailurePolicyOnExitCodes> = "onExitCodes",
        on_pod_conditions: Vec<PodFailurePolicyOnPodCondition> = "onPodConditions",
    }

    /// Matches exit codes other than 0.
    pub struct PodFailurePolicyOnExitCodes {
        /// If empty, the rule applies to every container.
        container_name: Str = "containerName",
        /// `In` or `NotIn`.
        operator: Str = "operator",
        values: Vec<i32> = "values",
    }

    /// Matches a condition of the pod.
    pub struct PodFailurePolicyOnPodCondition {
        kind: Str = "type",
        /// Defaults to `True`.
        status: Str = "status",
    }

    /// Rules for early success; the first one that is met applies.
    pub struct SuccessPolicy {
        rules: Vec<SuccessPolicyRule> = "rules",
    }

    /// Indexes that are sufficient for success.
    pub struct SuccessPolicyRule {
        /// Indexes such as `0,2-5`. Defaults to all indexes.
        succeeded_indexes: Str = "succeededIndexes",
        /// How many of these indexes must succeed. Defaults to all of them.
        succeeded_count: Option<i32> = "succeededCount",
    }

    /// The observed state of a Job.
    pub struct JobStatus {
        conditions: Vec<Condition> = "conditions",
        start_time: Option<Time> = "startTime",
        completion_time: Option<Time> = "completionTime",
        active: i32 = "active",
        succeeded: i32 = "succeeded",
        failed: i32 = "failed",
        /// Number of terminating pods.
        terminating: Option<i32> = "terminating",
        /// Indexes such as `0,2-5`.
        completed_indexes: Str = "completedIndexes",
        failed_indexes: Option<Str> = "failedIndexes",
        uncounted_terminated_pods: Option<UncountedTerminatedPods> = "uncountedTerminatedPods",
        ready: Option<i32> = "ready",
    }

    /// UIDs of terminated pods that the counters do not include yet.
    pub struct UncountedTerminatedPods {
        succeeded: Vec<Uid> = "succeeded",
        failed: Vec<Uid> = "failed",
    }

    /// Creates Jobs on a schedule.
    pub struct CronJob[Kind::CronJob] {
        metadata: ObjectMeta = "metadata",
        spec: CronJobSpec = "spec",
        status: CronJobStatus = "status",
    }

    /// The desired state of a CronJob.
    pub struct CronJobSpec {
        /// Cron schedule; see [`Cron`](crate::cron::Cron).
        schedule: Str = "schedule",
        /// An IANA time zone. Defaults to UTC.
        time_zone: Option<Str> = "timeZone",
        /// How late a Job may start, in seconds. If unset, there is no limit.
        starting_deadline_seconds: Option<i64> = "startingDeadlineSeconds",
        /// What to do if the previous Job is still running: `Allow` (the default), `Forbid` or `Replace`.
        concurrency_policy: Str = "concurrencyPolicy",
        suspend: Option<bool> = "suspend",
        job_template: JobTemplateSpec = "jobTemplate",
        /// Defaults to 3.
        successful_jobs_history_limit: Option<i32> = "successfulJobsHistoryLimit",
        /// Defaults to 1.
        failed_jobs_history_limit: Option<i32> = "failedJobsHistoryLimit",
    }

    /// Template for the Jobs of a CronJob.
    pub struct JobTemplateSpec {
        metadata: ObjectMeta = "metadata",
        spec: JobSpec = "spec",
    }

    /// The observed state of a CronJob.
    pub struct CronJobStatus {
        /// Running Jobs.
        active: Vec<ObjectReference> = "active",
        last_schedule_time: Option<Time> = "lastScheduleTime",
        last_successful_time: Option<Time> = "lastSuccessfulTime",
    }
}

impl Job {
    /// Returns the maximum number of concurrent pods.
    pub fn parallelism(&self) -> i32 {
        self.spec.parallelism.unwrap_or(1)
    }

    /// Returns whether each completion has its own index.
    pub fn is_indexed(&self) -> bool {
        self.spec.completion_mode == "Indexed"
    }

    /// Returns whether the Job is suspended.
    pub fn is_suspended(&self) -> bool {
        self.spec.suspend == Some(true)
    }

    /// Returns the condition that ended the Job: `Complete` or `Failed`.
    pub fn finished(&self) -> Option<&Condition> {
        self.status.conditions.iter().find(|c| c.is_true() && matches!(c.kind.as_str(), "Complete" | "Failed"))
    }
}

impl Pod {
    /// Returns the completion index of a pod.
    pub fn completion_index(&self) -> Option<i32> {
        self.metadata.annotations.get(JOB_COMPLETION_INDEX)?.parse().ok().filter(|index| *index >= 0)
    }
}
