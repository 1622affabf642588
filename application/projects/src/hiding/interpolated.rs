//! The values that a Compose file takes from confidential variables, such as the password in `redis-cli -a ${PASSWORD}`.

use crate::typed;
use serde_json::{Value, json};
use steersman_application::hiding::{MIN_VALUE, confidential_variables, is_confidential};
use steersman_compose::Translation;
use steersman_compose::model::Project;
use steersman_domain::compose::{CONFIDENTIAL, ConfidentialText, FieldTexts};
use steersman_domain::object::from_value;
use steersman_domain::{ConfigMap, ObjectMeta, PodTemplateSpec};

/// Returns the pod template in the manifest of a workload.
fn template(workload: &Value) -> Option<PodTemplateSpec> {
    from_value(workload.pointer("/spec/template").or(workload.pointer("/spec/jobTemplate/spec/template"))?).ok()
}

fn texts(manifest: &Value) -> FieldTexts {
    if manifest["kind"] == "ConfigMap" {
        return FieldTexts::of_config(&typed::resource::<ConfigMap>(manifest));
    }
    template(manifest).as_ref().map(FieldTexts::of_template).unwrap_or_default()
}

/// Records on each workload and ConfigMap where it holds such a value.
pub(crate) fn record_confidential_text(project: &Project, translation: &mut Translation) {
    let confidential =
        project.interpolated.iter().filter(|(name, value)| value.len() >= MIN_VALUE && is_confidential(name));
    let values = Vec::from_iter(confidential.map(|(_, value)| value.as_str()));
    if !values.is_empty() {
        translation.objects.iter_mut().for_each(|object| record_positions(&mut object.manifest, &values));
    }
}

/// Records where a manifest holds some values, except for those that its variables already show to be confidential.
pub(crate) fn record_positions(manifest: &mut Value, values: &[&str]) {
    let spec = template(manifest).map(|template| template.spec);
    let evident = Vec::from_iter(spec.iter().flat_map(confidential_variables).map(|it| it.replace("$$", "$")));
    let others = Vec::from_iter(values.iter().copied().filter(|value| !evident.iter().any(|it| it == value)));
    let text = ConfidentialText::find(&texts(manifest), &others);
    if !text.is_empty() {
        manifest["metadata"]["annotations"][CONFIDENTIAL] = json!(text).to_string().into();
    }
}

/// Returns the values whose positions an object records.
pub(crate) fn recorded_values(metadata: &ObjectMeta, manifest: &Value) -> Vec<String> {
    let text = ConfidentialText::of(metadata);
    if text.is_empty() { Vec::new() } else { text.values(&texts(manifest)) }
}
