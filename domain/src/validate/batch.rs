//! Validation of Jobs and CronJobs.

use super::path::{Errors, Path};
use super::{meta, pod};
use crate::cron::{Cron, time_zone};
use crate::indexes::Indexes;
use crate::meta::condition;
use crate::selector::Selector;
use crate::{
    Condition, CronJob, Job, JobSpec, PodFailurePolicy, PodFailurePolicyOnExitCodes, PodTemplateSpec, RestartPolicy,
    Shared, SuccessPolicy, names,
};

/// Maximum parallelism and completions of an indexed Job.
const MAX_INDEXED_PODS: i32 = 100_000;
/// The maximum number of completions for a Job that sets `backoffLimitPerIndex`.
const MAX_INDEXES_WITH_LIMITS: i32 = 100_000;
/// Maximum rules per policy, and maximum values per rule.
const MAX_RULES: usize = 20;
const MAX_VALUES: usize = 255;

/// The maximum length of a CronJob's name. It leaves room for the 11-character suffix in its Jobs' names.
const MAX_CRON_JOB_NAME: usize = 52;

/// Validates a Job.
pub(super) fn job(job: &Job, errors: &mut Errors) {
    let root = Path::root();
    let path = root.field("spec");
    let spec = &job.spec;
    if spec.completion_mode == "Indexed" && spec.completions.is_some_and(|c| c > 0) {
        let last = format!("{}-{}", job.metadata.name, spec.completions.unwrap_or(1) - 1);
        let metadata = root.field("metadata");
        errors.check_name(&metadata.field("name"), &last, names::label(&last));
    }
    job_spec(spec, &path, errors);
    match &spec.selector {
        None => errors.required(&path.field("selector"), "set the selector of the pods, or remove manualSelector"),
        Some(selector) => {
            meta::selector(selector, &path.field("selector"), errors);
            let matches = Selector::from_labels(selector).is_ok_and(|s| s.matches(&spec.template.metadata.labels));
            if !matches {
                let labels = &spec.template.metadata.labels;
                let template = path.field("template");
                let metadata = template.field("metadata");
                errors.invalid(&metadata.field("labels"), labels, "`selector` does not match template `labels`");
            }
        }
    }
}

/// Validates a CronJob.
pub(super) fn cron_job(cron: &CronJob, errors: &mut Errors) {
    let root = Path::root();
    let path = root.field("spec");
    let spec = &cron.spec;
    if cron.metadata.name.len() > MAX_CRON_JOB_NAME {
        let metadata = root.field("metadata");
        let detail = format!(
            "must be no more than {MAX_CRON_JOB_NAME} characters, because a time suffix is added to name each Job"
        );
        errors.invalid(&metadata.field("name"), cron.metadata.name.as_str(), detail);
    }
    if spec.schedule.is_empty() {
        errors.required(&path.field("schedule"), "a cron schedule, such as \"*/5 * * * *\"");
    } else if let Err(reason) = Cron::parse(&spec.schedule) {
        errors.invalid(&path.field("schedule"), spec.schedule.as_str(), reason.to_string());
    }
    match spec.time_zone.as_deref() {
        None => {}
        Some("") => errors.invalid(&path.field("timeZone"), "", "must be nil or non-empty string"),
        Some(zone) => {
            if let Err(reason) = time_zone(zone) {
                errors.invalid(&path.field("timeZone"), zone, reason);
            }
        }
    }
    if !spec.concurrency_policy.is_empty() {
        let policies = ["Allow", "Forbid", "Replace"];
        errors.one_of(&path.field("concurrencyPolicy"), &spec.concurrency_policy, &policies);
    }
    for (field, value) in [
        ("startingDeadlineSeconds", spec.starting_deadline_seconds),
        ("successfulJobsHistoryLimit", spec.successful_jobs_history_limit.map(i64::from)),
        ("failedJobsHistoryLimit", spec.failed_jobs_history_limit.map(i64::from)),
    ] {
        errors.not_negative(&path.field(field), value.unwrap_or(0));
    }
    let template = path.field("jobTemplate");
    let metadata = template.field("metadata");
    let made = &spec.job_template;
    meta::labels(&made.metadata.labels, &metadata.field("labels"), errors);
    meta::annotations(&made.metadata.annotations, &metadata.field("annotations"), errors);
    let job = template.field("spec");
    if made.spec.manual_selector == Some(true) {
        errors.unsupported(&job.field("manualSelector"), true, &["nil", "false"]);
    }
    if made.spec.selector.is_some() {
        errors.invalid(&job.field("selector"), "", "`selector` will be auto-generated: leave it out");
    }
    job_spec(&made.spec, &job, errors);
}

