//! A recorded change of an object, and its text.

use crate::cost::BYTES_PER_STEP;
use crate::finding::{named, one_line, shortened};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::hiding::{Mask, confidential_part, is_confidential, outline};
use steersman_domain::compose::variables::{involves_stored_value, is_secret_name, variable_of_key};
use steersman_domain::compose::{ALIASES, IMAGE_ID, IMAGE_SOURCE, REQUIRES_VOLUMES};
use steersman_domain::{Key, Kind, Time};

/// The number of characters that a description shows of a value.
const MAX_VALUE: usize = 60;
/// The same for the cause that the author of a change has given.
const MAX_CAUSE: usize = 100;

/// The annotation in which the author of a change gives its cause, such as a commit.
pub(crate) const CHANGE_CAUSE: &str = "kubernetes.io/change-cause";
const HOSTNAME: &str = "spec.template.spec.hostname";
/// The starts of the paths that controllers write for their own records.
const BOOKKEEPING: &[&str] = &[
    "status",
    "metadata.annotations",
    "metadata.finalizers",
    "metadata.generation",
    "metadata.deletionGracePeriodSeconds",
    "spec.volumeName",
    "spec.taints[node.kubernetes.io/",
];

/// A change of an object, with the fields of an item of the subresource `history`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Edit {
    /// `ADDED`, `MODIFIED` or `DELETED`.
    pub(crate) r#type: String,
    pub(crate) time: Time,
    /// The author, or empty if it is unknown.
    pub(crate) by: String,
    pub(crate) differences: Vec<Field>,
}

/// A field that an edit has changed. A value is null where the field is absent.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Field {
    pub(crate) path: String,
    pub(crate) from: Value,
    pub(crate) to: Value,
}

impl Edit {
    /// The number of changes of an object that a diagnosis reads. Most changes concern only the status.
    pub const LIMIT: usize = 300;

    /// Rewrites the changed references to a Compose service's Secret as changed variables, with their keys as values. The
    /// Secret's name changes with any variable, but a key changes only with its own value.
    pub(crate) fn by_variable(mut self) -> Self {
        self.differences.retain(|it| !(it.path.ends_with(".secretKeyRef.name") && it.has_text(is_secret_name)));
        let mut rewritten = BTreeSet::new();
        for field in self.differences.iter_mut().filter(|field| field.has_key()) {
            if let Some(variable) = field.path.strip_suffix(".valueFrom.secretKeyRef.key") {
                field.path = format!("{variable}.value");
                rewritten.insert(field.path.clone());
            }
        }
        // A variable that moves between the template and the Secret has a field for each place.
        for path in rewritten {
            let Some(index) = self.differences.iter().position(|it| it.path == path && !it.has_key()) else { continue };
            let Field { from, to, .. } = self.differences.remove(index);
            if let Some(field) = self.differences.iter_mut().find(|field| field.path == path) {
                if from.is_null() {
                    field.to = to;
                } else {
                    field.from = from;
                }
            }
        }
        self
    }

    pub(crate) fn is_creation(&self) -> bool {
        self.r#type == "ADDED"
    }

    pub(crate) fn is_deletion(&self) -> bool {
        self.r#type == "DELETED"
    }

    /// Returns the work of ranking and describing the edit. Its values are searched for each line of its passwords.
    pub(crate) fn steps(&self) -> usize {
        let bytes = |value: &Value| value.as_str().map_or_else(|| value.to_string().len(), str::len);
        let values: usize = self.intended().map(|field| bytes(&field.from) + bytes(&field.to)).sum();
        let searches = 1 + self.passwords().into_iter().flat_map(str::lines).count();
        1 + self.differences.len() + (values / BYTES_PER_STEP).saturating_mul(searches)
    }

