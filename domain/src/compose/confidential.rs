//! The places in a workload's container that hold the values of confidential Compose variables.
//!
//! After `${REDIS_PASSWORD}` is filled into `redis-cli -a …`, nothing in the command shows that it is a password. So the
//! client records where each such value is. It records only positions, which add no further copy of the value.

use crate::{Container, ObjectMeta, Str};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// On a Compose service's workload: the positions at which variables with sensitive names, such as `${DB_PASSWORD}`, were
/// filled into its command, environment or health check, as JSON. Findings hide the text at these positions.
pub const CONFIDENTIAL: &str = "steersman.io/confidential-text";

/// The number of positions that are recorded or read for one workload.
const MAX_SPANS: usize = 50;

/// The value of [`CONFIDENTIAL`], such as `{"args":[[13,21]]}`: byte ranges in each field's words, joined by spaces.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ConfidentialText(BTreeMap<String, Vec<[usize; 2]>>);

/// Returns the fields of a container that may hold such a value, each with its text.
fn texts(container: &Container) -> Vec<(String, String)> {
    let hooks = container.lifecycle.as_ref();
    let commands: [(&str, Option<&Vec<Str>>); 5] = [
        ("command", Some(&container.command)),
        ("args", Some(&container.args)),
        ("readinessProbe", container.readiness_probe.as_ref().and_then(|probe| Some(&probe.exec.as_ref()?.command))),
        ("lifecycle.postStart", hooks.and_then(|hooks| Some(&hooks.post_start.as_ref()?.exec.as_ref()?.command))),
        ("lifecycle.preStop", hooks.and_then(|hooks| Some(&hooks.pre_stop.as_ref()?.exec.as_ref()?.command))),
    ];
    let commands = commands.into_iter().filter_map(|(field, words)| Some((field.to_owned(), words?.join(" "))));
    commands.chain(container.env.iter().map(|it| (format!("env[{}]", it.name), it.value.to_string()))).collect()
}

impl ConfidentialText {
    /// Finds some values in a container.
    pub fn find(container: &Container, values: &[&str]) -> Self {
        let mut found = Vec::new();
        for (field, text) in texts(container) {
            for value in values {
                // A pod spec escapes a dollar sign by doubling it.
                let span = [value.replace('$', "$$"), (*value).to_owned()]
                    .iter()
                    .find_map(|written| text.find(written).map(|start| [start, start + written.len()]));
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

    /// Reads the annotation of a workload.
    pub fn of(workload: &ObjectMeta) -> Self {
        workload.annotations.get(CONFIDENTIAL).map(|text| Self::parse(text)).unwrap_or_default()
    }

    /// Returns whether it lists no position.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Keeps the positions in the field at a path, such as `spec.template.spec.containers[web].args`.
    #[must_use]
    pub fn within(mut self, path: &str) -> Self {
        self.0.retain(|field, _| path.contains(&format!("].{field}")));
        self
    }

    /// Returns the values that a container holds at these positions, as written in its spec and as its program sees them.
    pub fn values(&self, container: &Container) -> Vec<String> {
        let texts = BTreeMap::from_iter(if self.is_empty() { Vec::new() } else { texts(container) });
        let spans = self.0.iter().flat_map(|(field, spans)| spans.iter().map(move |span| (field, *span)));
        let written = spans.take(MAX_SPANS).filter_map(|(field, [start, end])| texts.get(field)?.get(start..end));
        let mut values = Vec::from_iter(written.flat_map(|value| [value.to_owned(), value.replace("$$", "$")]));
        values.dedup();
        values
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn values_are_recovered_from_their_positions() {
        let container: Container = serde_json::from_value(json!({
            "args": ["sh", "-c", "redis-cli -a se$$ame ping"],
            "env": [{"name": "LOGIN", "value": "ann/hunter2"}, {"name": "MODE", "value": "fast"}],
        }))
        .expect("a container");
        let annotation = json!(ConfidentialText::find(&container, &["se$ame", "hunter2", "unused"])).to_string();
        assert_eq!(annotation, r#"{"args":[[19,26]],"env[LOGIN]":[[4,11]]}"#);
        let text = ConfidentialText::parse(&annotation);
        assert_eq!(text.values(&container), ["se$$ame", "se$ame", "hunter2"]);
        assert_eq!(text.clone().within("spec.containers[web].env[LOGIN].value").values(&container), ["hunter2"]);
        assert!(text.within("spec.containers[web].env[MODE].value").is_empty());
        assert!(ConfidentialText::parse(r#"{"args":[[90,80]],"gone":[[0,4]]}"#).values(&container).is_empty());
    }
}
