//! The Jobs for whose completion the pods of a workload wait, such as migrations.
//!
//! A Job keeps its name when an update replaces it, so the name does not tell whose migration it is. Each revision of a
//! workload therefore records the Jobs that have completed while it was the latest. Its pods wait only for a further run
//! of those very Jobs, and keep serving while the next revision waits for its own.

use crate::controllers::fnv64;
use crate::snapshot::Snapshot;
use std::collections::BTreeMap;
use steersman_domain::compose::{Awaited, DEPENDS_ON, Dependency, items};
use steersman_domain::ports::Change;
use steersman_domain::{
    ControllerRevision, Job, Map, ObjectMeta, Pod, PodSpec, PodTemplateSpec, REVISION_HASH, ReplicaSet, Stored, Str,
    Uid,
};

/// On a ReplicaSet or ControllerRevision whose pods have dependencies: the Jobs that completed for this revision. Each
/// entry is `NAME=CHECKSUM`, with the checksum of the Job's template. Empty if the revision ran without any.
pub(super) const COMPLETED_JOBS: &str = "steersman.io/completed-jobs";

/// The value of [`COMPLETED_JOBS`] on a revision, which may not exist yet.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Record<'a>(Option<&'a Str>);

impl<'a> Record<'a> {
    pub(super) fn of(revision: &'a ObjectMeta) -> Self {
        Record(revision.annotations.get(COMPLETED_JOBS))
    }

    /// Returns the record of the ControllerRevision with this name.
    pub(super) fn named(namespace: &str, name: &str, snapshot: &'a Snapshot) -> Self {
        let revision = snapshot.get::<ControllerRevision>(namespace, name);
        revision.map(|revision| Record::of(&revision.metadata)).unwrap_or_default()
    }

    /// Returns the record of the revision from which a pod was made.
    pub(super) fn of_pod(pod: &Pod, snapshot: &'a Snapshot) -> Self {
        if let Some(set) = snapshot.manager::<ReplicaSet>(&pod.metadata) {
            return Record::of(&set.metadata);
        }
        let name = pod.metadata.labels.get(REVISION_HASH);
        name.map(|name| Record::named(&pod.metadata.namespace, name, snapshot)).unwrap_or_default()
    }

    /// Returns whether the revision has had a ready pod, or a Job that has completed.
    pub(super) fn exists(self) -> bool {
        self.0.is_some()
    }

    fn entries(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.into_iter().flat_map(|list| list.split(',')).filter_map(|entry| entry.split_once('='))
    }

    fn checksum_of(self, job: &str) -> Option<&'a str> {
        self.entries().find(|(name, _)| *name == job).map(|(_, checksum)| checksum)
    }

    /// Returns whether all Jobs of a pod or a template have completed for the revision at some time.
    pub(super) fn has_all_jobs(self, pod: &ObjectMeta) -> bool {
        awaited_by(pod).all(|name| self.checksum_of(name).is_some())
    }

    /// Returns whether the pods of the revision start without the Job that has this name now. Once the Job has completed
    /// for them, they wait only while the same Job runs again, as after `compose up`.
    pub(super) fn waives(self, namespace: &str, name: &str, snapshot: &Snapshot) -> bool {
        let Some(recorded) = self.checksum_of(name) else { return false };
        job(namespace, name, snapshot).is_none_or(|job| job.finished().is_some() || checksum(job) != recorded)
    }

    /// Returns the next value for the latest revision of a workload, unless the present value is right.
    pub(super) fn updated(
        self,
        namespace: &str,
        template: &PodTemplateSpec,
        has_ready_pod: bool,
        snapshot: &Snapshot,
    ) -> Option<Str> {
        if !template.metadata.annotations.contains_key(DEPENDS_ON) {
            return None;
        }
        let mut entries = BTreeMap::new();
        for name in awaited_by(&template.metadata) {
            let completed = job(namespace, name, snapshot).filter(|job| is_complete(job)).map(checksum);
            if let Some(checksum) = completed.or_else(|| self.checksum_of(name).map(str::to_owned)) {
                entries.insert(name, format!("{name}={checksum}"));
            }
        }
        let value = Str::from(Vec::from_iter(entries.into_values()).join(","));
        let is_due = has_ready_pod || !value.is_empty();
        (is_due && self.0 != Some(&value)).then_some(value)
    }

    /// Returns the Job that has to complete before the earlier pods of a workload stop for this revision.
    pub(super) fn holding_job<'t>(
        self,
        namespace: &str,
        template: &'t PodTemplateSpec,
        snapshot: &Snapshot,
    ) -> Option<&'t str> {
        let mut holding = None;
        for name in pending(namespace, template, snapshot).filter(|name| !self.waives(namespace, name, snapshot)) {
            // Such a Job can start only after the earlier pod has freed the port.
            if job(namespace, name, snapshot).is_some_and(|job| shares_port(&job.spec.template.spec, &template.spec)) {
                return None;
            }
            holding = holding.or(Some(name));
        }
        holding
    }
}