    /// Returns the fields that the author has meant to change.
    pub(crate) fn intended(&self) -> impl Iterator<Item = &Field> {
        // The ID of an image counts only for a new build under the same name.
        let has_new_name = self.differences.iter().any(|field| field.path.ends_with(".image"));
        let has_moved_name = self.moves_hostname();
        self.differences.iter().filter(move |field| {
            let is_implied = match field.annotation() {
                Some(ALIASES) => has_moved_name,
                None if field.path == HOSTNAME => has_moved_name,
                Some(IMAGE_ID) => has_new_name || field.to.is_null(),
                Some(annotation) => {
                    [IMAGE_SOURCE, REQUIRES_VOLUMES].contains(&annotation) || annotation.ends_with("/restartedAt")
                }
                None => field.path == "spec.nodeName" || field.path.starts_with("metadata.ownerReferences"),
            };
            let is_bookkeeping = BOOKKEEPING.iter().any(|start| field.path.starts_with(start));
            // Annotations such as `rewrite-target` are how an Ingress is configured.
            let is_routing = field.annotation().is_some_and(|key| key.contains("ingress.kubernetes.io/"));
            !is_implied && (is_routing || !is_bookkeeping)
        })
    }

    /// Returns whether a name only moves between `hostname` and the aliases. That happens when a Compose service goes
    /// from one replica to several, or back.
    fn moves_hostname(&self) -> bool {
        let Some(hostname) = self.differences.iter().find(|field| field.path == HOSTNAME) else { return false };
        let Some(aliases) = self.annotation_field(ALIASES) else { return false };
        let [before, after] = [[&hostname.from, &aliases.from], [&hostname.to, &aliases.to]].map(|values| {
            BTreeSet::from_iter(values.into_iter().filter_map(Value::as_str).flat_map(|it| it.split(',')))
        });
        before == after && (hostname.from.is_null() || hostname.to.is_null())
    }

    /// Returns whether the edit puts back every field that an earlier one changed.
    pub(crate) fn undoes(&self, earlier: &Edit) -> bool {
        let restored: BTreeMap<&str, &Value> = self.intended().map(|field| (field.path.as_str(), &field.to)).collect();
        let mut changed = earlier.intended().peekable();
        changed.peek().is_some() && changed.all(|field| restored.get(field.path.as_str()) == Some(&&field.from))
    }

    /// Returns whether the edit removes a field, and puts nothing in its place.
    pub(crate) fn removes(&self, field: &Field) -> bool {
        field.to.is_null() && !self.intended().any(|other| other.subject() == field.subject() && !other.to.is_null())
    }

    /// Returns the mask for the values of the edit's fields.
    pub(crate) fn mask(&self) -> Mask {
        Mask::new(self.passwords())
    }

    /// Returns the passwords before and after the edit. A command or a probe often changes with them.
    fn passwords(&self) -> Vec<&str> {
        let mut values = Vec::new();
        for field in self.intended() {
            add_confidential(field.name(), &field.from, &mut values);
            add_confidential(field.name(), &field.to, &mut values);
        }
        values
    }

    /// Returns the cause that the author has given, such as a commit.
    pub(crate) fn cause(&self) -> Option<String> {
        Some(shortened(one_line(self.new_annotation(CHANGE_CAUSE)?), MAX_CAUSE))
    }

    /// Returns the value of an annotation, if the edit has set it.
    pub(crate) fn new_annotation(&self, key: &str) -> Option<&str> {
        self.annotation_field(key)?.to.as_str()
    }

    /// Returns the edit's change to an annotation.
    fn annotation_field(&self, key: &str) -> Option<&Field> {
        self.differences.iter().find(|field| field.annotation() == Some(key))
    }
}

/// Returns the name of the variable or the key whose value a path of a difference leads to.
pub(crate) fn setting_of(path: &str) -> Option<&str> {
    if let Some(variable) = path.strip_suffix("].value") {
        return variable.rsplit_once(".env[").map(|(_, name)| name);
    }
    let key = ["data", "stringData", "binaryData"].into_iter().find_map(|field| path.strip_prefix(field))?;
    Some(key.trim_matches(['.', '[', ']', '"']))
}

