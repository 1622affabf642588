//! Admission webhooks and policies.

mod configurations;
mod policies;
mod webhooks;

use crate::fixture::TestEnv;
use serde_json::{Value, json};

/// Returns the collection of a kind of the admission API, such as `ValidatingAdmissionPolicy`.
fn collection(kind: &str) -> String {
    let version = if kind.starts_with("MutatingAdmissionPolicy") { "v1beta1" } else { "v1" };
    let plural = format!("{}s", kind.to_lowercase()).replace("policys", "policies");
    format!("/apis/admissionregistration.k8s.io/{version}/{plural}")
}

/// Returns a rule for all operations on resources of any group and version.
fn rule(resources: &[&str]) -> Value {
    json!({"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": resources})
}

/// Returns an object with some fields replaced.
fn with(mut object: Value, fields: Value) -> Value {
    object.as_object_mut().expect("an object").extend(fields.as_object().expect("an object").clone());
    object
}

fn config_map(name: &str, data: Value) -> Value {
    json!({"metadata": {"name": name}, "data": data})
}

/// Defines widgets in two versions. They must have a size.
async fn define_widgets(env: &TestEnv) {
    let spec = json!({"type": "object", "required": ["size"], "properties": {"size": {"type": "integer"}}});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
    let versions =
        ["v1", "v2"].map(|name| json!({"name": name, "served": true, "storage": name == "v1", "schema": schema}));
    let definition = json!({"metadata": {"name": "widgets.example.com"}, "spec": {"group": "example.com",
        "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}, "versions": versions}});
    env.post(crate::custom::DEFINITIONS, &definition).await.expect(201);
}
