//! Handles a config that was a ConfigMap in the rollback's target, and is now a Secret because it uses variables.
//!
//! The ConfigMap has the old values as plain text. Turning it into a Secret of today's form lets the rollback keep or
//! restore each value like any other, and keeps the values hidden from viewers.

use super::containers::values_at_marks;
use crate::manifest::{edit, items, pod_spec};
use crate::typed;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeMap;
use steersman_application::hiding::secret_values;
use steersman_application::pod::config::expand;
use steersman_application::releases::{Record, Reference};
use steersman_compose::{CONFIG_TEMPLATE_KEY, CONFIG_VARIABLE_PREFIX};
use steersman_domain::Secret;
use steersman_domain::compose::CONFIG_SECRET_SUFFIX;

/// A config split into its text, such as `password=$(PW)`, and its variable values.
#[derive(Debug, Default)]
struct Template {
    text: String,
    values: BTreeMap<String, String>,
}

impl Template {
    /// Finds the variables of the `current` template in an `old` text. A line counts only if nothing else in it changed.
    fn recover(old: &str, current: &str) -> Self {
        let mut template = Template::default();
        // A config that is one variable can have any number of lines.
        if mark(current).0 == "\0" && template.push_match(old, current) {
            return template;
        }
        let has_context = |line: &&str| {
            let (marked, names) = mark(line);
            !names.is_empty() && !marked.replace('\0', "").trim().is_empty()
        };
        let mut unmatched: Vec<&str> = current.lines().filter(has_context).collect();
        for line in old.split_inclusive('\n') {
            let text = line.trim_end_matches(['\r', '\n']);
            match unmatched.iter().position(|candidate| template.push_match(text, candidate)) {
                Some(index) => _ = unmatched.remove(index),
                None => template.text += &text.replace('$', "$$"),
            }
            template.text += &line[text.len()..];
        }
        template
    }

    /// Appends `pattern` if some values turn it into `old`, and returns whether they do.
    fn push_match(&mut self, old: &str, pattern: &str) -> bool {
        let (marked, names) = mark(pattern);
        let Some(found) = values_at_marks(old, &marked) else { return false };
        let mut values: BTreeMap<String, String> = names.into_iter().zip(found).collect();
        values.extend(self.values.clone());
        if expand(pattern, |name| values.get(name).map(String::as_str)) != old {
            return false;
        }
        self.text += pattern;
        self.values = values;
        true
    }
}

/// Replaces each variable with a NUL character. Returns the result and the variable names in order.
fn mark(template: &str) -> (String, Vec<String>) {
    let names = RefCell::new(Vec::new());
    let marked = expand(template, |name| {
        names.borrow_mut().push(name.to_owned());
        Some("\0")
    });
    (marked, names.into_inner())
}

/// Replaces the ConfigMaps in `target` that contain values which `running` has in Secrets. Returns whether there were any.
pub(in crate::releases) fn move_to_secrets(target: &mut Record, running: &Record) -> bool {
    let mut moved = BTreeMap::new();
    for entry in target.objects.iter_mut().filter(|entry| entry.reference.kind == "ConfigMap") {
        let name = format!("{}{CONFIG_SECRET_SUFFIX}", entry.reference.name);
        let reference = Reference { kind: "Secret".to_owned(), name };
        let Some(position) = target.removed.iter().position(|removed| *removed == reference) else { continue };
        let current = running.objects.iter().find(|current| current.reference == reference);
        let Some((current, data)) = current.and_then(|it| Some((it, secret_data(&entry.manifest, &it.manifest)?)))
        else {
            continue;
        };
        entry.manifest.clone_from(&current.manifest);
        edit(&mut entry.manifest, |manifest| std::mem::replace(&mut manifest["data"], data.clone()) != data);
        target.removed.remove(position);
        let old = std::mem::replace(&mut entry.reference, reference);
        moved.insert(old.name, entry.reference.name.clone());
    }
    if moved.is_empty() {
        return false;
    }
    for entry in &mut target.objects {
        edit(&mut entry.manifest, |manifest| mount_secrets(manifest, &moved));
    }
    true
}

/// Returns the data of a Secret with the ConfigMap's content, unless that has none of the current Secret's variables.
fn secret_data(config_map: &Value, current: &Value) -> Option<Value> {
    let current = BTreeMap::from_iter(secret_values(&typed::resource::<Secret>(current)));
    let (file, content) = config_map["data"].as_object()?.iter().next()?;
    let content = content.as_str()?;
    let template = Template::recover(content, current.get(CONFIG_TEMPLATE_KEY)?);
    if template.values.is_empty() {
        return None;
    }
    let mut data = json!({CONFIG_TEMPLATE_KEY: STANDARD.encode(&template.text), file: STANDARD.encode(content)});
    for (name, value) in &template.values {
        data[format!("{CONFIG_VARIABLE_PREFIX}{name}")] = STANDARD.encode(value).into();
    }
    Some(data)
}

/// Points a workload's ConfigMap volumes at the Secrets that replace them. Returns whether it had any.
fn mount_secrets(manifest: &mut Value, secrets: &BTreeMap<String, String>) -> bool {
    let Some(spec) = pod_spec(manifest) else { return false };
    let mut is_changed = false;
    for volume in items(spec, "volumes").filter_map(Value::as_object_mut) {
        let name = volume.get("configMap").and_then(|source| source["name"].as_str());
        let Some(secret) = name.and_then(|name| secrets.get(name)) else { continue };
        let Some(Value::Object(mut source)) = volume.remove("configMap") else { continue };
        source.remove("name");
        source.insert("secretName".to_owned(), secret.as_str().into());
        volume.insert("secret".to_owned(), source.into());
        is_changed = true;
    }
    is_changed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_found_in_the_lines_that_are_otherwise_unchanged() {
        for (old, current, text, values) in [
            ("mode=$a\r\npw=old\r\n", "pw=$(PW)\r\nmode=b", "mode=$$a\r\npw=$(PW)\r\n", "PW=old"),
            ("pw=one\npw=two", "pw=$(A)\npw=$(B)", "pw=$(A)\npw=$(B)", "A=one B=two"),
            ("db://ann:old@db", "db://$(USER):$(PW)@db", "db://$(USER):$(PW)@db", "PW=old USER=ann"),
            ("first\nsecond\n", "$(KEY)", "$(KEY)", "KEY=first\nsecond\n"),
            ("a=one\nb=two", "a=$(PW)\nb=$(PW)", "a=$(PW)\nb=two", "PW=one"),
            ("mode=a", "mode=b\n$(EXTRA)", "mode=a", ""),
            ("", "pw=$(PW)", "", ""),
        ] {
            let template = Template::recover(old, current);
            let found = Vec::from_iter(template.values.iter().map(|(name, value)| format!("{name}={value}")));
            assert_eq!((template.text.as_str(), found.join(" ").as_str()), (text, values));
            assert_eq!(expand(&template.text, |name| template.values.get(name).map(String::as_str)), old);
        }
    }
}
