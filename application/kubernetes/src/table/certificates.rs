//! Tables of trust bundles and the certificate requests of pods.

use super::fields::{ConditionsStatus, Labels, View};
use super::{NAME, NONE, Printer, column, labels, or, wide};
use serde::Deserialize;
use steersman_domain::Str;
use steersman_domain::views::decode;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TrustBundleSpec {
    signer_name: Str,
}

pub(super) const TRUST_BUNDLE: Printer = Printer {
    columns: &[NAME, column("SignerName", "Signer whose certificates the bundle verifies.")],
    cells: |object, _| {
        let View { metadata, spec, .. } = decode::<View<TrustBundleSpec>>(object);
        vec![metadata.name(), or(&spec.signer_name, NONE).into()]
    },
};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodRequestSpec {
    pod_name: String,
    service_account_name: String,
    node_name: String,
    signer_name: String,
    unverified_user_annotations: Labels,
}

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
    cells: |object, _| {
        let View { metadata, spec, status } = decode::<View<PodRequestSpec, ConditionsStatus>>(object);
        let mut kinds = status.conditions.iter().map(|it| it.kind.as_str());
        let state = kinds.rfind(|kind| matches!(*kind, "Issued" | "Denied" | "Failed"));
        vec![
            metadata.name(),
            spec.pod_name.into(),
            spec.service_account_name.into(),
            spec.node_name.into(),
            spec.signer_name.into(),
            state.unwrap_or("Pending").into(),
            labels(&spec.unverified_user_annotations).into(),
        ]
    },
};
