//! Shows a pod to its creator without the `runtimeClassName` that the server has added.
//!
//! Kubernetes gives that field no default, so a tool such as OpenTofu takes the value for a change of an immutable field,
//! and replaces the pod at each run. The stored pod needs the field: an agent would run a pod without it as a process
//! of its host. All other clients therefore see it.

use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;
use steersman_domain::{Object, Pod, Stored, Str};

/// The prefix of our own clients, which read the field.
const OWN_PROGRAMS: &str = "steer";

/// The part of an entry of `managedFields` that says who has written which field of the spec.
#[derive(Deserialize)]
struct Entry {
    #[serde(default)]
    manager: String,
    #[serde(default, rename = "fieldsV1")]
    fields: Value,
}

impl Entry {
    /// Returns true if the entry's manager has written this field of the spec.
    fn owns(&self, field: &str) -> bool {
        self.fields["f:spec"].get(field).is_some()
    }
}

/// Returns a pod of containers without its `runtimeClassName`, if `program` has created it and no client has set the field.
pub(crate) fn for_creator(stored: &Stored, program: &str) -> Option<Stored> {
    let pod = stored.typed::<Pod>().filter(|pod| pod.spec.runtime_class_name == "container")?;
    let managed = pod.metadata.extra.get("managedFields")?;
    // The search spares most readers of a list the parsing.
    if program.is_empty() || program.starts_with(OWN_PROGRAMS) || !managed.contains(&format!("\"{program}\"")) {
        return None;
    }
    let entries: Vec<Entry> = serde_json::from_str(managed).ok()?;
    let is_creator = entries.iter().any(|entry| entry.manager == program && entry.owns("f:containers"));
    if !is_creator || entries.iter().any(|entry| entry.owns("f:runtimeClassName")) {
        return None;
    }
    let mut pod = Pod::clone(pod);
    pod.spec.runtime_class_name = Str::default();
    Some(Stored::new(stored.key.clone(), stored.revision, Object::Pod(Arc::new(pod))))
}
