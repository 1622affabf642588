//! Pods that wait for a certificate, or for its renewal.

use crate::facts::blame;
use crate::finding::Finding;
use crate::view::{GRACE, View};
use steersman_domain::certificates::{CLUSTER_SIGNER, CertificateProjection, PodRequest};
use steersman_domain::dynamic::builtin::POD_CERTIFICATE_REQUEST;
use steersman_domain::{Pod, PodPhase};

/// Reports the first request of a pod that its signer has refused, or has left unanswered. That is only a warning
/// if the pod runs, since it keeps its last certificate.
pub(super) fn check_certificate(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    CertificateProjection::of_pod(pod).next()?;
    let mut requests = Vec::new();
    for object in view.dynamic(&POD_CERTIFICATE_REQUEST, &pod.metadata.namespace) {
        if let Some(request) = PodRequest::of(object).filter(|request| request.spec.pod_uid == pod.metadata.uid) {
            requests.push((object.meta().creation_timestamp, request));
        }
    }
    for (created, request) in &requests {
        // A restarted agent leaves its earlier requests behind.
        let is_superseded = requests.iter().any(|(time, other)| time > created && is_same_wish(other, request));
        let is_overdue = request.status.verdict().is_some() || view.is_older(*created, GRACE);
        if !request.status.is_issued() && is_overdue && !is_superseded {
            return Some(not_issued(view, pod, request));
        }
    }
    None
}

fn not_issued(view: &View<'_>, pod: &Pod, request: &PodRequest) -> Finding {
    let is_running = pod.status.phase != PodPhase::Pending;
    let signer = &request.spec.signer_name;
    let lack = if is_running { "a pod's certificate was not renewed" } else { "a pod is waiting for a certificate" };
    let finding = match request.status.verdict() {
        Some(verdict) => {
            let detail = if verdict.message.is_empty() { &verdict.reason } else { &verdict.message };
            let cause = format!("{lack}: the signer {signer} answered {}: {detail}", verdict.kind);
            blame::of_pod(view, pod, "CertificateRefused", cause).remedy(
                "Fix the podCertificate source or the signer. The node retries after 15 minutes, or when you delete \
                 the PodCertificateRequest.",
            )
        }
        None => {
            let remedy = if *signer == CLUSTER_SIGNER {
                "The leader signs these certificates. Check that it is running, and that all servers are up to date."
                    .to_owned()
            } else {
                format!("Check this signer's name and controller, or use the cluster's signer, {CLUSTER_SIGNER}.")
            };
            let cause = format!("{lack}: the signer {signer} has not answered its PodCertificateRequest");
            blame::of_pod(view, pod, "CertificatePending", cause).remedy(remedy)
        }
    };
    finding.warning_if(is_running)
}

fn is_same_wish(one: &PodRequest, other: &PodRequest) -> bool {
    one.spec.signer_name == other.spec.signer_name
        && one.spec.unverified_user_annotations == other.spec.unverified_user_annotations
}
