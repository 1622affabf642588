//! Directories that an image declares as `VOLUME`, and that end with their pod. Its node reports them in a condition.

use crate::finding::Finding;
use crate::view::View;
use steersman_domain::compose::{UNLISTED_VOLUME, UNLISTED_VOLUME_REMEDY, VOLUMES_KEPT};
use steersman_domain::meta::condition;

/// Returns the warnings for all pods that have been checked. As a finding of a pod, such a warning would pass for the
/// cause of any failure of its workload.
pub(crate) fn check_unkept_volumes(view: &View<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for pod in view.checked_pods().into_iter().filter(|pod| !pod.metadata.is_deleting()) {
        if let Some(unkept) = condition(&pod.status.conditions, VOLUMES_KEPT) {
            let finding = Finding::warning(&view.workload(pod), UNLISTED_VOLUME, &unkept.message);
            findings.push(finding.remedy(UNLISTED_VOLUME_REMEDY).since(unkept.last_transition_time));
        }
    }
    findings
}
