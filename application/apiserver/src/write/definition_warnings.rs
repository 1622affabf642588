//! The warning of Kubernetes 1.37 about a CustomResourceDefinition with a set of objects or of lists.

use serde_json::Value;
use std::collections::BTreeSet;
use steersman_domain::Object;
use steersman_domain::dynamic::Dynamic;

/// Returns a warning for each such type of items that the old definition did not have in a set.
pub(super) fn of_new_sets(new: &Object, old: Option<&Object>) -> Vec<String> {
    let mut types = item_types(new);
    if !types.is_empty() {
        let known = old.map(item_types).unwrap_or_default();
        types.retain(|name| !known.contains(name));
    }
    types.into_iter().map(warning).collect()
}

fn warning(item_type: &str) -> String {
    format!(
        "x-kubernetes-list-type: set for items of type {item_type:?} is not supported by server-side apply or CEL \
         validation rules"
    )
}

/// Returns the types of the items that are no scalars, for the sets of all versions.
fn item_types(definition: &Object) -> BTreeSet<&'static str> {
    let mut types = BTreeSet::new();
    let Some(definition) = Dynamic::of(definition) else { return types };
    // Schemas can be large, and most have no set.
    if !definition.content().contains("\"set\"") {
        return types;
    }
    let content: Value = serde_json::from_slice(definition.content().as_bytes()).unwrap_or_default();
    for version in content["spec"]["versions"].as_array().into_iter().flatten() {
        add_item_types(&version["schema"]["openAPIV3Schema"], &mut types);
    }
    types
}

/// Visits a structural schema, whose alternatives cannot have list types.
fn add_item_types(schema: &Value, types: &mut BTreeSet<&'static str>) {
    if !schema.is_object() {
        return;
    }
    let items = &schema["items"];
    if schema["x-kubernetes-list-type"] == "set" {
        types.extend(["array", "object"].into_iter().find(|name| items["type"] == *name));
    }
    add_item_types(items, types);
    add_item_types(&schema["additionalProperties"], types);
    for (_, property) in schema["properties"].as_object().into_iter().flatten() {
        add_item_types(property, types);
    }
}
