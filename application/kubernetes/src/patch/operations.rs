//! JSON Patch (RFC 6902) with the extensions of the library that Kubernetes uses
//! (`evanphx/json-patch`): a missing member of an existing object counts as `null`, so it can be
//! replaced and tested, and negative indices count from the end.

use super::PatchError;
use serde_json::{Map, Value};

/// Maximum operations in a JSON patch, as in Kubernetes.
const MAX_OPERATIONS: usize = 10_000;
/// Maximum bytes that `copy` operations can add: the size of the largest body. Each copy could
/// double the object.
const MAX_COPIED_BYTES: usize = 3 * 1024 * 1024;

static NULL: Value = Value::Null;

/// Applies a JSON Patch and returns the patched object.
///
/// # Errors
/// [`PatchError::Malformed`] if the patch is not a list of operations, [`PatchError::Inapplicable`]
/// if an operation fails (including a `test`), [`PatchError::TooLarge`] above 10,000 operations or
/// 3 MiB of copies.
pub fn json_patch(original: &Value, patch: &Value) -> Result<Value, PatchError> {
    let Value::Array(list) = patch else {
        return Err(PatchError::Malformed("a JSON patch must be a list of operations".to_owned()));
    };
    if list.len() > MAX_OPERATIONS {
        return Err(PatchError::TooLarge(format!("{} operations, maximum {MAX_OPERATIONS}", list.len())));
    }
    let mut result = original.clone();
    let mut copied = 0;
    for (at, operation) in list.iter().enumerate() {
        let operation =
            Operation::parse(operation).map_err(|reason| PatchError::Malformed(format!("operation {at}: {reason}")))?;
        if operation.name == "copy" {
            let size = |from| get(&result, from).map_or(0, |value| value.to_string().len());
            copied += operation.from.map_or(0, size);
            if copied > MAX_COPIED_BYTES {
                return Err(PatchError::TooLarge(format!("its copies exceed {MAX_COPIED_BYTES} bytes")));
            }
        }
        operation.apply(&mut result).map_err(|reason| {
            let path = operation.path.unwrap_or_default();
            PatchError::Inapplicable(format!("operation {at} ({} {path}): {reason}", operation.name))
        })?;
    }
    Ok(result)
}

struct Operation<'a> {
    name: &'a str,
    path: Option<&'a str>,
    from: Option<&'a str>,
    value: &'a Value,
}

impl<'a> Operation<'a> {
    fn parse(operation: &'a Value) -> Result<Self, String> {
        let Value::Object(fields) = operation else { return Err("it is not an object".to_owned()) };
        let text = |field: &str| match fields.get(field) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.as_str())),
            Some(_) => Err(format!("{field} is not a string")),
        };
        Ok(Operation {
            name: text("op")?.unwrap_or_default(),
            path: text("path")?,
            from: text("from")?,
            value: fields.get("value").unwrap_or(&NULL),
        })
    }

    fn apply(&self, document: &mut Value) -> Result<(), String> {
        let path = self.path.ok_or("it has no path")?;
        let from = || self.from.ok_or("it has no from");
        match self.name {
            "add" => add(document, path, self.value.clone()),
            "remove" => remove(document, path).map(drop),
            "replace" if path.is_empty() && (self.value.is_object() || self.value.is_array()) => {
                document.clone_from(self.value);
                Ok(())
            }
            "replace" => replace(document, path, self.value.clone()),
            "move" => {
                let value = remove(document, from()?)?;
                add(document, path, value)
            }
            "copy" => {
                let value = get(document, from()?)?.clone();
                add(document, path, value)
            }
            "test" => {
                let found = if path.is_empty() { &*document } else { get(document, path)? };
                // The value may be that of a Secret, and errors end up in logs.
                if found == self.value { Ok(()) } else { Err("the value differs".into()) }
            }
            other => Err(format!("unknown operation {other:?}")),
        }
    }
}

/// Splits a path into the path of the parent and the name of the value.
fn split(path: &str) -> Result<(impl Iterator<Item = String>, String), String> {
    let decode = |part: &str| part.replace("~1", "/").replace("~0", "~");
    let (parents, name) = path.rsplit_once('/').ok_or("the path must start with a slash")?;
    Ok((parents.split('/').skip(1).map(decode), decode(name)))
}

const MISSING_PARENT: &str = "the parent of the path does not exist";

/// Returns the position for an index in a path, in a list of this length.
fn index(name: &str, length: usize) -> Result<usize, String> {
    let invalid = || format!("the list has no index {name:?}");
    let index: i64 = name.parse().map_err(|_| invalid())?;
    let index = if index < 0 { i64::try_from(length).map_err(|_| invalid())? + index } else { index };
    usize::try_from(index).ok().filter(|index| *index < length).ok_or_else(invalid)
}

fn child<'a>(parent: &'a Value, name: &str) -> Result<&'a Value, String> {
    match parent {
        Value::Object(map) => Ok(map.get(name).unwrap_or(&NULL)),
        Value::Array(list) => Ok(&list[index(name, list.len())?]),
        _ => Err(MISSING_PARENT.to_owned()),
    }
}

fn get<'a>(document: &'a Value, path: &str) -> Result<&'a Value, String> {
    let (mut parents, name) = split(path)?;
    let parent = parents.try_fold(document, |parent, name| child(parent, &name))?;
    child(parent, &name)
}

