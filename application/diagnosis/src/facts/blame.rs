//! Attributes the failure of a pod to its workload, since the workload is what a user edits.

use crate::finding::Finding;
use crate::view::{View, controller_key};
use steersman_domain::{Pod, Resource as _};

/// Suspects the template from which a pod was made, and with the pod all that it uses or calls.
pub(crate) fn template(view: &View<'_>, finding: Finding, pod: &Pod) -> Finding {
    let workload = view.workload(pod);
    let finding = finding.seen_in(pod);
    if workload == pod.key() {
        finding.suspect(&workload)
    } else {
        // A later change of the template has not reached this pod.
        finding.suspect_before(&workload, pod.metadata.creation_timestamp)
    }
}

/// Returns an error about the workload of a pod, which suspects its template.
pub(crate) fn of_pod(view: &View<'_>, pod: &Pod, reason: &str, cause: impl AsRef<str>) -> Finding {
    let mut finding = Finding::error(&view.workload(pod), reason, cause);
    // A reference to a custom resource lacks the plural that a key needs, but it has enough for a name.
    if let Some(owner) = pod.metadata.controller()
        && controller_key(&pod.metadata).is_none()
    {
        finding.object.group = owner.api_version.rsplit_once('/').map_or("", |(group, _)| group).into();
        finding.object.kind = owner.kind.clone();
        finding.object.name = owner.name.clone();
    }
    template(view, finding, pod).since(pod.metadata.creation_timestamp)
}

/// Returns an error about a pod that the scheduler cannot place.
pub(crate) fn fits_nowhere(view: &View<'_>, pod: &Pod, reason: &str, why: &str) -> Finding {
    of_pod(view, pod, reason, format!("a pod fits on no node: {why}"))
}
