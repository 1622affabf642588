//! The update of a StatefulSet whose new pods would wait for a Job. Its earlier pods serve until that Job is complete.

use super::StatefulSetPass;
use crate::client::{Part, Write};
use crate::controllers::Outcome;
use crate::controllers::workloads::awaited_jobs::{COMPLETED_JOBS, Record};
use crate::controllers::workloads::revisions::{Revision, Revisions};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::{ControllerRevision, Object, Pod, REVISION_HASH, StatefulSet};

/// An update that waits for a Job.
pub(super) struct Hold<'a> {
    job: &'a str,
    /// The revision for the pods that are missing meanwhile, as after a drain.
    pub(super) serving: Option<Revision>,
}

impl<'a> Hold<'a> {
    pub(super) fn of(set: &'a StatefulSet, revisions: &Revisions, current: &str, snapshot: &Snapshot) -> Option<Self> {
        let namespace = &set.metadata.namespace;
        let update = &revisions.update;
        let job =
            Record::named(namespace, &update.name, snapshot).holding_job(namespace, &set.spec.template, snapshot)?;
        // The latest revision that has run knows the present form of the data, even if it has never become ready.
        let serving = if has_run(update, namespace, snapshot) {
            None
        } else {
            revisions.back_to(current).find(|revision| has_run(revision, namespace, snapshot))
        };
        Some(Hold { job, serving })
    }

    /// Returns whether a pod of an earlier revision stays, and adds the reason. A pod that has never got past its own Job
    /// goes, since it would start with the completion of this one.
    pub(super) fn keeps(&self, pod: &Pod, snapshot: &Snapshot, outcome: &mut Outcome) -> bool {
        let stays = pod.is_ready() || Record::of_pod(pod, snapshot).has_all_jobs(&pod.metadata);
        if stays {
            outcome
                .why
                .push(format!("waiting for job/{} to complete before replacing pod {}", self.job, pod.metadata.name));
        }
        stays
    }
}

/// Returns whether all Jobs that a revision awaits have completed for it at some time.
fn has_run(revision: &Revision, namespace: &str, snapshot: &Snapshot) -> bool {
    Record::named(namespace, &revision.name, snapshot).has_all_jobs(&revision.template.metadata)
}

/// Records on the latest revision the Jobs that have completed for it.
pub(super) fn record(pass: &StatefulSetPass<'_>, outcome: &mut Outcome) {
    let namespace = &pass.key.namespace;
    let name = &pass.update.name;
    let Some(revision) = pass.snapshot.get::<ControllerRevision>(namespace, name) else { return };
    let has_ready_pod =
        pass.pods.values().any(|pod| pod.is_ready() && pod.metadata.labels.get(REVISION_HASH) == Some(name));
    let record = Record::of(&revision.metadata);
    let Some(value) = record.updated(namespace, &pass.update.template, has_ready_pod, pass.snapshot) else { return };
    let mut recorded = ControllerRevision::clone(revision);
    recorded.metadata.annotations.insert(COMPLETED_JOBS, value);
    outcome.writes.push(Write::Update(Object::ControllerRevision(Arc::new(recorded)), Part::Main));
}
