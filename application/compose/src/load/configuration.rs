//! The resolved files of a project as one Compose file.

use super::node::Node;
use crate::model::Project;
use serde_json::{Value, json};

/// Returns the merged tree with only the active services and the entries that they use.
pub(super) fn of(tree: &Node, project: &Project) -> Value {
    let mut document = tree.to_json();
    document["name"] = json!(project.name);
    retain(&mut document, "services", |name| project.services.contains_key(name));
    retain(&mut document, "networks", |name| project.networks.contains_key(name));
    retain(&mut document, "volumes", |name| project.volumes.contains_key(name));
    retain(&mut document, "secrets", |name| project.secrets.contains_key(name));
    retain(&mut document, "configs", |name| project.configs.contains_key(name));
    for (name, service) in &project.services {
        let Some(keys) = document["services"][name].as_object_mut() else { continue };
        keys.retain(|key, _| !matches!(key.as_str(), "env_file" | "label_file" | "environment" | "labels"));
        for (key, pairs) in [("environment", &service.environment), ("labels", &service.labels)] {
            if !pairs.is_empty() {
                keys.insert(key.to_owned(), json!(pairs));
            }
        }
        let ports = keys.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten();
        for (written, port) in ports.zip(&service.ports) {
            written["target"] = json!(port.target);
        }
        // A variable leaves a number as text.
        if let (Some(deploy), Some(replicas)) = (keys.get_mut("deploy"), service.deploy.replicas) {
            deploy["replicas"] = json!(replicas);
        }
    }
    // The tree has the value of such a variable too, which is often a password.
    for (section, entries) in [("secrets", &project.secrets), ("configs", &project.configs)] {
        for (name, entry) in entries {
            if let Some(variable) = &entry.environment {
                document[section][name]["environment"] = json!(variable);
            }
        }
    }
    escape(&mut document);
    document
}

fn retain(document: &mut Value, section: &str, is_used: impl Fn(&str) -> bool) {
    if let Some(entries) = document.get_mut(section).and_then(Value::as_object_mut) {
        entries.retain(|name, _| is_used(name));
    }
}

/// Doubles the dollar signs, so that the result loads as the same project.
fn escape(value: &mut Value) {
    match value {
        Value::String(text) => *text = text.replace('$', "$$"),
        Value::Array(items) => items.iter_mut().for_each(escape),
        Value::Object(entries) => entries.values_mut().for_each(escape),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
