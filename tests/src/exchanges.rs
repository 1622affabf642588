//! Scripts of requests whose responses are recorded from a real kube-apiserver. `cargo xtask suite compare`
//! records `tests/compare/exchanges/NAME.txt` in `NAME.jsonl`, and the tests replay it without one.
//!
//! ```text
//! object API_VERSION KIND PATH                    the target of the lines that follow
//! VERB[/SUBRESOURCE] MANAGER[&PARAMETERS] YAML    a request
//! ```
//!
//! The verbs are `create`, `put`, `apply`, `get`, `delete`, and the patches `merge`, `strategic` and
//! `json`. Whole objects get the version, kind and name of the target and the namespace `default`,
//! unless they have their own. `define SPEC` creates the target as a CustomResourceDefinition whose
//! group and names follow from its name.

use serde_json::{Value, json};

/// A request of a script.
#[derive(Debug)]
pub struct Request {
    /// Its line in the script.
    pub line: usize,
    /// HTTP method.
    pub method: &'static str,
    /// Path and query.
    pub uri: String,
    /// Media type of the body.
    pub media_type: &'static str,
    /// The body as JSON.
    pub body: String,
}

/// Returns the requests of a script.
///
/// # Panics
/// When a line is malformed.
#[must_use]
pub fn parse(script: &str) -> Vec<Request> {
    let mut requests = Vec::new();
    let mut target = Vec::new();
    for (line, text) in (1..).zip(script.lines()).filter(|(_, text)| !text.is_empty() && !text.starts_with('#')) {
        if let Some(rest) = text.strip_prefix("object ") {
            target = rest.split(' ').collect();
            continue;
        }
        let words = match text.strip_prefix("define ") {
            Some(spec) => vec!["define", "u", spec],
            None => text.splitn(3, ' ').collect(),
        };
        let (&[version, kind, path], &[verb, manager, yaml]) = (&target[..], &words[..]) else {
            panic!("line {line}: expected a target, then a verb, a manager and a body");
        };
        let (verb, subresource) = verb.split_at(verb.find('/').unwrap_or(verb.len()));
        let (collection, name) = path.rsplit_once('/').expect("a path ends with a name");
        let (method, path, media_type) = match verb {
            "get" => ("GET", path, "application/json"),
            "delete" => ("DELETE", path, "application/json"),
            "create" | "define" => ("POST", collection, "application/json"),
            "put" => ("PUT", path, "application/json"),
            "apply" => ("PATCH", path, "application/apply-patch+yaml"),
            "merge" => ("PATCH", path, "application/merge-patch+json"),
            "strategic" => ("PATCH", path, "application/strategic-merge-patch+json"),
            "json" => ("PATCH", path, "application/json-patch+json"),
            other => panic!("line {line}: unknown verb {other}"),
        };
        let mut body: Value = serde_saphyr::from_str(yaml).unwrap_or_else(|error| panic!("line {line}: {error}"));
        if verb == "define" {
            body = json!({"spec": with_names(body, name)});
        }
        if matches!(verb, "create" | "define" | "put" | "apply") {
            set_default(&mut body["apiVersion"], version);
            set_default(&mut body["kind"], kind);
            set_default(&mut body["metadata"]["name"], name);
            set_default(&mut body["metadata"]["namespace"], "default");
        }
        let uri = format!("{path}{subresource}?fieldManager={manager}");
        requests.push(Request { line, method, uri, media_type, body: body.to_string() });
    }
    requests
}

/// Completes the spec of a definition with a name such as `widgets.example.com`.
#[must_use]
pub fn with_names(mut spec: Value, name: &str) -> Value {
    let (plural, group) = name.split_once('.').unwrap_or_default();
    let kind = plural[..1].to_uppercase() + plural[1..].trim_end_matches('s');
    (spec["group"], spec["names"]["plural"], spec["names"]["kind"]) = (group.into(), plural.into(), kind.into());
    spec
}

fn set_default(value: &mut Value, default: &str) {
    if value.is_null() {
        *value = default.into();
    }
}

/// Reduces the responses to a script, in order, to what two servers have in common.
#[derive(Debug, Default)]
pub struct Normalizer {
    last_revision: Value,
}

impl Normalizer {
    /// Returns a response without identifiers, times and nulls.
    pub fn normalize(&mut self, code: u16, mut body: Value) -> Value {
        if code >= 400 {
            let mut causes = body["details"]["causes"].as_array().cloned().unwrap_or_default();
            causes.sort_by_key(Value::to_string);
            causes.dedup();
            return json!({"code": code, "message": body["message"], "causes": causes});
        }
        // Kubernetes establishes a definition in a later write.
        if body["kind"] == "CustomResourceDefinition" || body["kind"] == "Status" {
            return json!({"code": code});
        }
        let generation = body["metadata"]["generation"].clone();
        let is_custom = body["apiVersion"].as_str().is_some_and(|version| version.contains(".example/"));
        let metadata = &mut body["metadata"];
        let revision = metadata["resourceVersion"].take();
        let is_new_revision = revision != std::mem::replace(&mut self.last_revision, revision.clone());
        for name in ["uid", "creationTimestamp", "generation"] {
            metadata[name].take();
        }
        if is_custom {
            metadata["generation"] = generation;
        }
        if let Some(entries) = metadata["managedFields"].as_array_mut() {
            entries.iter_mut().for_each(|entry| entry["time"] = Value::Null);
            entries.sort_by_key(|entry| format!("{} {entry}", entry["manager"]));
        }
        remove_nulls(&mut body);
        json!({"code": code, "newRevision": is_new_revision, "object": body})
    }
}

/// Removes nulls, and the empty lists that Go encodes as null.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.retain(|_, value| !value.is_null() && *value != json!([]));
            map.values_mut().for_each(remove_nulls);
        }
        Value::Array(list) => list.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}