/// Validates the specification of a Job or of a CronJob's template.
pub(super) fn job_spec(spec: &JobSpec, path: &Path<'_>, errors: &mut Errors) {
    for (field, value) in [
        ("parallelism", spec.parallelism.map(i64::from)),
        ("completions", spec.completions.map(i64::from)),
        ("activeDeadlineSeconds", spec.active_deadline_seconds),
        ("backoffLimit", spec.backoff_limit.map(i64::from)),
        ("backoffLimitPerIndex", spec.backoff_limit_per_index.map(i64::from)),
        ("maxFailedIndexes", spec.max_failed_indexes.map(i64::from)),
        ("ttlSecondsAfterFinished", spec.ttl_seconds_after_finished.map(i64::from)),
    ] {
        errors.not_negative(&path.field(field), value.unwrap_or(0));
    }
    mode(spec, path, errors);
    pod::any_template(&spec.template, &path.field("template"), errors);
    restarts(spec, path, errors);
    if let Some(policy) = &spec.pod_failure_policy {
        failure_policy(policy, spec, &path.field("podFailurePolicy"), errors);
    }
    if let Some(policy) = &spec.success_policy {
        success_policy(policy, spec, &path.field("successPolicy"), errors);
    }
    if !spec.pod_replacement_policy.is_empty() {
        let path = path.field("podReplacementPolicy");
        let supported =
            if spec.pod_failure_policy.is_some() { &["Failed"][..] } else { &["Failed", "TerminatingOrFailed"] };
        errors.one_of(&path, &spec.pod_replacement_policy, supported);
    }
    if !spec.managed_by.is_empty() && !spec.managed_by.contains('/') {
        let detail = "must be a domain-prefixed path (such as \"acme.io/foo\")";
        errors.invalid(&path.field("managedBy"), spec.managed_by.as_str(), detail);
    }
}

fn mode(spec: &JobSpec, path: &Path<'_>, errors: &mut Errors) {
    match spec.completion_mode.as_str() {
        "Indexed" => {
            let completions = path.field("completions");
            match spec.completions {
                None => errors.required(&completions, "when completion mode is Indexed"),
                Some(_) if spec.parallelism.unwrap_or(1) > MAX_INDEXED_PODS => {
                    let detail =
                        format!("must be less than or equal to {MAX_INDEXED_PODS} when completion mode is Indexed");
                    errors.invalid(&path.field("parallelism"), spec.parallelism.unwrap_or(1), detail);
                }
                Some(count) if spec.backoff_limit_per_index.is_some() && count > MAX_INDEXES_WITH_LIMITS => {
                    let detail =
                        format!("must be less than or equal to {MAX_INDEXES_WITH_LIMITS} with backoffLimitPerIndex");
                    errors.invalid(&completions, count, detail);
                }
                Some(_) => {}
            }
        }
        "" | "NonIndexed" => {
            let indexed = "requires indexed completion mode: set completionMode: Indexed";
            if spec.backoff_limit_per_index.is_some() {
                errors.invalid(&path.field("backoffLimitPerIndex"), spec.backoff_limit_per_index, indexed);
            }
            if spec.success_policy.is_some() {
                errors.invalid(&path.field("successPolicy"), "", indexed);
            }
        }
        other => errors.unsupported(&path.field("completionMode"), other, &["NonIndexed", "Indexed"]),
    }
    if let Some(max) = spec.max_failed_indexes {
        let path = path.field("maxFailedIndexes");
        if spec.backoff_limit_per_index.is_none() {
            errors.invalid(&path, max, "requires backoffLimitPerIndex");
        } else if max > spec.completions.unwrap_or(0) {
            errors.invalid(&path, max, "must be less than or equal to completions");
        }
    }
}

