//! A structural schema, compiled from OpenAPI v3 without its descriptions.

use serde_json::Value;
use std::collections::BTreeMap;

/// The `type` of a schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Type {
    #[default]
    Any,
    Object,
    Array,
    String,
    Integer,
    Number,
    Boolean,
    IntOrString,
}

impl Type {
    pub(super) fn of(schema: &Value) -> Type {
        match schema["type"].as_str().unwrap_or_default() {
            _ if schema[INT_OR_STRING] == true => Type::IntOrString,
            "object" => Type::Object,
            "array" => Type::Array,
            "string" => Type::String,
            "integer" => Type::Integer,
            "number" => Type::Number,
            "boolean" => Type::Boolean,
            _ => Type::Any,
        }
    }
}

pub(super) const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
pub(super) const PRESERVE_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";
pub(super) const EMBEDDED: &str = "x-kubernetes-embedded-resource";
pub(super) const LIST_TYPE: &str = "x-kubernetes-list-type";
pub(super) const LIST_KEYS: &str = "x-kubernetes-list-map-keys";
pub(super) const MAP_TYPE: &str = "x-kubernetes-map-type";

/// The identity of the items of a list.
#[derive(Debug, Default)]
pub(crate) enum ListType {
    #[default]
    Atomic,
    Set,
    /// The values of these fields.
    Map(Vec<String>),
}

/// The schema of a value.
#[derive(Debug, Default)]
pub(crate) struct Structural {
    pub(crate) ty: Type,
    pub(super) nullable: bool,
    pub(crate) preserves_unknown: bool,
    /// True for a value with `apiVersion`, `kind` and `metadata`: the root, or an embedded object.
    pub(crate) is_resource: bool,
    /// True for an object that has one owner as a whole.
    pub(crate) is_atomic: bool,
    pub(crate) properties: BTreeMap<Box<str>, Structural>,
    /// Schema of the members that are not among the properties.
    pub(crate) additional: Option<Box<Structural>>,
    pub(crate) items: Option<Box<Structural>>,
    pub(crate) list_type: ListType,
    pub(crate) default: Option<Box<Value>>,
    /// Most nodes have none, and stay small.
    pub(super) checks: Option<Box<Checks>>,
}

/// Inclusive or exclusive limit of a number.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bound {
    pub(super) value: f64,
    pub(super) is_exclusive: bool,
}

/// The keywords that restrict values without describing their structure.
#[derive(Debug)]
pub(super) struct Checks {
    pub(super) required: Vec<String>,
    pub(super) allowed: Vec<Value>,
    pub(super) format: String,
    pub(super) pattern: Option<Box<str>>,
    pub(super) minimum: Option<Bound>,
    pub(super) maximum: Option<Bound>,
    pub(super) multiple_of: Option<f64>,
    /// Minimum and maximum of characters, items and members.
    pub(super) length: [Option<u64>; 2],
    pub(super) items: [Option<u64>; 2],
    pub(super) members: [Option<u64>; 2],
    pub(super) all_of: Vec<Structural>,
    pub(super) any_of: Vec<Structural>,
    pub(super) one_of: Vec<Structural>,
    pub(super) not: Option<Structural>,
}

const CHECKS: [&str; 17] = [
    "required",
    "enum",
    "format",
    "pattern",
    "minimum",
    "maximum",
    "multipleOf",
    "minLength",
    "maxLength",
    "minItems",
    "maxItems",
    "minProperties",
    "maxProperties",
    "allOf",
    "anyOf",
    "oneOf",
    "not",
];

/// Returns the items of a list, or none for another value.
pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn texts(value: &Value) -> Vec<String> {
    list(value).iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

impl Structural {
    /// Compiles the schema of a whole object.
    pub(super) fn root(schema: &Value) -> Structural {
        let root = if schema.is_object() { Structural::compile(schema) } else { Structural::anything() };
        Structural { is_resource: true, ..root }
    }

    fn anything() -> Structural {
        Structural { nullable: true, preserves_unknown: true, ..Structural::default() }
    }

    /// Compiles a schema. Malformed keywords, which a stored definition does not have, are ignored.
    pub(super) fn compile(schema: &Value) -> Structural {
        let properties = schema["properties"].as_object().into_iter().flatten();
        let nested = |value: &Value| value.is_object().then(|| Box::new(Structural::compile(value)));
        let has_checks = schema.as_object().is_some_and(|keys| keys.keys().any(|key| CHECKS.contains(&key.as_str())));
        Structural {
            ty: Type::of(schema),
            nullable: schema["nullable"] == true,
            preserves_unknown: schema[PRESERVE_UNKNOWN] == true,
            is_resource: schema[EMBEDDED] == true,
            is_atomic: schema[MAP_TYPE] == "atomic",
            properties: properties.map(|(name, value)| (name.as_str().into(), Structural::compile(value))).collect(),
            additional: match &schema["additionalProperties"] {
                Value::Bool(true) => Some(Box::new(Structural { nullable: true, ..Structural::default() })),
                other => nested(other),
            },
            items: nested(&schema["items"]),
            list_type: match schema[LIST_TYPE].as_str() {
                Some("set") => ListType::Set,
                Some("map") => ListType::Map(texts(&schema[LIST_KEYS])),
                _ => ListType::Atomic,
            },
            default: schema.get("default").filter(|value| !value.is_null()).cloned().map(Box::new),
            checks: has_checks.then(|| Box::new(Checks::compile(schema))),
        }
    }

    /// Returns the schema of a member of this object.
    pub(crate) fn member(&self, name: &str) -> Option<&Structural> {
        self.properties.get(name).or(self.additional.as_deref())
    }
}

impl Checks {
    fn compile(schema: &Value) -> Checks {
        let bound = |name: &str, flag: &str| {
            schema[name].as_f64().map(|value| Bound { value, is_exclusive: schema[flag] == true })
        };
        let range = |names: [&str; 2]| names.map(|name| schema[name].as_u64());
        let schemas = |name: &str| list(&schema[name]).iter().map(Structural::compile).collect();
        Checks {
            required: texts(&schema["required"]),
            allowed: list(&schema["enum"]).to_vec(),
            format: schema["format"].as_str().unwrap_or_default().to_owned(),
            pattern: schema["pattern"].as_str().map(Box::from),
            minimum: bound("minimum", "exclusiveMinimum"),
            maximum: bound("maximum", "exclusiveMaximum"),
            multiple_of: schema["multipleOf"].as_f64(),
            length: range(["minLength", "maxLength"]),
            items: range(["minItems", "maxItems"]),
            members: range(["minProperties", "maxProperties"]),
            all_of: schemas("allOf"),
            any_of: schemas("anyOf"),
            one_of: schemas("oneOf"),
            not: schema.get("not").filter(|not| not.is_object()).map(Structural::compile),
        }
    }
}

/// The path of a value, as a linked list on the stack. It is formatted only for errors.
#[derive(Clone, Copy)]
pub(super) enum Path<'a> {
    Root(&'a str),
    Member(&'a Path<'a>, &'a str),
    Item(&'a Path<'a>, usize),
    Key(&'a Path<'a>, &'a str),
}

impl std::fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Path::Root(name) | Path::Member(Path::Root(""), name) => f.write_str(name),
            Path::Member(parent, name) => write!(f, "{parent}.{name}"),
            Path::Item(parent, index) => write!(f, "{parent}[{index}]"),
            Path::Key(parent, key) => write!(f, "{parent}[{key}]"),
        }
    }
}
