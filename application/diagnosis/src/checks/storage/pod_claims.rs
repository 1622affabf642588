//! The claims of a pod. The checks of the pod and those of its node both follow them.

use crate::checks::check_key;
use crate::facts::blame;
use crate::finding::{Finding, named};
use crate::view::View;
use steersman_application::backups::health::RESTORE_FAILED;
use steersman_application::claims::usage::Concern;
use steersman_domain::{Key, Kind, Pod};

/// The reason of a finding about a standby that is missing or too old. It keeps no pod from running.
pub(super) const BEHIND: &str = "StandbyBehind";
/// The reason of a finding about a standby on a node that the selectors of a pod exclude.
pub(super) const MISPLACED: &str = "StandbyOnExcludedNode";

/// Checks the claims of a pod, without whose volumes it gets no node.
pub(crate) fn check_claims_of(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (volume, claim) in pod.claims() {
        let key = Key::new(Kind::PersistentVolumeClaim, &pod.metadata.namespace, &claim);
        let need = format!("{} needs it for the volume {}", named(&view.workload(pod)), volume.name);
        // A controller creates the claim of an ephemeral volume, so its absence is no mistake of the user.
        if volume.ephemeral.is_none()
            && let Some(missing) = view.missing(&key, &need)
        {
            findings.push(blame::template(view, missing, pod));
        } else {
            // A claim that holds too much does not keep a pod from a node.
            let of_claim = check_key(view, &key).into_iter();
            findings.extend(of_claim.filter(|finding| Concern::of_reason(&finding.reason).is_none()));
        }
    }
    findings.retain(|finding| ![BEHIND, MISPLACED, RESTORE_FAILED].contains(&finding.reason.as_str()));
    findings
}