fn restarts(spec: &JobSpec, path: &Path<'_>, errors: &mut Errors) {
    let template = path.field("template");
    let template = template.field("spec");
    let path = template.field("restartPolicy");
    match spec.template.spec.restart_policy {
        RestartPolicy::Always => {
            errors.required(&path, "valid values: \"OnFailure\", \"Never\"; a Job's pods must be able to finish");
        }
        RestartPolicy::OnFailure if spec.pod_failure_policy.is_some() => {
            errors.invalid(&path, "OnFailure", "only \"Never\" is supported when podFailurePolicy is specified");
        }
        RestartPolicy::OnFailure if spec.backoff_limit_per_index.is_some() => {
            errors.invalid(&path, "OnFailure", "only \"Never\" is supported when backoffLimitPerIndex is specified");
        }
        RestartPolicy::OnFailure | RestartPolicy::Never => {}
    }
}

fn failure_policy(policy: &PodFailurePolicy, spec: &JobSpec, path: &Path<'_>, errors: &mut Errors) {
    let rules = path.field("rules");
    if policy.rules.len() > MAX_RULES {
        errors.invalid(&rules, policy.rules.len(), format!("must have at most {MAX_RULES} items"));
    }
    for (at, rule) in policy.rules.iter().enumerate() {
        let path = rules.index(at);
        let action = path.field("action");
        errors.one_of(&action, &rule.action, &["Count", "FailIndex", "FailJob", "Ignore"]);
        if rule.action == "FailIndex" && spec.backoff_limit_per_index.is_none() {
            errors.invalid(&action, "FailIndex", "requires the backoffLimitPerIndex to be set");
        }
        match (&rule.on_exit_codes, rule.on_pod_conditions.is_empty()) {
            (Some(_), false) => {
                errors.invalid(&path, "", "specifying both OnExitCodes and OnPodConditions is not supported")
            }
            (None, true) => errors.invalid(&path, "", "specifying one of OnExitCodes and OnPodConditions is required"),
            (Some(codes), true) => exit_codes(codes, &spec.template, &path.field("onExitCodes"), errors),
            (None, false) => {}
        }
        for (at, condition) in rule.on_pod_conditions.iter().enumerate() {
            let list = path.field("onPodConditions");
            let path = list.index(at);
            errors.check_name(&path.field("type"), &condition.kind, names::qualified_name(&condition.kind));
            if !condition.status.is_empty() {
                errors.one_of(&path.field("status"), &condition.status, &["False", "True", "Unknown"]);
            }
        }
    }
}

fn exit_codes(
    codes: &PodFailurePolicyOnExitCodes,
    template: &Shared<PodTemplateSpec>,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let spec = &template.spec;
    let known = || spec.containers.iter().chain(&spec.init_containers).any(|c| c.name == codes.container_name);
    if !codes.container_name.is_empty() && !known() {
        let detail = "must be one of the container or initContainer names in the pod template";
        errors.invalid(&path.field("containerName"), codes.container_name.as_str(), detail);
    }
    errors.one_of(&path.field("operator"), &codes.operator, &["In", "NotIn"]);
    let values = path.field("values");
    if codes.values.is_empty() {
        errors.invalid(&values, &codes.values, "at least one value is required");
    } else if codes.values.len() > MAX_VALUES {
        errors.invalid(&values, codes.values.len(), format!("must have at most {MAX_VALUES} items"));
    }
    for (at, value) in codes.values.iter().enumerate() {
        if codes.values[..at].contains(value) {
            errors.duplicate(&values.index(at), value);
        } else if at > 0 && codes.values[at - 1] > *value {
            errors.invalid(&values, &codes.values, "must be ordered");
        }
        if *value == 0 && codes.operator == "In" {
            errors.invalid(&values.index(at), value, "must not be 0 for the In operator");
        }
    }
}

fn success_policy(policy: &SuccessPolicy, spec: &JobSpec, path: &Path<'_>, errors: &mut Errors) {
    let rules = path.field("rules");
    match policy.rules.len() {
        0 => errors.required(&rules, "at least one rules must be specified when the successPolicy is specified"),
        1..=MAX_RULES => {}
        many => errors.invalid(&rules, many, format!("must have at most {MAX_RULES} items")),
    }
    let completions = spec.completions.unwrap_or(0);
    for (at, rule) in policy.rules.iter().enumerate() {
        let path = rules.index(at);
        if rule.succeeded_count.is_none() && rule.succeeded_indexes.is_empty() {
            errors.required(&path, "at least one of succeededCount or succeededIndexes must be specified");
        }
        let mut max = completions;
        if !rule.succeeded_indexes.is_empty() {
            let path = path.field("succeededIndexes");
            match Indexes::parse(&rule.succeeded_indexes) {
                Err(reason) => errors.invalid(&path, rule.succeeded_indexes.as_str(), reason.to_string()),
                Ok(indexes) if indexes.last().is_some_and(|last| last >= completions) => {
                    let detail = format!("must contain only indexes below spec.completions ({completions})");
                    errors.invalid(&path, rule.succeeded_indexes.as_str(), detail);
                }
                Ok(indexes) => max = indexes.len(),
            }
        }
        if let Some(count) = rule.succeeded_count.filter(|count| !(1..=max).contains(count)) {
            errors.invalid(&path.field("succeededCount"), count, format!("must be from 1 to {max}"));
        }
    }
}

