//! Paths of an OpenAPI document: the operations of each resource, with their query parameters.

use super::Dialect;
use crate::schema::{Gvk, Kind, Subresource, kind_of, schema};
use serde_json::{Map, Value, json};

/// Query parameter: name, type, description.
type Query = (&'static str, &'static str, &'static str);

const PRETTY: Query = ("pretty", "string", "If 'true', then the output is pretty printed.");
const DRY_RUN: Query = ("dryRun", "string", "When present, modifications are not persisted; the only value is All.");
const MANAGER: Query = ("fieldManager", "string", "A name for the actor or entity that makes these changes.");
const VALIDATION: Query =
    ("fieldValidation", "string", "Handling of unknown and duplicate fields: Ignore, Warn (the default) or Strict.");
const WRITE: &[Query] = &[PRETTY, DRY_RUN, MANAGER, VALIDATION];
const FORCE: Query = ("force", "boolean", "Makes an apply take over conflicting fields from their managers.");
const PATCH: &[Query] = &[PRETTY, DRY_RUN, MANAGER, VALIDATION, FORCE];
const READ: &[Query] = &[PRETTY];
const DELETE: &[Query] = &[
    PRETTY,
    DRY_RUN,
    (
        "gracePeriodSeconds",
        "integer",
        "Grace period in seconds before the object is deleted; zero deletes immediately.",
    ),
    ("propagationPolicy", "string", "Handling of dependents: Orphan, Background or Foreground."),
];
const LIST: &[Query] = &[
    PRETTY,
    ("labelSelector", "string", "Selects objects by their labels."),
    ("fieldSelector", "string", "Selects objects by their fields."),
    ("limit", "integer", "Maximum number of objects in a response."),
    ("continue", "string", "Continue token of the previous response."),
    ("resourceVersion", "string", "Revision to read at."),
    ("resourceVersionMatch", "string", "How the revision is matched."),
    ("timeoutSeconds", "integer", "Timeout of the request."),
    ("watch", "boolean", "Watches for changes instead of returning a list."),
    ("allowWatchBookmarks", "boolean", "Allows bookmark events in a watch."),
    ("sendInitialEvents", "boolean", "Starts a watch with the existing objects."),
];
const LOG: &[Query] = &[
    ("container", "string", "Name of the container; required if the pod has several."),
    ("follow", "boolean", "Follows the log as it grows."),
    ("previous", "boolean", "Reads the log of the container before its last restart."),
    ("sinceSeconds", "integer", "Reads the log of the last seconds."),
    ("sinceTime", "string", "Reads the log since this time, in RFC 3339."),
    ("timestamps", "boolean", "Starts every line with its time."),
    ("tailLines", "integer", "Number of lines to read from the end."),
    ("limitBytes", "integer", "Maximum number of bytes to return."),
];
const PATCHES: &[&str] = &[
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
    crate::apply::MEDIA_TYPE,
];
const BODIES: &[&str] = &["application/json", "application/yaml", "application/vnd.kubernetes.protobuf"];

/// An operation, independent of the OpenAPI version.
struct Operation<'a> {
    method: &'static str,
    /// Kubernetes' name of the action: `get`, `list`, `post`, `put`, `patch`, `delete`,
    /// `deletecollection`, `connect`.
    action: &'static str,
    /// Group, version and kind of the object.
    kind: Gvk<'a>,
    query: &'static [Query],
    /// Full type name of the request body; empty if there is none.
    body: String,
    /// Full type name of the response; empty for text.
    response: String,
}

/// A built-in or custom resource.
pub(super) struct Target<'a> {
    pub(super) gvk: Gvk<'a>,
    pub(super) plural: &'a str,
    pub(super) namespaced: bool,
    pub(super) verbs: &'a [&'a str],
    pub(super) subresources: &'a [Subresource],
    /// Full type names of an object and a list.
    pub(super) type_name: String,
    pub(super) list_name: String,
    pub(super) is_custom: bool,
}

/// Returns the paths of these kinds.
pub(super) fn paths(kinds: &[&Kind], dialect: Dialect) -> Map<String, Value> {
    let mut all = Map::new();
    for kind in kinds.iter().filter(|k| !k.plural.is_empty()) {
        let target = Target {
            gvk: Gvk::new(kind.group, kind.version, kind.kind),
            plural: kind.plural,
            namespaced: kind.namespaced,
            verbs: kind.verbs(),
            subresources: kind.subresources,
            type_name: full_name(kind.type_name),
            list_name: format!("{}List", full_name(kind.type_name)),
            is_custom: false,
        };
        add(&mut all, &target, dialect);
    }
    all
}

