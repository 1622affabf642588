//! The values that a Compose file takes from confidential variables, such as the password in `redis-cli -a ${PASSWORD}`.

use serde_json::{Value, json};
use steersman_application::hiding::{MIN_VALUE, confidential_variables, is_confidential};
use steersman_compose::Translation;
use steersman_compose::model::Project;
use steersman_domain::compose::{CONFIDENTIAL, ConfidentialText};
use steersman_domain::object::from_value;
use steersman_domain::{ObjectMeta, PodSpec};

/// Returns the pod spec in the manifest of a workload.
fn pod_spec(workload: &Value) -> Option<PodSpec> {
    let spec = workload.pointer("/spec/template/spec").or(workload.pointer("/spec/jobTemplate/spec/template/spec"))?;
    from_value(spec).ok()
}

/// Records on each workload where it holds such a value, unless its spec already shows that the value is confidential.
pub(crate) fn record_confidential_text(project: &Project, translation: &mut Translation) {
    let confidential =
        project.interpolated.iter().filter(|(name, value)| value.len() >= MIN_VALUE && is_confidential(name));
    let values = Vec::from_iter(confidential.map(|(_, value)| value.as_str()));
    if values.is_empty() {
        return;
    }
    for object in &mut translation.objects {
        let Some(spec) = pod_spec(&object.manifest) else { continue };
        let Some(container) = spec.containers.first() else { continue };
        let evident = Vec::from_iter(confidential_variables(&spec).map(|value| value.replace("$$", "$")));
        let others = Vec::from_iter(values.iter().copied().filter(|value| !evident.iter().any(|it| it == value)));
        let text = ConfidentialText::find(container, &others);
        if !text.is_empty() {
            object.annotate(CONFIDENTIAL, &json!(text).to_string());
        }
    }
}

/// Returns the values whose positions a workload records.
pub(super) fn recorded_values(metadata: &ObjectMeta, workload: &Value) -> Vec<String> {
    let text = ConfidentialText::of(metadata);
    let spec = if text.is_empty() { None } else { pod_spec(workload) };
    spec.and_then(|spec| Some(text.values(spec.containers.first()?))).unwrap_or_default()
}