/// Adds the confidential parts of a value with a name. A list of variables is one value if it has a name twice.
fn add_confidential<'v>(name: &str, value: &'v Value, values: &mut Vec<&'v str>) {
    match value {
        Value::String(text) => values.extend(confidential_part(name, text)),
        Value::Array(items) => {
            for item in items {
                if let (Some(Value::String(name)), Some(value)) = (item.get("name"), item.get("value")) {
                    add_confidential(name, value, values);
                }
            }
        }
        _ => {}
    }
}

/// Returns the value at a path with an [`outline`] in place of each command of a probe or a hook.
fn with_outlined_commands(path: &str, value: &Value) -> Value {
    match value {
        Value::Array(words) if path.ends_with("exec.command") => {
            outline(&Vec::from_iter(words.iter().filter_map(Value::as_str))).into()
        }
        Value::Array(items) => items.iter().map(|item| with_outlined_commands("", item)).collect(),
        Value::Object(fields) => {
            let parent = path.rsplit('.').next().unwrap_or_default();
            fields.iter().map(|(name, it)| (name, with_outlined_commands(&format!("{parent}.{name}"), it))).collect()
        }
        other => other.clone(),
    }
}

/// Returns the lines in which two texts first differ. A line is empty if the other text has only gained or lost lines.
fn first_difference<'t>(from: &'t str, to: &'t str) -> [&'t str; 2] {
    let old: Vec<&str> = from.lines().collect();
    let new: Vec<&str> = to.lines().collect();
    let start = old.iter().zip(&new).take_while(|(old, new)| old == new).count();
    let end = old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(|(old, new)| old == new).count();
    [old, new].map(|lines| lines[start..lines.len() - end].first().map_or("", |line| line.trim()))
}

/// Hides each word that has taken the place of a hidden one, or has been replaced by one. It may be a mistyped password.
fn with_equal_masks(texts: [String; 2]) -> [String; 2] {
    let [from, to] = texts.each_ref().map(|text| Vec::from_iter(text.split_inclusive([',', ' '])));
    if from.len() != to.len() {
        return texts;
    }
    [(&from, &to), (&to, &from)].map(|(own, other)| {
        let is_hidden = |word: &str| word.contains("***");
        own.iter()
            .zip(other)
            .map(|(own, other)| if is_hidden(other) && !is_hidden(own) { *other } else { *own })
            .collect()
    })
}

impl Field {
    fn has_text(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        [&self.from, &self.to].into_iter().filter_map(Value::as_str).any(is_wanted)
    }

    /// Returns whether a value is the key of a stored variable.
    fn has_key(&self) -> bool {
        self.has_text(|text| variable_of_key(text).is_some())
    }

    /// Returns the key of an annotation of the object or of its template, if the field is one.
    pub(crate) fn annotation(&self) -> Option<&str> {
        self.path.split_once("metadata.annotations[")?.1.strip_suffix(']')
    }

    /// Returns whether the field gives a workload another image of the same name.
    pub(crate) fn is_new_build(&self) -> bool {
        self.annotation() == Some(IMAGE_ID)
    }

    /// Returns whether the field gives a container a variable that it did not have.
    pub(crate) fn adds_variable(&self) -> bool {
        self.from.is_null() && self.path.contains(".env[")
    }

    /// Returns whether the field has had a password, and now has another one or none.
    pub(crate) fn replaces_password(&self) -> bool {
        let [before, after] = [&self.from, &self.to].map(|value| confidential_part(self.name(), value.as_str()?));
        before.is_some() && before != after
    }

    /// Returns the path of the variable or the list item that the field belongs to, or else its own path.
    pub(crate) fn subject(&self) -> &str {
        let variable = self.path.find(".env[").and_then(|start| Some(start + self.path[start..].find(']')?));
        variable.map_or(&self.path, |end| &self.path[..=end])
    }