/// Adds the paths of a resource.
pub(super) fn add(all: &mut Map<String, Value>, kind: &Target<'_>, dialect: Dialect) {
    let mut insert = |path: &str, operations: &[Operation<'_>]| {
        all.insert(path.to_owned(), path_item(path, operations, kind.is_custom, dialect));
    };
    let root = format!("/{}/{}", if kind.gvk.group.is_empty() { "api" } else { "apis" }, kind.gvk.api_version());
    let collection = match kind.namespaced {
        true => format!("{root}/namespaces/{{namespace}}/{}", kind.plural),
        false => format!("{root}/{}", kind.plural),
    };
    if !kind.verbs.contains(&"get") {
        return insert(&collection, &[create(kind)]);
    }
    if kind.namespaced {
        insert(&format!("{root}/{}", kind.plural), &[list(kind)]);
    }
    let mut operations = vec![list(kind), create(kind)];
    if kind.verbs.contains(&"deletecollection") {
        operations.push(operation(kind, "deletecollection"));
    }
    insert(&collection, &operations);
    let item = format!("{collection}/{{name}}");
    insert(&item, &["get", "put", "patch", "delete"].map(|action| operation(kind, action)));
    for subresource in kind.subresources {
        let operations: Vec<Operation<'_>> = match subresource.kind {
            "" => ["get", "put", "patch"].map(|action| operation(kind, action)).into(),
            _ => subresource.verbs.iter().map(|v| subresource_operation(subresource, v)).collect(),
        };
        insert(&format!("{item}/{}", subresource.name), &operations);
    }
}

/// Returns the kind of a subresource's body.
pub(super) fn body_kind(subresource: &Subresource) -> Option<&'static Kind> {
    kind_of(Gvk::new(subresource.group, subresource.version, subresource.kind))
}

fn full_name(type_name: &str) -> String {
    schema().named(type_name).map(|id| schema().get(id).openapi_name()).unwrap_or_default()
}

fn list<'a>(kind: &Target<'a>) -> Operation<'a> {
    let response = kind.list_name.clone();
    Operation { method: "get", action: "list", kind: kind.gvk, query: LIST, body: String::new(), response }
}

fn create<'a>(kind: &Target<'a>) -> Operation<'a> {
    let name = kind.type_name.clone();
    Operation { method: "post", action: "post", kind: kind.gvk, query: WRITE, body: name.clone(), response: name }
}

/// Returns an operation on one object or a collection.
fn operation<'a>(kind: &Target<'a>, action: &'static str) -> Operation<'a> {
    let name = kind.type_name.clone();
    let status = full_name("meta.v1.Status");
    let options = full_name("meta.v1.DeleteOptions");
    let (method, query, body, response) = match action {
        "put" => ("put", WRITE, name.clone(), name),
        "patch" => ("patch", PATCH, String::new(), name),
        "delete" => ("delete", DELETE, options, status),
        "deletecollection" => ("delete", LIST, options, status),
        _ => ("get", READ, String::new(), name),
    };
    Operation { method, action, kind: kind.gvk, query, body, response }
}

/// Returns an operation on a subresource for its discovery verb.
fn subresource_operation(subresource: &Subresource, verb: &str) -> Operation<'static> {
    let kind = Gvk::new(subresource.group, subresource.version, subresource.kind);
    let name = body_kind(subresource).map(|k| full_name(k.type_name)).unwrap_or_default();
    let body = name.clone();
    match (subresource.name, verb) {
        ("log", _) => {
            Operation { method: "get", action: "get", kind, query: LOG, body: String::new(), response: String::new() }
        }
        ("attach" | "exec" | "portforward" | "proxy", verb) => {
            let methods = [("create", "post"), ("update", "put"), ("patch", "patch"), ("delete", "delete")];
            let method = methods.into_iter().find(|(known, _)| *known == verb).map_or("get", |(_, method)| method);
            Operation { method, action: "connect", kind, query: &[], body: String::new(), response: String::new() }
        }
        (_, "create") => Operation { method: "post", action: "post", kind, query: WRITE, body, response: name },
        (_, "update") => Operation { method: "put", action: "put", kind, query: WRITE, body, response: name },
        (_, "patch") => {
            Operation { method: "patch", action: "patch", kind, query: PATCH, body: String::new(), response: name }
        }
        _ => Operation { method: "get", action: "get", kind, query: READ, body: String::new(), response: name },
    }
}