/// Validates changes to a Job.
pub(super) fn update_job(new: &Job, old: &Job, errors: &mut Errors) {
    let root = Path::root();
    let path = root.field("spec");
    let paused = |job: &Job| {
        job.is_suspended() || condition(&job.status.conditions, "Suspended").is_some_and(Condition::is_true)
    };
    let begun = new.status.start_time;
    let before = old.status.start_time;
    if before.is_some() && begun != before && !paused(old) && !paused(new) {
        let path = root.field("status");
        let detail = "cannot change while the Job is not suspended";
        errors.invalid(&path.field("startTime"), begun.map(|time| time.to_string()), detail);
    }
    let template = template_changes(old, errors);
    let new = &new.spec;
    let old = &old.spec;
    let can_move = old.completion_mode == "Indexed"
        && new.completions == new.parallelism
        && new.completions.is_some()
        && old.completions == old.parallelism;
    errors.immutable(&path.field("completions"), new.completions, new.completions == old.completions || can_move);
    errors.immutable(&path.field("selector"), "", new.selector == old.selector);
    errors.immutable(
        &path.field("completionMode"),
        new.completion_mode.as_str(),
        new.completion_mode == old.completion_mode,
    );
    errors.immutable(&path.field("podFailurePolicy"), "", new.pod_failure_policy == old.pod_failure_policy);
    errors.immutable(&path.field("successPolicy"), "", new.success_policy == old.success_policy);
    errors.immutable(
        &path.field("backoffLimitPerIndex"),
        new.backoff_limit_per_index,
        new.backoff_limit_per_index == old.backoff_limit_per_index,
    );
    errors.immutable(&path.field("managedBy"), new.managed_by.as_str(), new.managed_by == old.managed_by);
    errors.immutable(&path.field("template"), "", same_template(&new.template, &old.template, template));
}

/// The parts of a Job's template that may change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TemplateChanges {
    Nothing,
    Placement,
    PlacementAndResources,
}

/// Returns which parts of a Job's template may change. Changes are only allowed while the Job is suspended. Before
/// Kubernetes 1.36, the Job must also never have started.
fn template_changes(job: &Job, errors: &Errors) -> TemplateChanges {
    let is_new = job.status.start_time.is_none();
    let has_paused = condition(&job.status.conditions, "Suspended").is_some_and(Condition::is_true);
    if job.spec.suspend != Some(true) {
        TemplateChanges::Nothing
    } else if errors.is_since(36) && (is_new || has_paused) && job.status.active == 0 {
        TemplateChanges::PlacementAndResources
    } else if is_new {
        TemplateChanges::Placement
    } else {
        TemplateChanges::Nothing
    }
}

fn same_template(new: &Shared<PodTemplateSpec>, old: &Shared<PodTemplateSpec>, changes: TemplateChanges) -> bool {
    if new == old || changes == TemplateChanges::Nothing {
        return new == old;
    }
    let mut moved = PodTemplateSpec::clone(new);
    let old_spec = &old.spec;
    moved.metadata = old.metadata.clone();
    moved.spec.node_selector = old_spec.node_selector.clone();
    moved.spec.affinity = old_spec.affinity.clone();
    moved.spec.tolerations = old_spec.tolerations.clone();
    moved.spec.scheduling_gates = old_spec.scheduling_gates.clone();
    if changes == TemplateChanges::PlacementAndResources {
        let containers = moved.spec.containers.iter_mut().zip(&old_spec.containers);
        let init_containers = moved.spec.init_containers.iter_mut().zip(&old_spec.init_containers);
        for (container, before) in containers.chain(init_containers) {
            Shared::make_mut(container).resources = before.resources.clone();
        }
    }
    moved == **old
}
