//! The places in a workload or a ConfigMap that hold the values of confidential Compose variables.
//!
//! After `${REDIS_PASSWORD}` is filled into `redis-cli -a …`, nothing in the command shows that it is a password. So the
//! client records where each such value is. It records only positions, which add no further copy of the value.

use crate::{ConfigMap, Container, Map, ObjectMeta, PodTemplateSpec, Str};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Deref;

/// On a Compose project's workload or ConfigMap: the positions at which variables with sensitive names, such as
/// `${DB_PASSWORD}`, were filled into it, as JSON. Findings hide the text at these positions.
pub const CONFIDENTIAL: &str = "steersman.io/confidential-text";

/// The number of positions that are recorded or read for one object.
const MAX_SPANS: usize = 50;

/// The fields of an object that a Compose variable can be filled into, each with its text.
#[derive(Clone, Debug, Default)]
pub struct FieldTexts(BTreeMap<String, String>);

impl FieldTexts {
    /// Returns the labels and annotations of a pod template, and the commands and variables of its first container.
    pub fn of_template(template: &PodTemplateSpec) -> Self {
        let mut texts = FieldTexts::default();
        texts.add_entries("labels", &template.metadata.labels);
        texts.add_entries("annotations", &template.metadata.annotations);
        if let Some(container) = template.spec.containers.first() {
            texts.add_container(container);
        }
        texts
    }

    /// Returns the values of a ConfigMap.
    pub fn of_config(map: &ConfigMap) -> Self {
        let mut texts = FieldTexts::default();
        texts.add_entries("data", &map.data);
        texts
    }

    fn add_entries<V: Deref<Target = str>>(&mut self, field: &str, entries: &Map<V>) {
        self.0.extend(entries.iter().map(|(key, value)| (format!("{field}[{key}]"), str::to_owned(value))));
    }

    fn add_container(&mut self, container: &Container) {
        let hooks = container.lifecycle.as_ref();
        let commands: [(&str, Option<&Vec<Str>>); 5] = [
            ("command", Some(&container.command)),
            ("args", Some(&container.args)),
            ("readinessProbe", container.readiness_probe.as_ref().and_then(|it| Some(&it.exec.as_ref()?.command))),
            ("lifecycle.postStart", hooks.and_then(|hooks| Some(&hooks.post_start.as_ref()?.exec.as_ref()?.command))),
            ("lifecycle.preStop", hooks.and_then(|hooks| Some(&hooks.pre_stop.as_ref()?.exec.as_ref()?.command))),
        ];
        self.0.extend(commands.into_iter().filter_map(|(field, words)| Some((field.to_owned(), words?.join(" ")))));
        self.0.extend(container.env.iter().map(|it| (format!("env[{}]", it.name), it.value.to_string())));
    }
}

/// The value of [`CONFIDENTIAL`], such as `{"args":[[13,21]]}`: byte ranges in each field's words, joined by spaces.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ConfidentialText(BTreeMap<String, Vec<[usize; 2]>>);

/// Returns the forms in which a value can end up in an object. Splitting a command into words removes quotes and
/// backslashes, and a pod spec doubles a dollar sign before `$` and `(`.
fn written_forms(value: &str) -> [String; 4] {
    let split = value.replace(['\\', '\'', '"'], "");
    [escaped(value), value.to_owned(), escaped(&split), split]
}

fn escaped(value: &str) -> String {
    let mut escaped = String::new();
    for letter in value.chars() {
        if escaped.ends_with('$') && matches!(letter, '$' | '(') {
            escaped.push('$');
        }
        escaped.push(letter);
    }
    escaped
}

/// Returns whether the path of a change, such as `spec.template.spec.containers[web].args`, lies in a field.
fn is_in_field(path: &str, field: &str) -> bool {
    // A path has brackets only around the keys that need them.
    let entry = field.strip_suffix(']').map(|entry| entry.replacen('[', ".", 1));
    path.contains(&format!("].{field}")) || entry.is_some_and(|dotted| path.ends_with(field) || path.ends_with(&dotted))
}