/// Returns the names of the Jobs whose completion a pod or a template awaits.
fn awaited_by(pod: &ObjectMeta) -> impl Iterator<Item = &str> {
    let dependencies = items(pod, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
    dependencies.filter(|dependency| dependency.awaited == Awaited::Completed).map(|dependency| dependency.name)
}

/// Returns the names of the awaited Jobs that are not complete.
pub(super) fn pending<'t>(
    namespace: &str,
    template: &'t PodTemplateSpec,
    snapshot: &Snapshot,
) -> impl Iterator<Item = &'t str> {
    awaited_by(&template.metadata).filter(move |name| !job(namespace, name, snapshot).is_some_and(is_complete))
}

/// Returns whether a change of a Job concerns a workload of its namespace with this template.
pub(super) fn concerns(change: &Change, template: &PodTemplateSpec) -> bool {
    awaited_by(&template.metadata).any(|name| change.key().name == name)
}

/// Returns whether a Job has appeared, ended or gone. Its other changes release no workload.
pub(super) fn is_turning_point(change: &Change) -> bool {
    let Change::Put { before: Some(before), after } = change else { return true };
    JobStage::of(before) != JobStage::of(after)
}

/// The facts about a Job that matter to the pods that wait for it.
#[derive(PartialEq)]
struct JobStage {
    uid: Uid,
    is_deleting: bool,
    is_finished: bool,
}

impl JobStage {
    fn of(stored: &Stored) -> Option<Self> {
        let job = stored.typed::<Job>()?;
        Some(JobStage {
            uid: job.metadata.uid.clone(),
            is_deleting: job.metadata.is_deleting(),
            is_finished: job.finished().is_some(),
        })
    }
}

fn job<'s>(namespace: &str, name: &str, snapshot: &'s Snapshot) -> Option<&'s Job> {
    snapshot.get::<Job>(namespace, name).map(|job| &**job).filter(|job| !job.metadata.is_deleting())
}

fn is_complete(job: &Job) -> bool {
    job.finished().is_some_and(|end| end.kind == "Complete")
}

/// The labels of the template do not count, since they have the UID of the Job.
fn checksum(job: &Job) -> String {
    let template = &job.spec.template;
    let parts: (&Map<Str>, &PodSpec) = (&template.metadata.annotations, &template.spec);
    // A template has only string keys, so serialization cannot fail.
    format!("{:016x}", fnv64(&[&serde_json::to_string(&parts).unwrap_or_default()]))
}

fn shares_port(one: &PodSpec, other: &PodSpec) -> bool {
    host_ports(one).any(|port| host_ports(other).any(|taken| taken == port))
}

fn host_ports(spec: &PodSpec) -> impl Iterator<Item = i32> {
    let ports = spec.containers.iter().flat_map(|container| &container.ports);
    ports.map(|port| port.host_port).filter(|port| *port > 0)
}
