//! Types of an OpenAPI document.

use super::Dialect;
use crate::schema::{Base, Field, Gvk, KINDS, Kind, ListKind, ListMerge, Shape, Type, schema};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use steersman_domain::KubernetesVersion;

const QUANTITY: &str = "io.k8s.apimachinery.pkg.api.resource.Quantity";
const INT_OR_STRING: &str = "io.k8s.apimachinery.pkg.util.intstr.IntOrString";
const TIME: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.Time";
const MICRO_TIME: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime";
pub(super) const API_VERSION: &str = "APIVersion defines the versioned schema of this representation of an object.";
pub(super) const KIND: &str = "The REST resource that this object represents, in CamelCase.";
const LIST_META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ListMeta";

/// Returns the scalar types that have their own names.
pub(super) fn scalars(dialect: Dialect) -> Map<String, Value> {
    let text = |name: &str, format: &str, docs: &str| {
        let mut definition = json!({"type": "string", "description": docs});
        if !format.is_empty() {
            definition["format"] = format.into();
        }
        (name.to_owned(), definition)
    };
    // Version 2 has no alternatives, so there these types are strings.
    let either = |(name, mut definition): (String, Value), types: [&str; 2]| {
        if let (Dialect::V3, Some(fields)) = (dialect, definition.as_object_mut()) {
            fields.remove("type");
            fields.insert("oneOf".into(), json!(types.map(|name| json!({"type": name}))));
        }
        (name, definition)
    };
    let quantity = text(QUANTITY, "", "A quantity such as 100m, 2 or 1Gi.");
    let int_or_string =
        text(INT_OR_STRING, "int-or-string", "An integer, or a string such as 25% or the name of a port.");
    Map::from_iter([
        either(quantity, ["string", "number"]),
        either(int_or_string, ["integer", "string"]),
        text(TIME, "date-time", "A time in RFC 3339, in whole seconds."),
        text(MICRO_TIME, "date-time", "A time in RFC 3339, in microseconds."),
    ])
}

/// Returns the definition of a type in a version of Kubernetes.
pub(super) fn definition(ty: &Type, dialect: Dialect, version: KubernetesVersion) -> Value {
    let properties: Map<String, Value> =
        ty.fields_in(version).map(|f| (f.name.to_owned(), property(f, dialect))).collect();
    let mut definition = json!({"type": "object", "description": ty.docs});
    if !properties.is_empty() {
        definition["properties"] = properties.into();
    }
    let required: Vec<&str> = ty.fields_in(version).map(|f| f.name).filter(|name| ty.requires(name, version)).collect();
    if !required.is_empty() {
        definition["required"] = json!(required);
    }
    let kinds = kinds_of(ty, version);
    if !kinds.is_empty() {
        definition["x-kubernetes-group-version-kind"] = Value::Array(kinds);
    }
    definition
}

/// Returns the kinds that have this type. Delete options belong to every group.
fn kinds_of(ty: &Type, served: KubernetesVersion) -> Vec<Value> {
    let gvk = |group: &str, version: &str, kind: &str| json!({"group": group, "version": version, "kind": kind});
    match ty.name {
        "meta.v1.Status" => vec![gvk("", "v1", "Status")],
        "meta.v1.DeleteOptions" => {
            // Argo CD and other users of apimachinery's GVK parser reject a document with a duplicate entry.
            let served = KINDS.iter().filter(|k| !k.plural.is_empty() && k.served_in(served).is_some());
            let versions = BTreeSet::from_iter(served.map(|k| (k.group, k.version)));
            versions.into_iter().map(|(group, version)| gvk(group, version, "DeleteOptions")).collect()
        }
        name => KINDS.iter().filter(|k| k.type_name == name).map(|k| gvk(k.group, k.version, k.kind)).collect(),
    }
}

/// Returns the list type of a kind. The field table omits these, since all are alike.
pub(super) fn list(kind: &Kind, dialect: Dialect) -> (String, Value) {
    let item = schema().named(kind.type_name).map(|id| schema().get(id).openapi_name()).unwrap_or_default();
    let name = format!("{}.{}List", item.rsplit_once('.').map_or("", |(p, _)| p), kind.kind);
    let gvk = Gvk::new(kind.group, kind.version, kind.kind);
    (name, list_of(&item, gvk, &format!("{}List", kind.kind), dialect))
}

