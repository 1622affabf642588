//! Validation of the schema in a definition. It must be structural: every field has a type, and the
//! logical keywords only restrict values. Pruning, defaults and ownership depend on that.

use super::checks::Errors;
use super::structural::{EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE_UNKNOWN};
use super::structural::{Path, Structural, list};
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_cel::SchemaRules;
use steersman_cel::shared_pattern;

const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];
/// Keywords of JSON Schema that Kubernetes refuses.
const UNSUPPORTED: [&str; 6] = ["$ref", "additionalItems", "definitions", "dependencies", "id", "patternProperties"];
const LOGICAL: [&str; 3] = ["allOf", "anyOf", "oneOf"];

/// Returns whether the value of a keyword has its JSON type. Unknown keywords are ignored.
fn is_well_typed(keyword: &str, value: &Value) -> bool {
    match keyword {
        _ if value.is_null() => true,
        "type" | "format" | "pattern" | "description" | "title" | LIST_TYPE | MAP_TYPE => value.is_string(),
        "nullable" | "uniqueItems" | "exclusiveMinimum" | "exclusiveMaximum" => value.is_boolean(),
        EMBEDDED | INT_OR_STRING | PRESERVE_UNKNOWN => value.is_boolean(),
        "minimum" | "maximum" | "multipleOf" => value.is_number(),
        "minLength" | "maxLength" | "minItems" | "maxItems" | "minProperties" | "maxProperties" => value.is_u64(),
        "required" | LIST_KEYS => value.as_array().is_some_and(|names| names.iter().all(Value::is_string)),
        "enum" | "allOf" | "anyOf" | "oneOf" | "x-kubernetes-validations" => value.is_array(),
        "properties" | "not" | "items" => value.is_object(),
        "additionalProperties" => value.is_object() || value.is_boolean(),
        _ => true,
    }
}

/// Validates the schemas of one definition.
#[derive(Default)]
pub(super) struct SchemaChecker<'a> {
    /// Generated schemas repeat their patterns, and compiling one is slow.
    patterns: BTreeSet<&'a str>,
}

impl<'a> SchemaChecker<'a> {
    pub(super) fn check_root(&mut self, schema: &'a Value, path: &str, errors: &mut Errors) {
        let root = Path::Root(path);
        let before = errors.0.len();
        if schema["type"].as_str().is_some_and(|name| name != "object") {
            errors.invalid(&Path::Member(&root, "type"), &schema["type"], "must be object at the root");
        }
        if schema["nullable"] == true {
            errors.forbidden(&Path::Member(&root, "nullable"), "nullable cannot be true at the root");
        }
        if !schema["additionalProperties"].is_null() {
            errors.forbidden(&Path::Member(&root, "additionalProperties"), "must not be used at the root");
        }
        let mut metadata = schema["properties"]["metadata"]["properties"].as_object().into_iter().flatten();
        if metadata.any(|(name, _)| name != "name" && name != "generateName") {
            let detail =
                "must not specify anything other than name and generateName, but metadata is implicitly specified";
            errors.forbidden(&Path::Member(&root, "properties[metadata]"), detail);
        }
        self.check(schema, &root, "at the root", errors);
        if errors.0.len() == before {
            check_defaults(&Structural::root(schema), &root, errors);
            errors.0.extend(SchemaRules::compile(schema, path).err().into_iter().flatten());
        }
    }

