//! Tables of trust bundles and the certificate requests of pods.

use super::{NAME, NONE, Printer, column, elements, labels, name, text, text_or, wide};

pub(super) const TRUST_BUNDLE: Printer = Printer {
    columns: &[NAME, column("SignerName", "Signer whose certificates the bundle verifies.")],
    cells: |bundle, _| vec![name(bundle), text_or(&bundle["spec"], "signerName", NONE).into()],
};

pub(super) const POD_REQUEST: Printer = Printer {
    columns: &[
        NAME,
        column("PodName", "Pod that gets the certificate."),
        column("ServiceAccountName", "Service account of the pod."),
        column("NodeName", "Node of the pod."),
        column("SignerName", "Signer that is to issue the certificate."),
        column("State", "Pending, Issued, Denied or Failed."),
        wide("UnverifiedUserAnnotations", "Annotations that the pod passes to the signer."),
    ],
    cells: |request, _| {
        let spec = &request["spec"];
        let mut conditions = elements(&request["status"], "conditions").iter().map(|condition| text(condition, "type"));
        let state = conditions.rfind(|kind| matches!(*kind, "Issued" | "Denied" | "Failed"));
        vec![
            name(request),
            text(spec, "podName").into(),
            text(spec, "serviceAccountName").into(),
            text(spec, "nodeName").into(),
            text(spec, "signerName").into(),
            state.unwrap_or("Pending").into(),
            labels(&spec["unverifiedUserAnnotations"]).into(),
        ]
    },
};