/// Returns the type of a list of objects whose type has the name `item`.
pub(super) fn list_of(item: &str, kind: Gvk<'_>, list_kind: &str, dialect: Dialect) -> Value {
    let text = |docs: &str| json!({"type": "string", "description": docs});
    let mut metadata = reference(LIST_META, dialect);
    describe(&mut metadata, "Standard list metadata.");
    json!({
        "type": "object",
        "description": format!("{list_kind} is a list of {} objects.", kind.kind),
        "required": ["items"],
        "properties": {
            "apiVersion": text(API_VERSION),
            "kind": text(KIND),
            "metadata": metadata,
            "items": {"type": "array", "description": "The objects.", "items": reference(item, dialect)},
        },
        "x-kubernetes-group-version-kind": [
            {"group": kind.group, "version": kind.version, "kind": list_kind}
        ],
    })
}

/// Returns a reference to a named type. Version 3 allows no siblings of `$ref`, so the reference is
/// wrapped.
pub(super) fn reference(name: &str, dialect: Dialect) -> Value {
    let target = json!({"$ref": dialect.reference(name)});
    if dialect == Dialect::V3 { json!({"allOf": [target]}) } else { target }
}

fn describe(schema: &mut Value, docs: &str) {
    if !docs.is_empty() {
        schema["description"] = docs.into();
    }
}

fn property(field: &Field, dialect: Dialect) -> Value {
    let mut property = match field.shape {
        Shape::One => value(field.base, dialect),
        Shape::List(_) => json!({"type": "array", "items": value(field.base, dialect)}),
        // The table marks a map of string lists, such as the extra attributes of a user, as raw.
        Shape::Map if field.base == Base::Raw => {
            json!({"type": "object", "additionalProperties": {"type": "array", "items": {"type": "string"}}})
        }
        Shape::Map => json!({"type": "object", "additionalProperties": value(field.base, dialect)}),
    };
    if !field.values.is_empty() {
        let element = if field.shape == Shape::One { &mut property } else { &mut property["items"] };
        element["enum"] = json!(field.values);
    }
    describe(&mut property, field.docs);
    if let Some(default) = field.default.as_ref().filter(|d| !d.is_object()) {
        property["default"] = default.clone();
    }
    if let Shape::List(kind) = field.shape {
        property["x-kubernetes-list-type"] = match kind {
            ListKind::Atomic => "atomic",
            ListKind::Set => "set",
            ListKind::Map => "map",
        }
        .into();
        if !field.keys.is_empty() {
            property["x-kubernetes-list-map-keys"] = json!(field.keys);
        }
    }
    if field.atomic {
        let object = if matches!(field.shape, Shape::List(_)) { &mut property["items"] } else { &mut property };
        object["x-kubernetes-map-type"] = "atomic".into();
    }
    let merge = matches!(field.merge, ListMerge::By(_) | ListMerge::Union);
    let strategy = match (merge, field.retain_keys) {
        (true, true) => "merge,retainKeys",
        (true, false) => "merge",
        (false, true) => "retainKeys",
        (false, false) => "",
    };
    if !strategy.is_empty() {
        property["x-kubernetes-patch-strategy"] = strategy.into();
    }
    if let ListMerge::By(key) = field.merge {
        property["x-kubernetes-patch-merge-key"] = key.into();
    }
    property
}

fn value(base: Base, dialect: Dialect) -> Value {
    match base {
        Base::String => json!({"type": "string"}),
        Base::Int32 => json!({"type": "integer", "format": "int32"}),
        Base::Int64 => json!({"type": "integer", "format": "int64"}),
        Base::Bool => json!({"type": "boolean"}),
        Base::Bytes => json!({"type": "string", "format": "byte"}),
        Base::Quantity => reference(QUANTITY, dialect),
        Base::IntOrString => reference(INT_OR_STRING, dialect),
        Base::Time => reference(TIME, dialect),
        Base::MicroTime => reference(MICRO_TIME, dialect),
        Base::Raw => json!({"type": "object"}),
        Base::Object(id) => reference(&schema().get(id).openapi_name(), dialect),
    }
}
