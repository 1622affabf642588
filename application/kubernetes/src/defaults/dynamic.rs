//! Computed defaults of the kinds that have no Rust type.

use super::fields::{set_if_absent, text};
use serde_json::{Map, Value, json};

/// Sets the computed defaults of one object in canonical form, which has no empty lists or maps.
pub(super) fn computed_defaults(type_name: &str, map: &mut Map<String, Value>) {
    match type_name {
        "apiextensions.v1.CustomResourceDefinition" => default_stored_versions(map),
        "apiextensions.v1.CustomResourceDefinitionSpec" => default_names(map),
        "core.v1.ReplicationController" => default_from_template(map),
        "networking.v1.NetworkPolicySpec" => {
            let types = if map.contains_key("egress") { json!(["Ingress", "Egress"]) } else { json!(["Ingress"]) };
            set_if_absent(map, "policyTypes", types);
        }
        "rbac.v1.Subject" if matches!(text(map, "kind"), "User" | "Group") => {
            set_if_absent(map, "apiGroup", json!("rbac.authorization.k8s.io"));
        }
        "resource.v1.ExactDeviceRequest" | "resource.v1.DeviceSubRequest"
            if matches!(text(map, "allocationMode"), "" | "ExactCount") =>
        {
            set_if_absent(map, "count", json!(1));
        }
        _ => {}
    }
}

fn default_names(spec: &mut Map<String, Value>) {
    let Some(Value::Object(names)) = spec.get_mut("names") else { return };
    let kind = text(names, "kind").to_owned();
    if !kind.is_empty() {
        set_if_absent(names, "singular", kind.to_lowercase().into());
        set_if_absent(names, "listKind", format!("{kind}List").into());
    }
}

/// The stored versions of a definition begin with its storage version.
fn default_stored_versions(definition: &mut Map<String, Value>) {
    let versions = definition.get("spec").and_then(|spec| spec["versions"].as_array());
    let Some(storage) = versions.into_iter().flatten().find(|version| version["storage"] == true) else { return };
    let stored = json!([storage["name"]]);
    if let Value::Object(status) = definition.entry("status").or_insert_with(|| json!({})) {
        set_if_absent(status, "storedVersions", stored);
    }
}

/// The selector and the labels of a ReplicationController default to the labels of its template.
fn default_from_template(controller: &mut Map<String, Value>) {
    let labels = controller.get("spec").and_then(|spec| spec.pointer("/template/metadata/labels")).cloned();
    let Some(labels) = labels.filter(Value::is_object) else { return };
    for (parent, field) in [("spec", "selector"), ("metadata", "labels")] {
        if let Value::Object(parent) = controller.entry(parent).or_insert_with(|| json!({})) {
            set_if_absent(parent, field, labels.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Gvk, apply_defaults, carried_fields, check_fields};
    use serde_json::{Value, json};

    fn defaulted(group: &str, kind: &str, mut object: Value) -> Value {
        let gvk = Gvk::new(group, "v1", kind);
        assert_eq!((check_fields(gvk, &object), carried_fields(gvk, &object)), (vec![], vec![]));
        apply_defaults(gvk, &mut object);
        let once = object.clone();
        apply_defaults(gvk, &mut object);
        assert_eq!(object, once, "defaulting twice changes nothing");
        object
    }

    #[test]
    fn a_binding_gets_its_groups_and_loses_its_zeros() {
        let subjects = json!([{"kind": "User", "name": "u"}, {"kind": "ServiceAccount", "name": "s", "apiGroup": ""}]);
        let binding = json!({"roleRef": {"kind": "Role", "name": "r"}, "subjects": subjects});
        let binding = defaulted("rbac.authorization.k8s.io", "RoleBinding", binding);
        assert_eq!(binding["roleRef"]["apiGroup"], "rbac.authorization.k8s.io");
        assert_eq!(binding["subjects"][0]["apiGroup"], "rbac.authorization.k8s.io");
        assert_eq!(binding["subjects"][1], json!({"kind": "ServiceAccount", "name": "s"}));
    }

    #[test]
    fn a_definition_gets_its_names_and_keeps_its_schema() {
        let schema = json!({"openAPIV3Schema": {"properties": {"a": {"default": 0, "enum": [], "nullable": false}}}});
        let versions = json!([{"name": "v1", "storage": true, "schema": schema, "subresources": {"status": {}}}]);
        let definition = json!({"spec": {"names": {"kind": "Widget"}, "versions": versions}});
        let definition = defaulted("apiextensions.k8s.io", "CustomResourceDefinition", definition);
        let names = json!({"kind": "Widget", "singular": "widget", "listKind": "WidgetList"});
        let spec = json!({"names": names, "versions": versions, "conversion": {"strategy": "None"}});
        assert_eq!(definition, json!({"spec": spec, "status": {"storedVersions": ["v1"]}}));
    }

    #[test]
    fn a_policy_gets_defaults_in_fields_that_are_inlined_twice() {
        let rule = json!({"resources": ["pods"], "operations": ["CREATE"], "resourceNames": ["a"]});
        let policy = json!({"spec": {"matchConstraints": {"resourceRules": [rule]}}});
        let policy = defaulted("admissionregistration.k8s.io", "ValidatingAdmissionPolicy", policy);
        let rule = &policy["spec"]["matchConstraints"]["resourceRules"][0];
        assert_eq!((&rule["scope"], &rule["resources"]), (&json!("*"), &json!(["pods"])));
    }

    #[test]
    fn policy_types_follow_the_rules() {
        let types = |spec| defaulted("networking.k8s.io", "NetworkPolicy", json!({"spec": spec}))["spec"].clone();
        assert_eq!(types(json!({"egress": []})), json!({"policyTypes": ["Ingress"]}));
        assert_eq!(types(json!({"egress": [{}]}))["policyTypes"], json!(["Ingress", "Egress"]));
    }

    #[test]
    fn a_replication_controller_inherits_the_labels_of_its_template() {
        let controller = json!({"spec": {"selector": {}, "template": {"metadata": {"labels": {"a": "b"}}}}});
        let controller = defaulted("", "ReplicationController", controller);
        assert_eq!(controller["metadata"]["labels"], json!({"a": "b"}));
        assert_eq!(controller["spec"]["selector"], json!({"a": "b"}));
    }
}
