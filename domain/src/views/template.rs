//! The pod template of a workload or of one of its revisions, as it was written.

use super::decode::decode_text;
use crate::ControllerRevision;
use serde::Deserialize;
use serde_json::Value;

/// The pod template in a workload, or in the `data` of a ControllerRevision. That `data` is a patch that restores one
/// version of a StatefulSet or DaemonSet, so it has the same shape.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct VerbatimTemplate {
    pub spec: VerbatimTemplateSpec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct VerbatimTemplateSpec {
    /// The template is kept as JSON, since it is only shown, compared or written back.
    pub template: Option<Value>,
}

impl VerbatimTemplate {
    pub fn of_revision(revision: &ControllerRevision) -> Self {
        revision.extra.get("data").map(decode_text).unwrap_or_default()
    }
}