/// Returns the text in a range, as it is written and as a program sees it.
fn values_at(text: &str, [start, end]: [usize; 2]) -> Vec<String> {
    let mut values = Vec::from_iter(text.get(start..end).into_iter().flat_map(|it| [it.into(), it.replace("$$", "$")]));
    values.dedup();
    values
}

impl ConfidentialText {
    /// Finds some values in the fields of an object.
    pub fn find(texts: &FieldTexts, values: &[&str]) -> Self {
        let forms = Vec::from_iter(values.iter().map(|value| written_forms(value)));
        let mut found = Vec::new();
        for (field, text) in &texts.0 {
            for forms in &forms {
                let mut forms = forms.iter().filter(|form| !form.is_empty());
                let span = forms.find_map(|form| text.find(form).map(|start| [start, start + form.len()]));
                found.extend(span.map(|span| (field.clone(), span)));
            }
        }
        let mut spans: BTreeMap<String, Vec<_>> = BTreeMap::new();
        found.into_iter().take(MAX_SPANS).for_each(|(field, span)| spans.entry(field).or_default().push(span));
        ConfidentialText(spans)
    }

    /// Reads the value of the annotation. A malformed one lists nothing.
    pub fn parse(annotation: &str) -> Self {
        serde_json::from_str(annotation).unwrap_or_default()
    }

    /// Reads the annotation of an object.
    pub fn of(metadata: &ObjectMeta) -> Self {
        metadata.annotations.get(CONFIDENTIAL).map(|text| Self::parse(text)).unwrap_or_default()
    }

    /// Returns whether it lists no position.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Keeps the positions in the field at a path, such as `spec.template.spec.containers[web].args`.
    #[must_use]
    pub fn within(mut self, path: &str) -> Self {
        self.0.retain(|field, _| is_in_field(path, field));
        self
    }

    /// Returns the values that an object holds at these positions.
    pub fn values(&self, texts: &FieldTexts) -> Vec<String> {
        self.spans().filter_map(|(field, span)| Some(values_at(texts.0.get(field)?, span))).flatten().collect()
    }

    /// Returns the values in the text of the field at a path.
    pub fn values_in(&self, path: &str, text: &str) -> Vec<String> {
        self.spans().filter(|(field, _)| is_in_field(path, field)).flat_map(|(_, span)| values_at(text, span)).collect()
    }

    fn spans(&self) -> impl Iterator<Item = (&String, [usize; 2])> {
        self.0.iter().flat_map(|(field, spans)| spans.iter().map(move |span| (field, *span))).take(MAX_SPANS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn values_are_recovered_from_their_positions() {
        let container = json!({
            "args": ["sh", "-c", "redis-cli -a se$$$ame ping"],
            "env": [{"name": "LOGIN", "value": "ann/hunter2"}, {"name": "MODE", "value": "fast"}],
        });
        let template =
            json!({"metadata": {"annotations": {"auth": "ann:backslash"}}, "spec": {"containers": [container]}});
        let texts = FieldTexts::of_template(&serde_json::from_value(template).expect("a template"));
        let found = ConfidentialText::find(&texts, &["se$$ame", "hunter2", "back\\slash", "unused", "\"\"\"\""]);
        let annotation = json!(found).to_string();
        assert_eq!(annotation, r#"{"annotations[auth]":[[4,13]],"args":[[19,27]],"env[LOGIN]":[[4,11]]}"#);
        let text = ConfidentialText::parse(&annotation);
        assert_eq!(text.values(&texts), ["backslash", "se$$$ame", "se$$ame", "hunter2"]);
        assert_eq!(text.clone().within("spec.containers[web].env[LOGIN].value").values(&texts), ["hunter2"]);
        assert_eq!(text.values_in("spec.template.metadata.annotations.auth", "bob:old-value"), ["old-value"]);
        assert!(text.within("spec.containers[web].env[MODE].value").is_empty());
        assert!(ConfidentialText::parse(r#"{"args":[[90,80]],"gone":[[0,4]]}"#).values(&texts).is_empty());
    }
}
