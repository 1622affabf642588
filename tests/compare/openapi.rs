//! The OpenAPI documents of both servers, schema by schema. Operators check templates and expressions against these
//! schemas. Descriptions are not compared, and neither are two ways to write the same schema.

use crate::report::Report;
use serde_json::{Map, Value, json};
use steersman_tests::kubectl::Kubectl;

const MAP_TYPE: &str = "x-kubernetes-map-type";

/// Schemas by their names.
type Schemas = Map<String, Value>;

/// Adds the schemas of versions 2 and 3 to the report, as objects of the kind `OpenAPI`.
pub(crate) fn compare(servers: &[Kubectl; 2], report: &mut Report) {
    report.add("/openapi/v2", comparable(&servers.each_ref().map(version_2)));
    report.add("/openapi/v3", comparable(&servers.each_ref().map(version_3)));
}

fn get(server: &Kubectl, path: &str) -> Value {
    let text = server.ok(&["get", "--raw", path]);
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{path} is not JSON: {error}"))
}

fn version_2(server: &Kubectl) -> Schemas {
    get(server, "/openapi/v2")["definitions"].as_object().expect("the document has definitions").clone()
}

/// Returns the schemas of all documents together, since each document repeats the schemas that it refers to.
fn version_3(server: &Kubectl) -> Schemas {
    let index = get(server, "/openapi/v3");
    let mut all = Schemas::new();
    for path in index["paths"].as_object().expect("the index has paths").keys() {
        let document = get(server, &format!("/openapi/v3/{path}"));
        all.extend(document["components"]["schemas"].as_object().cloned().unwrap_or_default());
    }
    all
}

/// Returns the schemas of Kubernetes and those of `steer` in a form in which each difference has a meaning.
fn comparable(both: &[Schemas; 2]) -> [Value; 2] {
    let [kubernetes, mut steer] = both.each_ref().map(normalize_all);
    remove_added_defaults(&kubernetes, &mut steer);
    [kubernetes, steer]
}

fn normalize_all(schemas: &Schemas) -> Value {
    let mut all = json!({"kind": "OpenAPI"});
    for (name, schema) in schemas {
        let mut normal = normalize(schema, schemas);
        // The map type is compared in each field that refers to this schema.
        normal.remove(MAP_TYPE);
        all[name] = normal.into();
    }
    all
}

fn normalize(schema: &Value, schemas: &Schemas) -> Map<String, Value> {
    let mut normal = resolve_reference(schema, schemas);
    for (keyword, value) in schema.as_object().into_iter().flatten() {
        let value: Value = match keyword.as_str() {
            // Unions only describe what validation checks.
            "$ref" | "allOf" | "description" | "x-kubernetes-unions" => continue,
            // Kubernetes publishes Go's zero values as defaults, and list types for some fields that are not lists.
            "default" if [json!(""), json!(0), json!(false), json!({})].contains(value) => continue,
            "x-kubernetes-list-type" if schema["type"] != "array" => continue,
            "items" | "additionalProperties" => normalize(value, schemas).into(),
            "properties" => {
                let properties = value.as_object().into_iter().flatten();
                properties.map(|(name, property)| (name.clone(), normalize(property, schemas))).collect()
            }
            // As objects, these sets are compared by member and in any order.
            "enum" | "required" => {
                let members = value.as_array().into_iter().flatten();
                members
                    .map(|member| (member.as_str().map_or_else(|| member.to_string(), str::to_owned), true))
                    .collect()
            }
            _ => value.clone(),
        };
        normal.insert(keyword.clone(), value);
    }
    if normal.get(MAP_TYPE).is_some_and(|map_type| map_type == "granular") {
        normal.remove(MAP_TYPE);
    }
    normal
}

/// Returns the keywords that stand for the reference of a schema, if it has one.
fn resolve_reference(schema: &Value, schemas: &Schemas) -> Map<String, Value> {
    let mut keywords = Map::new();
    let Some(reference) = schema["$ref"].as_str().or(schema["allOf"][0]["$ref"].as_str()) else { return keywords };
    let name = reference.rsplit('/').next().unwrap_or(reference);
    let target = schemas.get(name).unwrap_or_else(|| panic!("{reference} leads nowhere"));
    if target["type"] == "object" && target["properties"].is_null() {
        // Kubernetes has names for "any object", such as `RawExtension`.
        keywords.insert("type".to_owned(), "object".into());
    } else {
        keywords.insert("$ref".to_owned(), name.into());
    }
    if let Some(map_type) = target.get(MAP_TYPE) {
        keywords.insert(MAP_TYPE.to_owned(), map_type.clone());
    }
    keywords
}

/// Removes the defaults that only `steer` publishes. Kubernetes sets most of its defaults without publishing them.
fn remove_added_defaults(kubernetes: &Value, steer: &mut Value) {
    for (name, schema) in steer.as_object_mut().into_iter().flatten() {
        let properties = schema.get_mut("properties").and_then(Value::as_object_mut);
        for (field, property) in properties.into_iter().flatten() {
            if kubernetes[name]["properties"][field]["default"].is_null()
                && let Some(keywords) = property.as_object_mut()
            {
                keywords.remove("default");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::difference::differences;

    fn differing_fields(kubernetes: &Value, steer: &Value) -> Vec<String> {
        let both = [kubernetes, steer].map(|schemas| schemas.as_object().expect("an object").clone());
        let [kubernetes, steer] = comparable(&both);
        differences(&kubernetes, &steer).into_iter().map(|difference| difference.field).collect()
    }

    #[test]
    fn other_ways_to_write_a_schema_are_no_difference() {
        let selector = json!({"allOf": [{"$ref": "#/components/schemas/Selector"}], "default": {}});
        let kubernetes = json!({
            "Raw": {"type": "object"},
            "Selector": {"type": "object", "properties": {"key": {"type": "string"}}, MAP_TYPE: "atomic"},
            "Spec": {"description": "Theirs.", "required": ["data", "selector"], "properties": {
                "data": {"$ref": "#/definitions/Raw"}, "replicas": {"type": "integer"}, "selector": selector}},
        });
        let selector = json!({"$ref": "#/definitions/Selector", MAP_TYPE: "atomic"});
        let steer = json!({
            "Raw": {"type": "object"},
            "Selector": {"type": "object", "properties": {"key": {"type": "string"}}},
            "Spec": {"description": "Ours.", "required": ["selector", "data"], "properties": {
                "data": {"type": "object"}, "replicas": {"type": "integer", "default": 1}, "selector": selector}},
        });
        assert_eq!(differing_fields(&kubernetes, &steer), Vec::<String>::new());
    }

    #[test]
    fn types_fields_defaults_and_missing_schemas_are_differences() {
        let kubernetes = json!({
            "IntOrString": {"oneOf": [{"type": "integer"}, {"type": "string"}]},
            "Missing": {"type": "string"},
            "Port": {"required": ["protocol"], "properties": {
                "description": {"type": "string"}, "protocol": {"default": "TCP", "enum": ["TCP", "UDP"]}}},
        });
        let steer = json!({"IntOrString": {"type": "string"}, "Port": {"properties": {"protocol": {"enum": ["TCP"]}}}});
        let expected = [
            "IntOrString.oneOf",
            "IntOrString.type",
            "Missing",
            "Port.properties.description",
            "Port.properties.protocol.default",
            "Port.properties.protocol.enum.UDP",
            "Port.required",
        ];
        assert_eq!(differing_fields(&kubernetes, &steer), expected);
    }
}
