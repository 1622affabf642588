//! Builds the pods of a Job.

use super::counts::PodCounts;
use super::{JobPass, backoff};
use crate::controllers::workloads::pod_names::PodNames;
use crate::controllers::workloads::template::pod_of;
use crate::controllers::{Outcome, fnv64};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{
    EnvVar, EnvVarSource, JOB_COMPLETION_INDEX, JOB_INDEX_FAILURES, JOB_TRACKING, Job, ObjectFieldSelector, Pod,
    PodTemplateSpec, Str, names,
};

/// The environment variable with the completion index.
const INDEX_VARIABLE: &str = "JOB_COMPLETION_INDEX";

/// Returns the missing pods, except those of indexes that are in back-off.
pub(super) fn missing(
    pass: &JobPass<'_>,
    names: &mut PodNames,
    counts: &PodCounts<'_>,
    max: usize,
    outcome: &mut Outcome,
) -> Vec<Pod> {
    if !pass.job.is_indexed() {
        let names = names.next_names(&pass.job.metadata, pass.snapshot, max);
        return names.into_iter().map(|name| plain(pass.job, &pass.job.spec.template, name)).collect();
    }
    let template = with_index_variable(&pass.job.spec.template);
    indexes(pass, counts, max, outcome).into_iter().map(|index| indexed(pass, &template, counts, index)).collect()
}

/// Returns the lowest indexes without a running pod.
fn indexes(pass: &JobPass<'_>, counts: &PodCounts<'_>, max: usize, outcome: &mut Outcome) -> Vec<i32> {
    let mut taken: BTreeSet<i32> = counts.active.iter().filter_map(|pod| pod.completion_index()).collect();
    if pass.job.spec.pod_replacement_policy == "Failed" {
        let pods = pass.snapshot.controlled::<Pod>(&pass.job.metadata.uid);
        taken.extend(
            pods.filter(|pod| pod.metadata.is_deleting() && !pod.is_terminal()).filter_map(|p| p.completion_index()),
        );
    }
    let mut free = Vec::new();
    for index in 0..pass.job.spec.completions.unwrap_or(0) {
        if free.len() >= max {
            break;
        }
        if taken.contains(&index) || counts.is_index_finished(index) {
            continue;
        }
        match backoff::of_index(pass.job, counts, index, pass.now.time) {
            Duration::ZERO => free.push(index),
            wait => {
                outcome.why.push(format!("index {index} failed: retrying in {wait:?}"));
                outcome.requeue_after(wait);
            }
        }
    }
    free
}

/// Returns a pod of the Job, with the tracking finalizer.
fn plain(job: &Job, template: &PodTemplateSpec, name: Str) -> Pod {
    let mut pod = pod_of(job, template, name);
    if !pod.metadata.has_finalizer(JOB_TRACKING) {
        pod.metadata.finalizers.push(Str::new_static(JOB_TRACKING));
    }
    pod
}

/// Returns the pod of an index.
fn indexed(pass: &JobPass<'_>, template: &PodTemplateSpec, counts: &PodCounts<'_>, index: i32) -> Pod {
    let job = pass.job;
    let prefix = format!("{}-{index}-", job.metadata.name);
    // The name stays the same until the pod is observed, so that a repeated create request
    // conflicts.
    let name = (0_u64..)
        .map(|attempt| {
            let random = fnv64(&[job.metadata.uid.as_str(), &index.to_string(), &attempt.to_string()]);
            Str::from(names::generated(&prefix, &names::suffix(random)))
        })
        .find(|name| pass.snapshot.get::<Pod>(&job.metadata.namespace, name).is_none());
    let mut pod = plain(job, template, name.unwrap_or_default());
    pod.metadata.generate_name = prefix.into();
    let number = Str::from(index.to_string());
    pod.metadata.labels.insert(JOB_COMPLETION_INDEX, number.clone());
    pod.metadata.annotations.insert(JOB_COMPLETION_INDEX, number);
    if job.spec.backoff_limit_per_index.is_some() {
        let failures = counts.index_failures.get(&index).copied().unwrap_or(0);
        pod.metadata.annotations.insert(JOB_INDEX_FAILURES, failures.to_string().into());
    }
    if pod.spec.hostname.is_empty() {
        pod.spec.hostname = format!("{}-{index}", job.metadata.name).into();
    }
    pod
}

/// Returns the template for the pods of all indexes, so that they share their containers.
fn with_index_variable(template: &PodTemplateSpec) -> PodTemplateSpec {
    let mut template = template.clone();
    for container in template.spec.containers.iter_mut().chain(&mut template.spec.init_containers) {
        if container.env.iter().all(|variable| variable.name != INDEX_VARIABLE) {
            Arc::make_mut(container).env.push(index_variable());
        }
    }
    template
}

fn index_variable() -> EnvVar {
    let field_path = format!("metadata.annotations['{JOB_COMPLETION_INDEX}']").into();
    let field = ObjectFieldSelector { field_path, ..ObjectFieldSelector::default() };
    EnvVar {
        name: Str::new_static(INDEX_VARIABLE),
        value_from: Some(EnvVarSource { field_ref: Some(field), ..EnvVarSource::default() }),
        ..EnvVar::default()
    }
}