    /// Returns the name that tells whether the value is confidential: that of a variable, a header, a key or the field.
    fn name(&self) -> &str {
        if let Some(name) = setting_of(&self.path) {
            return name;
        }
        let item = self.path.strip_suffix("].value").or_else(|| self.path.strip_suffix(']'));
        match self.path.rsplit('.').next().unwrap_or_default() {
            // These fields have the name of a key.
            "key" | "topologyKey" => "",
            field => item.and_then(|item| item.rsplit_once('[')).map_or(field, |(_, name)| name),
        }
    }

    /// Returns a sentence such as `spec.replicas of deployment/web was set to 3`. Without a mask, it has no values.
    pub(crate) fn sentence(&self, key: &Key, mask: Option<&Mask>) -> String {
        if self.is_new_build() {
            return format!("the image of {} was replaced", named(key));
        }
        let is_secret = key.kind == Kind::Secret && !self.path.starts_with("metadata");
        format!("{} of {} {}", self.path, named(key), self.describe(if is_secret { None } else { mask }))
    }

    /// Says what has happened to the field, such as `was set to 3`.
    fn describe(&self, mask: Option<&Mask>) -> String {
        let is_hidden =
            involves_stored_value(&self.from, &self.to) || (self.to.is_string() && is_confidential(self.name()));
        if self.to.is_null() {
            return "was removed".to_owned();
        }
        let (Some(mask), false) = (mask, is_hidden) else {
            return if self.from.is_null() { "was set" } else { "was changed" }.to_owned();
        };
        let [from, to] = self.shown_values(mask);
        if self.from.is_null() {
            format!("was set to {to}")
        } else if from == to {
            // The values differ only in what is hidden, or after the part that is shown.
            "was changed".to_owned()
        } else {
            format!("was changed from {from} to {to}")
        }
    }

