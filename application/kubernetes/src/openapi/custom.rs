//! Paths and types of custom resources.

use super::paths::{self, Target};
use super::{Dialect, definitions};
use crate::custom::{Definition, Version};
use crate::schema::{Gvk, Subresource};
use serde_json::{Value, json};

const OBJECT_META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";
const PRESERVE_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";
const VERBS: &[&str] = &["get", "patch", "update"];
const SCALE: Subresource =
    Subresource { name: "scale", group: "autoscaling", version: "v1", kind: "Scale", verbs: VERBS };
/// Without a kind, the body is the object itself.
const STATUS: Subresource = Subresource { name: "status", group: "", version: "", kind: "", verbs: VERBS };

/// Adds a version of a custom resource to a document.
pub(super) fn add(document: &mut Value, definition: &Definition, version: &Version, dialect: Dialect) {
    let gvk = Gvk::new(&definition.group, &version.name, &definition.names.kind);
    let package = format!("{}.{}", gvk.group.rsplit('.').collect::<Vec<_>>().join("."), gvk.version);
    let name = format!("{package}.{}", gvk.kind);
    let list_name = format!("{package}.{}", definition.names.list_kind);
    let subresources: Vec<Subresource> =
        [version.scale().map(|_| SCALE), version.has_status().then_some(STATUS)].into_iter().flatten().collect();
    let target = Target {
        gvk,
        plural: &definition.names.plural,
        namespaced: definition.scope == "Namespaced",
        verbs: &["deletecollection", "get"],
        subresources: &subresources,
        type_name: name.clone(),
        list_name: list_name.clone(),
        is_custom: true,
    };
    if let Some(all) = document["paths"].as_object_mut() {
        paths::add(all, &target, dialect);
    }
    let mut schema = version.open_api_schema();
    if !schema.is_object() || dialect == Dialect::V2 && schema[PRESERVE_UNKNOWN] == true {
        schema = json!({"type": "object"});
    } else {
        schema["x-kubernetes-embedded-resource"] = true.into();
        publish(&mut schema, dialect);
        schema.as_object_mut().map(|keywords| keywords.remove("x-kubernetes-embedded-resource"));
    }
    schema["x-kubernetes-group-version-kind"] = json!([{"group": gvk.group, "version": gvk.version, "kind": gvk.kind}]);
    let types =
        if dialect == Dialect::V2 { &mut document["definitions"] } else { &mut document["components"]["schemas"] };
    types[&list_name] = definitions::list_of(&name, gvk, &definition.names.list_kind, dialect);
    types[&name] = schema;
}

/// Adds the implicit fields of resources. For version 2, also removes what it cannot express, so
/// that clients which validate by it accept all valid objects.
fn publish(schema: &mut Value, dialect: Dialect) {
    let is_open = schema["nullable"] == true || schema[PRESERVE_UNKNOWN] == true;
    if schema["x-kubernetes-embedded-resource"] == true {
        let properties = &mut schema["properties"];
        properties["apiVersion"] = json!({"type": "string", "description": definitions::API_VERSION});
        properties["kind"] = json!({"type": "string", "description": definitions::KIND});
        properties["metadata"] = definitions::reference(OBJECT_META, dialect);
        properties["metadata"]["description"] = "Standard object's metadata.".into();
    }
    if dialect == Dialect::V2 {
        let mut required = schema["required"].as_array().cloned().unwrap_or_default();
        required.retain(|name| schema["properties"][name.as_str().unwrap_or_default()]["nullable"] != true);
        let is_untyped = schema["nullable"] == true || is_open && schema["type"] == "array";
        let Some(keywords) = schema.as_object_mut() else { return };
        keywords.retain(|keyword, value| match keyword.as_str() {
            "allOf" | "anyOf" | "oneOf" | "not" | "nullable" | "default" => false,
            "items" | "properties" => !is_open,
            "type" => !is_untyped,
            "required" => {
                *value = std::mem::take(&mut required).into();
                *value != json!([])
            }
            _ => true,
        });
    }
    for (keyword, nested) in schema.as_object_mut().into_iter().flatten() {
        match (keyword.as_str(), nested) {
            ("properties", Value::Object(all)) => all.values_mut().for_each(|property| publish(property, dialect)),
            ("items" | "additionalProperties", nested) => publish(nested, dialect),
            _ => {}
        }
    }
}