/// Parent of the value at a path.
enum Parent<'a> {
    Map(&'a mut Map<String, Value>),
    List(&'a mut Vec<Value>),
}

fn parent_mut<'a>(document: &'a mut Value, path: &str) -> Result<(Parent<'a>, String), String> {
    let (parents, name) = split(path)?;
    let mut current = document;
    for name in parents {
        current = match current {
            Value::Object(map) => map.get_mut(&name).ok_or(MISSING_PARENT)?,
            Value::Array(list) => {
                let index = index(&name, list.len())?;
                &mut list[index]
            }
            _ => return Err(MISSING_PARENT.to_owned()),
        };
    }
    match current {
        Value::Object(map) => Ok((Parent::Map(map), name)),
        Value::Array(list) => Ok((Parent::List(list), name)),
        _ => Err(MISSING_PARENT.to_owned()),
    }
}

fn add(document: &mut Value, path: &str, value: Value) -> Result<(), String> {
    match parent_mut(document, path)? {
        (Parent::Map(map), name) => drop(map.insert(name, value)),
        (Parent::List(list), name) if name == "-" => list.push(value),
        (Parent::List(list), name) => list.insert(index(&name, list.len() + 1)?, value),
    }
    Ok(())
}

fn replace(document: &mut Value, path: &str, value: Value) -> Result<(), String> {
    match parent_mut(document, path)? {
        (Parent::Map(map), name) => drop(map.insert(name, value)),
        (Parent::List(list), name) => {
            let index = index(&name, list.len())?;
            list[index] = value;
        }
    }
    Ok(())
}

fn remove(document: &mut Value, path: &str) -> Result<Value, String> {
    match parent_mut(document, path)? {
        (Parent::Map(map), name) => map.remove(&name).ok_or_else(|| "there is no value to remove".to_owned()),
        (Parent::List(list), name) => Ok(list.remove(index(&name, list.len())?)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn operations_apply_in_order() {
        let original = json!({"spec": {"replicas": 1, "list": [1, 2]}});
        let patch = json!([
            {"op": "test", "path": "/spec/replicas", "value": 1},
            {"op": "replace", "path": "/spec/replicas", "value": 3},
            {"op": "add", "path": "/spec/list/-", "value": 3},
            {"op": "remove", "path": "/spec/list/0"},
            {"op": "move", "from": "/spec/list/0", "path": "/spec/first"},
            {"op": "copy", "from": "/spec/first", "path": "/spec/list/0"},
        ]);
        assert_eq!(json_patch(&original, &patch), Ok(json!({"spec": {"replicas": 3, "first": 2, "list": [2, 3]}})));
    }

    #[test]
    fn an_absent_member_of_an_object_counts_as_null() {
        let original = json!({"metadata": {"labels": {"a~b/c": "1"}}, "spec": {}, "list": [1, 2, 3]});
        for (operation, expected) in [
            (json!({"op": "replace", "path": "/metadata/labels/new", "value": "x"}), true),
            (json!({"op": "replace", "path": "/spec/unschedulable", "value": true}), true),
            (json!({"op": "test", "path": "/spec/unschedulable", "value": null}), true),
            (json!({"op": "test", "path": "/spec/unschedulable"}), true),
            (json!({"op": "test", "path": "/spec/unschedulable", "value": false}), false),
            (json!({"op": "test", "path": "/metadata/labels/a~0b~1c", "value": "1"}), true),
            (json!({"op": "replace", "path": "/status/phase", "value": "x"}), false),
            (json!({"op": "test", "path": "/status/phase", "value": null}), false),
            (json!({"op": "remove", "path": "/spec/unschedulable"}), false),
            (json!({"op": "add", "path": "/status/phase", "value": "x"}), false),
            (json!({"op": "test", "path": "/list/-1", "value": 3}), true),
            (json!({"op": "replace", "path": "/list/3", "value": 3}), false),
            (json!({"op": "add", "path": "/list/3", "value": 4}), true),
            (json!({"op": "add", "path": "/list/4", "value": 4}), false),
            (json!({"op": "add", "path": "", "value": {}}), false),
            (json!({"op": "replace", "path": "", "value": {}}), true),
        ] {
            assert_eq!(json_patch(&original, &json!([operation])).is_ok(), expected, "{operation}");
        }
    }

    #[test]
    fn errors_name_the_failed_operation() {
        let original = json!({"a": 1});
        let failed = json_patch(&original, &json!([{"op": "test", "path": "/a", "value": 2}]));
        let message = failed.expect_err("the test does not hold").to_string();
        assert!(message.ends_with("operation 0 (test /a): the value differs"), "{message}");
        for (patch, is_readable) in [
            (json!([{"op": "remove", "path": "/b"}]), true),
            (json!([{"op": "jump", "path": "/b"}]), true),
            (json!([{"op": "remove"}]), true),
            (json!([{"op": "remove", "path": 7}]), false),
            (json!(["remove"]), false),
            (json!({"a": 2}), false),
        ] {
            let error = json_patch(&original, &patch).expect_err("refused");
            assert_eq!(matches!(error, PatchError::Inapplicable(_)), is_readable, "{error}");
        }
    }

    #[test]
    fn copied_bytes_are_limited() {
        let original = json!({"a": {"text": "x".repeat(1000)}});
        let operations: Vec<Value> =
            (0..40).map(|n| json!({"op": "copy", "from": "/a", "path": format!("/a/{n}")})).collect();
        assert!(matches!(json_patch(&original, &Value::Array(operations)), Err(PatchError::TooLarge(_))));
        let many = Value::Array(vec![json!({"op": "test", "path": "/a", "value": 1}); 10_001]);
        assert!(matches!(json_patch(&original, &many), Err(PatchError::TooLarge(_))));
    }
}