    /// Returns both values as text without passwords. Of a file, it returns the first line that differs.
    fn shown_values(&self, mask: &Mask) -> [String; 2] {
        let texts = match (&self.from, &self.to) {
            (Value::String(from), Value::String(to)) if from.contains('\n') && to.contains('\n') => {
                let [from, to] = [from, to].map(|text| mask.apply_to_settings(text));
                first_difference(&from, &to).map(|line| Value::from(line).to_string())
            }
            (from, to) => [from, to].map(|value| match value {
                Value::String(text) => Value::from(mask.apply_to_settings(text)).to_string(),
                other => mask.apply(&with_outlined_commands(&self.path, other).to_string()),
            }),
        };
        let texts = with_equal_masks(texts);
        // Long values, such as scripts, are shown from shortly before their first difference.
        let equal = texts[0].chars().zip(texts[1].chars()).take_while(|(from, to)| from == to).count();
        let skipped = if equal < MAX_VALUE * 2 / 3 { 0 } else { equal - MAX_VALUE / 3 };
        let start = if skipped == 0 { "" } else { "…" };
        texts.map(|text| format!("{start}{}", shortened(text.chars().skip(skipped).collect(), MAX_VALUE)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn described(path: &str, from: &str, to: &str) -> String {
        Field { path: path.into(), from: from.into(), to: to.into() }.describe(Some(&Mask::default()))
    }

    #[test]
    fn a_word_in_the_place_of_a_password_is_hidden_too() {
        let [right, wrong] = ["open-sesame", "open-sesmae"];
        let command = |password, last| json!(["cli", "-a", password, last]);
        for (from, to) in [
            (command(right, "get"), command(wrong, "set")),
            (command(wrong, "get"), command(right, "set")),
            (json!(format!("-a {right} get")), json!(format!("-a {wrong} set"))),
        ] {
            let text = Field { path: "spec.containers[a].args".into(), from, to }.describe(Some(&Mask::new([right])));
            assert!(!text.contains("open-") && text.contains("set"), "{text}");
        }
    }

    #[test]
    fn a_password_is_hidden_in_all_fields_of_its_edit() {
        let twice = |value: &str| json!([{"name": "TOKEN", "value": value}, {"name": "TOKEN", "value": "same"}]);
        let edit: Edit = serde_json::from_value(json!({"differences": [
            {"path": "spec.containers[web].env[DB_PASSWORD].value", "from": "sesame-1", "to": "sesame-2"},
            {"path": "spec.containers[web].command", "from": ["cli", "-a", "sesame-1"], "to": ["cli", "-a", "sesame-2"]},
            {"path": "spec.containers[db].env", "from": twice("sesame-3"), "to": twice("sesame-4")},
            {"path": "spec.auth.apiKey", "from": "sesame-5", "to": "sesame-6"},
            {"path": "spec.httpHeaders[X-Token].value", "from": "sesame-7", "to": "sesame-8"},
        ]}))
        .expect("an edit");
        for field in &edit.differences {
            assert_eq!(field.describe(Some(&edit.mask())), "was changed", "{}", field.path);
        }
        assert_eq!(described("env[TOKEN].valueFrom.secretKeyRef.key", "a", "b"), r#"was changed from "a" to "b""#);
    }

    #[test]
    fn a_stored_variable_is_named_only_if_its_own_value_changed() {
        let secret = |variable: &str, from: Value| {
            let path = format!("spec.env[{variable}].valueFrom.secretKeyRef.name");
            json!({"path": path, "from": from, "to": "web.variables.2222222222222222"})
        };
        let old = json!("web.variables.1111111111111111");
        let edit: Edit = serde_json::from_value(json!({"differences": [
            secret("SAME", old.clone()),
            secret("DSN", old),
            {"path": "spec.env[DSN].valueFrom.secretKeyRef.key", "from": "DSN.0000aaaa", "to": "DSN.0000bbbb"},
            secret("MOVED", Value::Null),
            {"path": "spec.env[MOVED].value", "from": "sesame"},
            {"path": "spec.env[MOVED].valueFrom.secretKeyRef.key", "to": "MOVED.0000cccc"},
        ]}))
        .expect("an edit");
        let fields = edit.by_variable().differences;
        let lines = fields.iter().map(|it| format!("{} {}", it.path, it.describe(Some(&Mask::default()))));
        assert_eq!(Vec::from_iter(lines), ["spec.env[DSN].value was changed", "spec.env[MOVED].value was changed"]);
    }

    #[test]
    fn a_password_is_only_said_to_have_changed() {
        assert_eq!(described("spec.containers[web].env[DB_PASSWORD].value", "a", "b"), "was changed");
        assert_eq!(described("data.url", "postgres://app:a@db", "postgres://app:b@db"), "was changed");
        assert_eq!(described("data[app.yaml]", "port: 1\ntoken: a\n", "port: 1\ntoken: b\n"), "was changed");
        assert_eq!(described("data[app.yaml]", "token: |\n  a\n", "token: |\n  b\n"), "was changed");
    }

    #[test]
    fn the_arguments_of_a_probe_are_not_shown() {
        let probe = |password: &str| json!({"exec": {"command": ["redis-cli", "-a", password]}});
        let added = Field { path: "readinessProbe".into(), from: Value::Null, to: probe("sesame") };
        assert_eq!(added.describe(Some(&Mask::default())), r#"was set to {"exec":{"command":"redis-cli …"}}"#);
        let [before, after] = ["sesame-1", "sesame-2"].map(|it| json!({"readinessProbe": probe(it)}));
        let differences = steersman_kubernetes::differences(&before, &after);
        assert!(!differences.is_empty());
        for difference in differences {
            let field = Field { path: difference.path, from: difference.from, to: difference.to };
            assert_eq!(field.describe(Some(&Mask::default())), "was changed", "{}", field.path);
        }
    }

    #[test]
    fn a_file_is_shown_by_its_first_changed_line() {
        let file = |line: &str| format!("a: 1\n{line}z: 1\n");
        assert_eq!(described("data.f", &file("b: 1\n"), &file("b: 2\n")), r#"was changed from "b: 1" to "b: 2""#);
        assert_eq!(described("data.f", &file("b: 1\n"), &file("")), r#"was changed from "b: 1" to """#);
    }
}
