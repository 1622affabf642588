//! Places in a manifest as its author wrote it. A decoded object would come back with fields that it does not name.

use crate::api::LAST_APPLIED;
use crate::files::object_kind;
use crate::typed;
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_application::releases::Reference;
use steersman_domain::object::from_value;
use steersman_domain::{PodTemplateSpec, Str};

/// The places of the pod spec in a workload and in a CronJob.
const POD_SPECS: [&str; 2] = ["/spec/template/spec", "/spec/jobTemplate/spec/template/spec"];

pub(crate) const TEMPLATE: &str = "/spec/template";

/// Returns a workload's pod template, or an empty one for any other object.
pub(crate) fn template(manifest: &Value) -> PodTemplateSpec {
    manifest.pointer(TEMPLATE).and_then(|template| from_value(template).ok()).unwrap_or_default()
}

/// Like [`template`], and also returns the pod template of a CronJob.
pub(crate) fn pod_template(manifest: &Value) -> PodTemplateSpec {
    template(manifest.pointer("/spec/jobTemplate").unwrap_or(manifest))
}

/// Returns the names of the claims that a workload mounts.
pub(crate) fn claims(manifest: &Value) -> BTreeSet<Str> {
    let volumes = template(manifest).spec.volumes;
    volumes.iter().filter_map(|volume| Some(volume.persistent_volume_claim.as_ref()?.claim_name.clone())).collect()
}

pub(crate) fn pod_spec(manifest: &mut Value) -> Option<&mut Value> {
    let pointer = POD_SPECS.into_iter().find(|pointer| manifest.pointer(pointer).is_some())?;
    manifest.pointer_mut(pointer)
}

/// Returns the containers of a pod spec, including its init containers.
pub(crate) fn containers(spec: &mut Value) -> impl Iterator<Item = &mut Value> {
    let fields = spec.as_object_mut().into_iter().flatten();
    let lists = fields.filter(|(name, _)| matches!(name.as_str(), "containers" | "initContainers"));
    lists.filter_map(|(_, list)| list.as_array_mut()).flatten()
}

/// Returns the items of a field that is a list.
pub(crate) fn items<'a>(value: &'a mut Value, field: &str) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    value.get_mut(field).and_then(Value::as_array_mut).into_iter().flatten()
}

/// Removes a field, and returns whether it was there.
pub(crate) fn remove(value: &mut Value, field: &str) -> bool {
    value.as_object_mut().and_then(|fields| fields.remove(field)).is_some()
}

/// Returns the last applied manifest, or null if there is none.
pub(crate) fn last_applied(current: &Value) -> Value {
    let text = current["metadata"]["annotations"][LAST_APPLIED].as_str().unwrap_or("null");
    serde_json::from_str(text).unwrap_or_default()
}

/// Changes a manifest, and the copy of it that the next apply or deploy compares with its files. Both this function and
/// `change` return whether they changed anything.
pub(crate) fn edit(manifest: &mut Value, change: impl Fn(&mut Value) -> bool) -> bool {
    if !change(manifest) {
        return false;
    }
    let mut applied = last_applied(manifest);
    if !applied.is_null() && change(&mut applied) {
        manifest["metadata"]["annotations"][LAST_APPLIED] = applied.to_string().into();
    }
    true
}

/// Returns a manifest's kind and name.
pub(crate) fn reference(manifest: &Value) -> Reference {
    Reference { kind: object_kind(manifest).1.to_owned(), name: typed::metadata(manifest).name.into() }
}
