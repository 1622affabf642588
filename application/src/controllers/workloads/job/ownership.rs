//! Adoption and release of the pods of a Job. The tracking finalizer follows the owner reference.

use super::is_tracked;
use crate::client::Write;
use crate::controllers::Outcome;
use crate::controllers::ownership::claim;
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::selector::Selector;
use steersman_domain::{JOB_TRACKING, Job, Key, Object, Pod, Resource as _};

fn selector(job: &Job) -> Option<Selector> {
    Selector::from_labels(job.spec.selector.as_ref()?).ok().filter(|selector| !selector.is_empty())
}

/// Returns the Jobs that could adopt a pod.
pub(super) fn adopters(pod: &Pod, snapshot: &Snapshot) -> Vec<Key> {
    if pod.metadata.controller().is_some() || pod.metadata.labels.is_empty() || !pod.is_active() {
        return Vec::new();
    }
    let selects =
        |job: &Job| job.finished().is_none() && selector(job).is_some_and(|s| s.matches(&pod.metadata.labels));
    snapshot.in_namespace::<Job>(&pod.metadata.namespace).filter(|job| selects(job)).map(|job| job.key()).collect()
}

/// Returns the adoptions and releases that are due. Pods are counted after them.
pub(super) fn plan(job: &Job, snapshot: &Snapshot) -> Option<Outcome> {
    let mut outcome = Outcome::default();
    claim(job, &selector(job)?, snapshot, |_| true, &mut outcome);
    for write in &mut outcome.writes {
        let Write::Update(Object::Pod(pod), _) = write else { continue };
        let pod = Arc::make_mut(pod);
        if pod.metadata.controller().is_none() {
            pod.metadata.finalizers.retain(|finalizer| finalizer != JOB_TRACKING);
        } else if !is_tracked(pod) {
            pod.metadata.finalizers.push(JOB_TRACKING.into());
        }
    }
    (!outcome.writes.is_empty()).then_some(outcome)
}