    /// Validates a schema that describes a value. `place` names its position in messages.
    fn check(&mut self, schema: &'a Value, path: &Path<'_>, place: &str, errors: &mut Errors) {
        self.check_keywords(schema, path, errors);
        let is_untyped = schema[INT_OR_STRING] == true || schema[PRESERVE_UNKNOWN] == true;
        match schema["type"].as_str().unwrap_or_default() {
            "" if schema[EMBEDDED] == true => {
                errors
                    .required(&Path::Member(path, "type"), "must be object if x-kubernetes-embedded-resource is true");
            }
            "" if !is_untyped => errors.required(&Path::Member(path, "type"), &format!("must not be empty {place}")),
            "array" if schema["items"].is_null() => errors.required(&Path::Member(path, "items"), "must be specified"),
            _ => {}
        }
        check_extensions(schema, path, errors);
        let properties = Path::Member(path, "properties");
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            self.check(property, &Path::Key(&properties, name), "for specified object fields", errors);
        }
        for (keyword, place) in
            [("items", "for specified array items"), ("additionalProperties", "for specified object fields")]
        {
            if schema[keyword].is_object() {
                self.check(&schema[keyword], &Path::Member(path, keyword), place, errors);
            }
        }
        self.check_alternatives(schema, schema[INT_OR_STRING] == true, path, errors);
    }

    fn check_keywords(&mut self, schema: &'a Value, path: &Path<'_>, errors: &mut Errors) {
        for (keyword, value) in schema.as_object().into_iter().flatten() {
            let path = Path::Member(path, keyword);
            match (keyword.as_str(), value.as_str()) {
                _ if !is_well_typed(keyword, value) => {
                    errors.invalid(&path, value, "has the wrong type for this keyword")
                }
                ("type", Some(name)) if !name.is_empty() && !TYPES.contains(&name) => {
                    errors.unsupported(&path, value, &TYPES)
                }
                ("pattern", Some(text)) if self.patterns.insert(text) => {
                    if let Err(reason) = shared_pattern(text) {
                        errors.invalid(
                            &path,
                            value,
                            &format!("must be a valid regular expression, but isn't: {reason}"),
                        );
                    }
                }
                ("uniqueItems", _) if value == true => {
                    errors.forbidden(
                        &path,
                        "uniqueItems cannot be set to true since the runtime complexity becomes quadratic",
                    );
                }
                ("additionalProperties", _)
                    if value != true && schema["properties"].as_object().is_some_and(|all| !all.is_empty()) =>
                {
                    errors.forbidden(&path, "additionalProperties and properties are mutual exclusive");
                }
                (PRESERVE_UNKNOWN, _) if value == false => errors.invalid(&path, value, "must be true or undefined"),
                (name, _) if UNSUPPORTED.contains(&name) => {
                    errors.forbidden(&path, &format!("{name} is not supported"))
                }
                _ => {}
            }
        }
    }

    /// Validates the schemas below `allOf`, `anyOf`, `oneOf` and `not`. Only the alternatives of an
    /// integer or string `may_have_types`.
    fn check_alternatives(&mut self, schema: &'a Value, may_have_types: bool, path: &Path<'_>, errors: &mut Errors) {
        for keyword in LOGICAL {
            for (index, nested) in list(&schema[keyword]).iter().enumerate() {
                self.check_restriction(
                    nested,
                    may_have_types,
                    &Path::Item(&Path::Member(path, keyword), index),
                    errors,
                );
            }
        }
        if schema["not"].is_object() {
            self.check_restriction(&schema["not"], false, &Path::Member(path, "not"), errors);
        }
    }

    fn check_restriction(&mut self, schema: &'a Value, may_have_type: bool, path: &Path<'_>, errors: &mut Errors) {
        self.check_keywords(schema, path, errors);
        let is_scalar = schema["type"] == "integer" || schema["type"] == "string";
        let forbidden = [("type", "empty"), ("description", "empty"), ("default", "undefined"), ("nullable", "false")];
        for (keyword, state) in forbidden {
            let is_set = !(schema[keyword].is_null() || schema[keyword] == false || schema[keyword] == "");
            if is_set && !(keyword == "type" && is_scalar && (may_have_type || is_int_or_string(path))) {
                errors.forbidden(&Path::Member(path, keyword), &format!("must be {state} to be structural"));
            }
        }
        let properties = Path::Member(path, "properties");
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            self.check_restriction(property, false, &Path::Key(&properties, name), errors);
        }
        if schema["items"].is_object() {
            self.check_restriction(&schema["items"], false, &Path::Member(path, "items"), errors);
        }
        self.check_alternatives(schema, may_have_type, path, errors);
    }
}

