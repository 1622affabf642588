//! Tests of the language and of rules, through the public interface.

mod admission;
mod language;
mod limits;
mod rules;

use crate::SchemaRules;
use serde_json::{Value, json};

/// Returns a schema whose `spec` has fields of all types, and the given rules.
fn schema(rules: Value) -> Value {
    let strings = json!({"type": "array", "items": {"type": "string"}});
    let port = json!({"type": "object", "properties": {"name": {"type": "string"}, "port": {"type": "integer"}}});
    let ports = json!({"type": "array", "items": port, "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["name"]});
    json!({"type": "object", "properties": {"spec": {"type": "object", "x-kubernetes-validations": rules, "properties": {
        "s": {"type": "string"}, "i": {"type": "integer"}, "n": {"type": "number"}, "absent": {"type": "string"},
        "nothing": {"type": "string", "nullable": true}, "either": {"x-kubernetes-int-or-string": true},
        "at": {"type": "string", "format": "date-time"}, "day": {"type": "string", "format": "date"},
        "wait": {"type": "string", "format": "duration"}, "data": {"type": "string", "format": "byte"},
        "list": strings, "ports": ports, "labels": {"type": "object", "additionalProperties": {"type": "string"}},
        "set": {"type": "array", "items": {"type": "string"}, "x-kubernetes-list-type": "set"},
        "max-age": {"type": "integer"}, "namespace": {"type": "string"}, "a_b": {"type": "integer"},
        "free": {"x-kubernetes-preserve-unknown-fields": true},
    }}}})
}

fn object() -> Value {
    json!({"spec": {"s": "héllo", "i": 3, "n": 2, "nothing": null, "either": "50%", "at": "2024-02-29T23:30:00Z",
        "day": "2024-03-01", "wait": "1 day", "data": "aGk=", "list": ["a", "b"], "set": ["x", "y"],
        "ports": [{"name": "http", "port": 80}, {"name": "tls", "port": 443}], "labels": {"app": "shop", "a.b/c": "d"},
        "max-age": 5, "namespace": "n", "a_b": 1}})
}

/// Returns the messages of compiling the rules, or else of validating the object.
fn messages(rules: Value) -> Vec<String> {
    let errors =
        SchemaRules::compile(&schema(rules), "schema").map_or_else(|e| e, |rules| rules.validate(&object(), None));
    errors.iter().map(ToString::to_string).collect()
}

fn outcome(rule: &str) -> String {
    messages(json!([{"rule": rule}])).join("\n")
}