fn path_item(path: &str, operations: &[Operation<'_>], is_custom: bool, dialect: Dialect) -> Value {
    let mut item = Map::new();
    for operation in operations {
        item.insert(operation.method.to_owned(), operation_json(operation, path, is_custom, dialect));
    }
    let mut parameters = Vec::new();
    for name in ["name", "namespace"].iter().filter(|n| path.contains(&format!("{{{n}}}"))) {
        let mut parameter =
            json!({"name": name, "in": "path", "required": true, "description": format!("{name} of the object.")});
        set_type(&mut parameter, "string", dialect);
        parameters.push(parameter);
    }
    if !parameters.is_empty() {
        item.insert("parameters".to_owned(), Value::Array(parameters));
    }
    Value::Object(item)
}

fn set_type(parameter: &mut Value, kind: &str, dialect: Dialect) {
    match dialect {
        Dialect::V2 => parameter["type"] = kind.into(),
        Dialect::V3 => parameter["schema"] = json!({"type": kind}),
    }
}

fn operation_json(operation: &Operation<'_>, path: &str, is_custom: bool, dialect: Dialect) -> Value {
    let kind = operation.kind;
    let mut parameters: Vec<Value> = Vec::new();
    for (name, type_name, docs) in operation.query {
        let mut parameter = json!({"name": name, "in": "query", "description": docs});
        set_type(&mut parameter, type_name, dialect);
        parameters.push(parameter);
    }
    let is_patch = operation.method == "patch";
    let mut media = if is_patch { PATCHES } else { BODIES }.to_vec();
    // kubectl chooses its type of patch by this list.
    media.retain(|media| !is_custom || !media.contains("strategic") && !media.contains("protobuf"));
    let body = match (is_patch, operation.body.is_empty()) {
        (true, _) => Some(json!({"type": "object"})),
        (false, false) => Some(json!({"$ref": dialect.reference(&operation.body)})),
        (false, true) => None,
    };
    let response = match operation.response.as_str() {
        "" => json!({"type": "string"}),
        name => json!({"$ref": dialect.reference(name)}),
    };
    let mut value = json!({
        "operationId": operation_id(operation, path),
        "tags": [kind.api_version().replace('/', "_")],
        "x-kubernetes-action": operation.action,
        "x-kubernetes-group-version-kind": {"group": kind.group, "version": kind.version, "kind": kind.kind},
    });
    match dialect {
        Dialect::V2 => {
            if let Some(schema) = body {
                let required = operation.method != "delete";
                parameters.push(json!({"name": "body", "in": "body", "required": required, "schema": schema}));
                value["consumes"] = json!(media);
            }
            value["produces"] = json!(["application/json"]);
            value["responses"] = json!({"200": {"description": "OK", "schema": response}});
        }
        Dialect::V3 => {
            if let Some(schema) = body {
                let content: Map<String, Value> =
                    media.iter().map(|m| ((*m).to_owned(), json!({"schema": schema}))).collect();
                value["requestBody"] = json!({"required": operation.method != "delete", "content": content});
            }
            let content = json!({"application/json": {"schema": response}});
            value["responses"] = json!({"200": {"description": "OK", "content": content}});
        }
    }
    value["parameters"] = Value::Array(parameters);
    value
}

/// Returns a unique ID such as `patch_apps_v1_namespaces_deployments_scale`.
fn operation_id(operation: &Operation<'_>, path: &str) -> String {
    let parts = path.split('/').filter(|p| !p.is_empty() && !p.starts_with('{') && *p != "apis");
    let parts = parts.map(|p| p.replace(['.', '-'], "_")).collect::<Vec<_>>().join("_");
    let suffix = if path.ends_with("{name}") || path.contains("{name}/") { "_one" } else { "" };
    // A connection is opened with several methods.
    let method = if operation.action == "connect" { format!("_{}", operation.method) } else { String::new() };
    format!("{}{method}_{parts}{suffix}", operation.action)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::KINDS;
    use std::collections::BTreeSet;

    #[test]
    fn operations_have_unique_names() {
        let kinds: Vec<&Kind> = KINDS.iter().collect();
        let mut seen = BTreeSet::new();
        for (path, item) in paths(&kinds, Dialect::V2) {
            for (method, operation) in item.as_object().into_iter().flatten().filter(|(m, _)| *m != "parameters") {
                let id = operation["operationId"].as_str().unwrap_or_default().to_owned();
                assert!(seen.insert(id.clone()), "{method} {path}: {id} stands twice");
            }
        }
        assert!(seen.len() > 80);
    }
}
