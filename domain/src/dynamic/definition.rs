//! A CustomResourceDefinition's lifecycle: the names it is assigned, and its conditions. Its schemas belong to the wire
//! format and are not read here.

use super::builtin::{self, CUSTOM_RESOURCE_DEFINITION};
use super::kind::DynamicKind;
use crate::meta::set_condition;
use crate::object::Dynamic;
use crate::object::from_value;
use crate::{Condition, Key, Kind, Object, Str, Time};
use serde::Deserialize;
use serde_json::{Value, json};

/// The finalizer that keeps a deleted definition until its objects are gone.
pub const CLEANUP_FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";

/// Fields of `names` whose values must differ within a group, with the reason of a conflict.
const RESOURCE_NAMES: &[(&str, &str)] =
    &[("plural", "PluralConflict"), ("singular", "SingularConflict"), ("shortNames", "ShortNamesConflict")];
const KIND_NAMES: &[(&str, &str)] = &[("kind", "KindConflict"), ("listKind", "ListKindConflict")];

#[derive(Default, Deserialize)]
struct Content {
    spec: Spec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Spec {
    group: Str,
    scope: Str,
    names: Value,
    versions: Vec<Version>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Version {
    name: Str,
    storage: bool,
}

fn spec(definition: &Dynamic) -> Spec {
    serde_json::from_slice::<Content>(definition.content().as_bytes()).unwrap_or_default().spec
}

/// Returns the key of an object's definition, if the object is a custom resource.
pub fn key_for(object: &Key) -> Option<Key> {
    let is_custom = object.is_dynamic() && builtin::of(object).is_none();
    is_custom.then(|| CUSTOM_RESOURCE_DEFINITION.key("", &object.qualified_plural()))
}

/// Returns the API group, given a definition's name.
pub fn group_of(name: &str) -> &str {
    name.split_once('.').map_or("", |(_, group)| group)
}

fn is_established(status: &Value) -> bool {
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "Established" && condition["status"] == "True")
}

/// Returns the names in a definition that a built-in kind has. Its objects would be stored as, or
/// taken for, those of that kind.
fn builtin_names(spec: &Spec) -> Option<Value> {
    let typed = Kind::ALL.iter().map(|kind| (kind.info().group, kind.info().kind, kind.info().plural));
    let mut all = typed.chain(builtin::ALL.iter().map(|kind| (&*kind.group, &*kind.kind, &*kind.plural)));
    all.find(|(group, kind, plural)| {
        spec.group == *group && (spec.names["kind"] == *kind || spec.names["plural"] == *plural)
    })
    .map(|(_, kind, plural)| json!({"kind": kind, "plural": plural}))
}

/// Returns the kind that a definition defines, once it is established.
pub fn defined_kind(definition: &Object) -> Option<DynamicKind> {
    let definition = Dynamic::of(definition).filter(|definition| is_established(&definition.status_value()))?;
    // Clients can write the status, so it proves nothing about built-in names.
    let spec = Some(spec(definition)).filter(|spec| builtin_names(spec).is_none())?;
    Some(DynamicKind {
        kind: spec.names["kind"].as_str()?.into(),
        plural: spec.names["plural"].as_str()?.into(),
        namespaced: spec.scope == "Namespaced",
        group: spec.group,
    })
}

/// Returns the name of the version that a definition's objects are stored in when written.
pub fn storage_version(definition: &Object) -> Option<Str> {
    let versions = spec(Dynamic::of(definition)?).versions;
    versions.into_iter().find(|version| version.storage).map(|version| version.name)
}

/// Returns the status that a definition should have among `all` definitions.
pub fn status(definition: &Object, all: &mut dyn Iterator<Item = &Object>, now: Time) -> Value {
    let Some(dynamic) = Dynamic::of(definition) else { return Value::Null };
    let spec = spec(dynamic);
    let old = dynamic.status_value();
    let name = &definition.meta().name;
    let others = all.filter(|other| other.meta().name != *name && spec.group == group_of(&other.meta().name));
    let taken = others.filter_map(Dynamic::of).map(|other| other.status_value()["acceptedNames"].clone());
    let taken: Vec<Value> = taken.chain(builtin_names(&spec)).collect();
    let (accepted, conflict) = accept_names(&spec.names, &old["acceptedNames"], &taken);

    let mut conditions: Vec<Condition> = from_value(&old["conditions"]).unwrap_or_default();
    let mut set = |kind: &str, status: bool, reason: &str, message: &str| {
        set_condition(&mut conditions, Condition::new(kind, status, reason, message, now.truncated()));
    };
    match &conflict {
        None => set("NamesAccepted", true, "NoConflicts", "no conflicts found"),
        Some((reason, message)) => set("NamesAccepted", false, reason, message),
    }
    match conflict.is_none() || is_established(&old) {
        true => set("Established", true, "InitialNamesAccepted", "the initial names have been accepted"),
        false => set("Established", false, "NotAccepted", "not all names are accepted"),
    }
    if definition.meta().has_finalizer(CLEANUP_FINALIZER) && definition.meta().is_deleting() {
        set("Terminating", true, "InstanceDeletionInProgress", "CustomResource deletion is in progress");
    }

    let mut versions: Vec<&str> = texts(&old["storedVersions"]).collect();
    let storage = spec.versions.iter().find(|version| version.storage).map(|version| version.name.as_str());
    versions.extend(storage.filter(|storage| !versions.contains(storage)));
    json!({"acceptedNames": accepted, "conditions": conditions, "storedVersions": versions})
}

/// Returns a string, or the strings of a list.
fn texts(value: &Value) -> impl Iterator<Item = &str> {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().filter_map(Value::as_str)
}

/// Returns the names that a definition gets, and the reason and message of its last conflict. A
/// field with a conflict keeps its `current` value.
fn accept_names(requested: &Value, current: &Value, taken: &[Value]) -> (Value, Option<(&'static str, String)>) {
    let mut accepted = requested.as_object().cloned().unwrap_or_default();
    let mut conflict = None;
    for fields in [RESOURCE_NAMES, KIND_NAMES] {
        let has = |names: &Value, name: &str| fields.iter().any(|(field, _)| texts(&names[field]).any(|n| n == name));
        for (field, reason) in fields {
            let is_taken = |name: &&str| !has(current, name) && taken.iter().any(|names| has(names, name));
            let Some(name) = texts(&requested[field]).find(is_taken) else { continue };
            conflict = Some((*reason, format!("{name:?} is already in use")));
            accepted.remove(*field);
            accepted.extend(current.get(field).map(|kept| ((*field).to_owned(), kept.clone())));
        }
    }
    (accepted.into(), conflict)
}
