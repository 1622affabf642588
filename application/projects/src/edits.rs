//! Merges a user's edit of an object with the changes that others made in the meantime.

use crate::errors::{Error, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use steersman_kubernetes::{to_yaml, yaml_documents};

/// The fields that only the server writes. An edit cannot conflict with them.
const SERVER_FIELDS: [&str; 3] = ["metadata.generation", "metadata.resourceVersion", "status"];

/// Three versions of one object, as YAML.
#[derive(Debug, Deserialize)]
pub struct Edit {
    /// The object when the user started to edit it.
    pub base: String,
    /// The user's text.
    pub edited: String,
    /// The object as it is stored now.
    pub current: String,
}

/// The result of [`Edit::merge`].
#[derive(Debug, Serialize)]
pub struct Merged {
    /// The current object with the user's changes, as YAML.
    pub text: String,
    /// The paths of the fields that both sides changed differently. `text` has the user's value for them.
    pub conflicts: Vec<String>,
}

impl Edit {
    /// Merges field by field. Lists whose items have unique names, such as containers and variables, are merged by name.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a version is not exactly one YAML object.
    pub fn merge(&self) -> Result<Merged> {
        let versions = Versions {
            base: Some(&parse(&self.base)?),
            edited: Some(&parse(&self.edited)?),
            current: Some(&parse(&self.current)?),
        };
        let mut conflicts = Vec::new();
        let merged = versions.merge("", &mut conflicts).unwrap_or_default();
        Ok(Merged { text: to_yaml(&merged), conflicts })
    }
}

fn parse(text: &str) -> Result<Value> {
    let documents = yaml_documents(text).map_err(|error| Error::Invalid(format!("not valid YAML: {error}")))?;
    match <[Value; 1]>::try_from(documents) {
        Ok([object]) if object.is_object() => Ok(object),
        _ => Err(Error::Invalid("the text must contain exactly one object".to_owned())),
    }
}

/// One field in each version. `None` means that the field is absent.
#[derive(Clone, Copy)]
struct Versions<'a> {
    base: Option<&'a Value>,
    edited: Option<&'a Value>,
    current: Option<&'a Value>,
}

impl Versions<'_> {
    fn merge(self, path: &str, conflicts: &mut Vec<String>) -> Option<Value> {
        let Versions { base, edited, current } = self;
        if edited == base || edited == current || SERVER_FIELDS.contains(&path) {
            return current.cloned();
        }
        if current == base {
            return edited.cloned();
        }
        self.merge_objects(path, conflicts).or_else(|| self.merge_named_lists(path, conflicts)).or_else(|| {
            conflicts.push(path.to_owned());
            edited.cloned()
        })
    }

    /// Returns `None` unless both sides have an object here.
    fn merge_objects(self, path: &str, conflicts: &mut Vec<String>) -> Option<Value> {
        let edited = self.edited?.as_object()?;
        let current = self.current?.as_object()?;
        let mut merged = Map::new();
        for key in edited.keys().chain(current.keys()).collect::<BTreeSet<_>>() {
            let base = self.base.and_then(|base| base.get(key));
            let field = Versions { base, edited: edited.get(key), current: current.get(key) };
            let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
            merged.extend(field.merge(&path, conflicts).map(|value| (key.clone(), value)));
        }
        Some(merged.into())
    }

    /// Returns `None` unless both sides have a list of named items here. The user's order comes first.
    fn merge_named_lists(self, path: &str, conflicts: &mut Vec<String>) -> Option<Value> {
        let base = match self.base {
            Some(base) => NamedList::of(base)?,
            None => NamedList::default(),
        };
        let edited = NamedList::of(self.edited?)?;
        let current = NamedList::of(self.current?)?;
        let others = current.names.iter().filter(|name| edited.get(name).is_none());
        let mut merged = Vec::new();
        for name in edited.names.iter().chain(others) {
            let item = Versions { base: base.get(name), edited: edited.get(name), current: current.get(name) };
            merged.extend(item.merge(&format!("{path}[{name}]"), conflicts));
        }
        Some(merged.into())
    }
}

#[derive(Default)]
struct NamedList<'a> {
    names: Vec<&'a str>,
    items: BTreeMap<&'a str, &'a Value>,
}

impl<'a> NamedList<'a> {
    /// Returns `None` unless the value is a list whose items all have different names.
    fn of(list: &'a Value) -> Option<Self> {
        let mut named = NamedList::default();
        for item in list.as_array()? {
            let name = item.get("name")?.as_str()?;
            if named.items.insert(name, item).is_some() {
                return None;
            }
            named.names.push(name);
        }
        Some(named)
    }

    fn get(&self, name: &str) -> Option<&'a Value> {
        self.items.get(name).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merge([base, edited, current]: [&str; 3]) -> Result<Merged> {
        Edit { base: base.into(), edited: edited.into(), current: current.into() }.merge()
    }

    #[track_caller]
    fn check(versions: [&str; 3], expected: &str, conflicts: &[&str]) {
        let merged = merge(versions).unwrap();
        assert_eq!(parse(&merged.text).unwrap(), parse(expected).unwrap());
        assert_eq!(merged.conflicts, conflicts);
    }

    #[test]
    fn only_a_field_that_both_sides_changed_conflicts() {
        let versions = ["data: {a: 1, b: 1}", "data: {a: 2, b: 1}", "data: {a: 3, aa: 3, b: 3}"];
        check(versions, "data: {a: 2, aa: 3, b: 3}", &["data.a"]);
        check(["a: 1", "a: 2", "a: 2"], "a: 2", &[]);
        check(["a: 1", "{a: 1, data: {b: 2}}", "{a: 1, data: {c: 3}}"], "{a: 1, data: {b: 2, c: 3}}", &[]);
    }

    #[test]
    fn a_removal_conflicts_only_with_a_change_of_the_same_field() {
        check(["{a: 1, b: 1, c: 1}", "{b: 1, c: 1}", "{a: 1, c: 3}"], "c: 3", &[]);
        check(["{a: 1, b: 1, c: 1}", "{b: 2, c: 1}", "{a: 3, c: 1}"], "{b: 2, c: 1}", &["a", "b"]);
    }

    #[test]
    fn named_items_are_merged_by_name_and_other_lists_as_a_whole() {
        let versions = [
            "env: [{name: A, value: a}, {name: B}]",
            "env: [{name: C}, {name: A, value: mine}, {name: B}]",
            "env: [{name: A, value: theirs}, {name: D}]",
        ];
        check(versions, "env: [{name: C}, {name: A, value: mine}, {name: D}]", &["env[A].value"]);
        check(["args: [a]", "args: [a, b]", "args: [c, a]"], "args: [a, b]", &["args"]);
        let repeated = "mounts: [{name: data, at: a}, {name: data, at: b}]";
        check(["mounts: []", repeated, "mounts: [{name: logs}]"], repeated, &["mounts"]);
    }

    #[test]
    fn a_pasted_manifest_gets_the_current_version_and_status() {
        let current = "{metadata: {name: web, resourceVersion: '8', generation: 2}, status: {ready: 2}}";
        let base = "{metadata: {name: web, resourceVersion: '7', generation: 1}, status: {ready: 1}}";
        check([base, "metadata: {name: web}", current], current, &[]);
    }

    #[test]
    fn anything_but_one_object_is_rejected() {
        for (edited, cause) in [("a: [", "not valid YAML"), ("", "one object"), ("a: 1\n---\nb: 1", "one object")] {
            let error = merge(["a: 1", edited, "a: 2"]).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
