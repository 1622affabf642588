//! Validation of PodTemplates and ReplicationControllers.

use super::field::Field;
use crate::PodTemplateSpec;
use crate::object::from_value;
use crate::validate::pod;
use serde_json::Value;

pub(super) fn pod_template(object: &Field<'_>, _: &Value) {
    let field = object.get("template");
    if let Some(template) = decode(&field) {
        field.report(|path, errors| pod::any_template(&template, path, errors));
    }
}

pub(super) fn replication_controller(controller: &Field<'_>, _: &Value) {
    let spec = controller.get("spec");
    spec.get("minReadySeconds").not_negative();
    let selector = spec.get("selector");
    let field = spec.get("template");
    if selector.entries().next().is_none() {
        selector.missing("");
    }
    spec.get("replicas").not_negative();
    if let Some(template) = field.require("").then(|| decode(&field)).flatten() {
        let labels = field.get("metadata.labels");
        if selector.entries().any(|(key, wanted)| labels.value[key] != *wanted.value) {
            labels.invalid("`selector` does not match template `labels`");
        }
        field.report(|path, errors| pod::template(&template, "ReplicationController", path, errors));
    }
    let status = controller.get("status");
    status.get("replicas").not_negative();
    status.get("observedGeneration").not_negative();
    let replicas = status.get("replicas").number();
    for count in ["fullyLabeledReplicas", "readyReplicas", "availableReplicas"].map(|name| status.get(name)) {
        count.not_negative();
        count.check_number(|count| count <= replicas, "cannot be greater than status.replicas");
    }
}

fn decode(field: &Field<'_>) -> Option<PodTemplateSpec> {
    if !field.is_set() {
        return Some(PodTemplateSpec::default());
    }
    from_value(field.value).inspect_err(|error| field.invalid_as("null", &error.to_string())).ok()
}