/// Returns whether a path is that of `anyOf: [{type: integer}, {type: string}]`, which generators
/// also write without the extension.
fn is_int_or_string(path: &Path<'_>) -> bool {
    matches!(path, Path::Item(Path::Member(_, "anyOf"), 0 | 1))
}

/// Validates the extensions that define the owners of lists and maps.
fn check_extensions(schema: &Value, path: &Path<'_>, errors: &mut Errors) {
    let kinds = [(LIST_TYPE, "array", &["atomic", "set", "map"][..]), (MAP_TYPE, "object", &["atomic", "granular"])];
    for (keyword, ty, supported) in kinds {
        let Some(value) = schema[keyword].as_str() else { continue };
        if !supported.contains(&value) {
            errors.unsupported(&Path::Member(path, keyword), &schema[keyword], supported);
        }
        if schema["type"] != ty {
            errors.invalid(
                &Path::Member(path, "type"),
                &schema["type"],
                &format!("must be {ty} if {keyword} is specified"),
            );
        }
    }
    let items = &schema["items"];
    let keys = list(&schema[LIST_KEYS]);
    let keys_path = Path::Member(path, LIST_KEYS);
    match schema[LIST_TYPE].as_str() {
        Some("map") if keys.is_empty() => {
            errors.required(&keys_path, "must not be empty if x-kubernetes-list-type is map")
        }
        Some("map") => {}
        Some("set") if items["type"] == "object" && items[MAP_TYPE] != "atomic" => {
            let detail = "must be atomic as item of a list with x-kubernetes-list-type=set";
            return errors.invalid(&Path::Member(&Path::Member(path, "items"), MAP_TYPE), &items[MAP_TYPE], detail);
        }
        _ if keys.is_empty() => {}
        _ => {
            return errors
                .required(&Path::Member(path, LIST_TYPE), "must be map if x-kubernetes-list-map-keys is non-empty");
        }
    }
    for key in keys {
        let name = key.as_str().unwrap_or_default();
        let property = &items["properties"][name];
        let properties = Path::Member(path, "items.properties");
        let path = Path::Key(&properties, name);
        if property.is_null() {
            errors.invalid(&keys_path, &schema[LIST_KEYS], "entries must all be names of item properties");
        } else if property["type"] == "object" || property["type"] == "array" {
            let detail = "must be a scalar type if parent array's x-kubernetes-list-type is map";
            errors.invalid(&Path::Member(&path, "type"), &items["type"], detail);
        } else if property["default"].is_null() && !list(&items["required"]).contains(key) {
            let detail =
                "this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property";
            errors.required(&Path::Member(&path, "default"), detail);
        }
    }
}

/// Validates every default against its own schema.
fn check_defaults(schema: &Structural, path: &Path<'_>, errors: &mut Errors) {
    if let Some(default) = &schema.default {
        let path = Path::Member(path, "default");
        let mut unknown = Vec::new();
        let mut found = Errors::default();
        schema.unknown_fields(default, &path, &mut unknown);
        if !unknown.is_empty() {
            errors.invalid(&path, default, "must not have unknown fields");
        }
        let mut value = (**default).clone();
        schema.coerce(&mut value);
        schema.check(&value, None, &Path::Root(""), &mut found);
        for mut error in found.0 {
            error.path = if error.path == "<nil>" { path.to_string() } else { format!("{path}.{}", error.path) };
            errors.0.push(error);
        }
    }
    let properties = Path::Member(path, "properties");
    for (name, property) in schema.properties.iter().filter(|(name, _)| !schema.is_resource || &***name != "metadata") {
        check_defaults(property, &Path::Key(&properties, name), errors);
    }
    for (keyword, nested) in [("items", &schema.items), ("additionalProperties", &schema.additional)] {
        if let Some(nested) = nested {
            check_defaults(nested, &Path::Member(path, keyword), errors);
        }
    }
}
