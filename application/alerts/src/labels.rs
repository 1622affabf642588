//! The labels and the limit that metrics and alerts share.

use steersman_diagnosis::{Finding, Severity};

/// The findings that get a series and an alert of their own. The namespaces share these places.
pub(crate) const MAX_FINDINGS: usize = 1000;

/// The labels that tell findings apart, in metrics and in alerts.
pub const LABELS: [&str; 6] = ["severity", "reason", "group", "kind", "namespace", "name"];

/// Returns the value of the label `severity`.
pub fn severity_label(severity: Severity) -> &'static str {
    if severity == Severity::Error { "error" } else { "warning" }
}

/// Returns the name and the value of each of the [`LABELS`].
pub fn labels(finding: &Finding) -> Vec<(&str, &str)> {
    let object = &finding.object;
    let values: [&str; 6] = [
        severity_label(finding.severity),
        &finding.reason,
        &object.group,
        &object.kind,
        &object.namespace,
        &object.name,
    ];
    LABELS.into_iter().zip(values).collect()
}
