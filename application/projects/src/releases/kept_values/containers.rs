//! The variables and command lines in which two versions of a workload differ.

use crate::hiding::{Filter, Place};
use crate::manifest::{containers, items, pod_spec};
use crate::variables::StoredValues;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use steersman_application::hiding::{MIN_VALUE, is_confidential};
use steersman_domain::compose::variables::{HELPER_PREFIX, fill_helpers, stored_at, variable_of_key};
use steersman_domain::object::from_value;
use steersman_domain::{Container, EnvVar};

/// The paths of a container's command lines.
const COMMAND_LINES: [&str; 7] = [
    "command",
    "args",
    "readinessProbe.exec.command",
    "livenessProbe.exec.command",
    "startupProbe.exec.command",
    "lifecycle.postStart.exec.command",
    "lifecycle.preStop.exec.command",
];

/// A part of a container, in the release that a rollback returns to and as it is now.
#[derive(Debug)]
pub(super) enum Part {
    Variable { old: Box<EnvVar>, current: Box<EnvVar> },
    CommandLine { field: &'static str, old: Vec<String>, current: Vec<String> },
}

/// What it means to put the old part back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// A secret gets its old value.
    RevertsSecret,
    /// A setting gets its old value.
    RevertsSetting,
    /// The value is the same, but it is read from another place.
    Moves,
}

/// A part that the rollback would replace.
#[derive(Debug)]
pub(super) struct Reverted {
    pub(super) part: Part,
    pub(super) effect: Effect,
    /// The current helper variables, which the current part may refer to.
    helpers: Vec<EnvVar>,
}

/// Returns the name of the Compose variable whose stored value a container variable reads.
fn source_of(variable: &EnvVar) -> Option<&str> {
    variable_of_key(&stored_at(variable)?.key)
}

/// Returns the name by which a user knows a variable.
pub(super) fn name_of(variable: &EnvVar) -> &str {
    source_of(variable).unwrap_or(&variable.name)
}

fn has_helper(text: &str) -> bool {
    text.contains(HELPER_PREFIX)
}

/// Returns whether a value is too simple to be a credential, such as `true` or `8`.
fn is_switch(value: &str) -> bool {
    value.len() < MIN_VALUE || value.to_ascii_lowercase().parse::<bool>().is_ok()
}

fn command_line<'c>(container: &'c mut Value, field: &str) -> Option<&'c mut Value> {
    field.split('.').try_fold(container, |value, key| value.get_mut(key))
}

/// A container, both decoded and as its manifest has it.
pub(super) struct Version {
    pub(super) container: Container,
    command_lines: BTreeMap<&'static str, Vec<String>>,
}

impl Version {
    /// Returns the containers of a workload.
    pub(super) fn all(manifest: &Value) -> Vec<Self> {
        let mut manifest = manifest.clone();
        let mut versions = Vec::new();
        for written in pod_spec(&mut manifest).into_iter().flat_map(containers) {
            let mut command_lines = BTreeMap::new();
            for field in COMMAND_LINES {
                let words = command_line(written, field).and_then(|words| from_value(words).ok());
                command_lines.extend(words.map(|words| (field, words)));
            }
            versions.push(Version { container: from_value(written).unwrap_or_default(), command_lines });
        }
        versions
    }
}

/// Compares two versions of a container.
pub(super) struct Comparison<'a> {
    pub(super) old: &'a Version,
    pub(super) current: &'a Version,
    pub(super) values: &'a StoredValues,
    /// Recognises passwords that are written in the objects, where nothing records their origin.
    pub(super) filter: &'a Filter,
}

impl Comparison<'_> {
    pub(super) fn reverted(&self) -> Vec<Reverted> {
        let variables = self.old.container.env.iter().filter_map(|old| self.of_variable(old));
        let command_lines = COMMAND_LINES.into_iter().filter_map(|field| self.of_command_line(field));
        let helpers = self.current.container.env.iter().filter(|it| it.name.starts_with(HELPER_PREFIX));
        let helpers: Vec<EnvVar> = helpers.cloned().collect();
        let parts = variables.chain(command_lines);
        parts.map(|(part, effect)| Reverted { part, effect, helpers: helpers.clone() }).collect()
    }

    fn of_variable(&self, old: &EnvVar) -> Option<(Part, Effect)> {
        let all = &self.current.container.env;
        let namesake = all.iter().find(|it| it.name == old.name);
        let current = match source_of(old) {
            // The variable may have moved to another place in the service.
            Some(source) => namesake
                .filter(|it| stored_at(it).is_some())
                .or_else(|| all.iter().find(|it| source_of(it) == Some(source)))?,
            None if old.value_from.is_some() => return None,
            None => namesake?,
        };
        let current = EnvVar { name: old.name.clone(), ..current.clone() };
        // The text around helper variables belongs to the release, and the helpers are compared by themselves.
        if current == *old || (has_helper(&old.value) && current.value_from.is_none()) {
            return None;
        }
        let old_value = self.values.value(&self.old.container, old)?;
        let effect = if self.values.value(&self.current.container, &current)? == old_value {
            Effect::Moves
        } else if self.is_secret(old, &old_value, &current) {
            Effect::RevertsSecret
        } else {
            Effect::RevertsSetting
        };
        Some((Part::Variable { old: Box::new(old.clone()), current: Box::new(current) }, effect))
    }

    fn is_secret(&self, old: &EnvVar, old_value: &str, current: &EnvVar) -> bool {
        if stored_at(current).is_some() || has_helper(&current.value) {
            return !is_switch(old_value) || is_confidential(name_of(current)) || is_confidential(&current.name);
        }
        let path = format!("env[{}].value", old.name);
        [old, current].into_iter().map(|it| json!(it.value)).any(|value| self.hidden(&path, &value) != value)
    }

    fn hidden(&self, path: &str, value: &Value) -> Value {
        let mut hidden = value.clone();
        self.filter.hide(&mut hidden, Place::of_path(path, false));
        hidden
    }

    /// The current command line may not suit the old image, so it counts only if nothing but its secrets differs.
    fn of_command_line(&self, field: &'static str) -> Option<(Part, Effect)> {
        let old = self.old.command_lines.get(field)?;
        let current = self.current.command_lines.get(field)?;
        if old == current || old.len() != current.len() || old.iter().any(|word| has_helper(word)) {
            return None;
        }
        let mut effect = Effect::RevertsSecret;
        if current.iter().any(|word| has_helper(word)) {
            let pairs = || old.iter().zip(current).filter(|(old, current)| old != current);
            let patterns: Option<Vec<Vec<String>>> = pairs().map(|(old, current)| values_in(old, current)).collect();
            if pairs().all(|(old, current)| self.filled(current) == *old) {
                effect = Effect::Moves;
            } else if patterns?.iter().flatten().all(|value| is_switch(value)) {
                return None;
            }
        } else if self.hidden(field, &json!(old)) != self.hidden(field, &json!(current)) {
            return None;
        }
        Some((Part::CommandLine { field, old: old.clone(), current: current.clone() }, effect))
    }

    fn filled(&self, word: &str) -> String {
        fill_helpers(&plain_script(word), |name| self.values.of_name(&self.current.container, name))
    }
}

/// Rewrites the `eval "…"` script of a health check or a hook with `$(HELPER)` references. Other words stay as they are.
fn plain_script(word: &str) -> String {
    let Some(script) = word.strip_prefix("eval \"").and_then(|it| it.strip_suffix('"')) else { return word.to_owned() };
    let mut plain = String::new();
    let mut characters = script.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => plain.extend(characters.next()),
            '$' => {
                plain += &format!("$({})", String::from_iter(characters.by_ref().skip(1).take_while(|it| *it != '}')))
            }
            other => plain.push(other),
        }
    }
    plain
}

/// Returns the texts that `old` has in place of the references in `current`, unless the words differ in anything else.
fn values_in(old: &str, current: &str) -> Option<Vec<String>> {
    values_at_marks(old, &fill_helpers(&plain_script(current), |_| Some("\0")))
}

/// Returns the texts that `old` has where `marked` has NUL characters, unless the two differ in anything else.
pub(super) fn values_at_marks(old: &str, marked: &str) -> Option<Vec<String>> {
    let (start, others) = marked.split_once('\0')?;
    let (middle, end) = others.rsplit_once('\0').unwrap_or(("", others));
    let mut rest = old.strip_prefix(start)?.strip_suffix(end)?;
    let mut values = Vec::new();
    for literal in middle.split('\0').filter(|literal| !literal.is_empty()) {
        let (value, after) = rest.split_once(literal)?;
        values.push(value.to_owned());
        rest = after;
    }
    values.push(rest.to_owned());
    Some(values)
}

impl Reverted {
    /// Puts the current part into a container that has the old one. Returns whether it had.
    fn apply(&self, container: &mut Value) -> bool {
        let mut is_changed = false;
        match &self.part {
            Part::Variable { old, current } => {
                for written in items(container, "env") {
                    let variable: EnvVar = from_value(written).unwrap_or_default();
                    // Another service has its own Secret, and may have its own name for the variable.
                    let keys = stored_at(old).zip(stored_at(&variable));
                    if variable == **old || keys.is_some_and(|(one, other)| one.key == other.key) {
                        *written = json!(EnvVar { name: variable.name, ..EnvVar::clone(current) });
                        is_changed = true;
                    }
                }
            }
            Part::CommandLine { field, old, current } => {
                if let Some(words) = command_line(container, field).filter(|words| **words == json!(old)) {
                    *words = json!(current);
                    is_changed = true;
                }
            }
        }
        is_changed
    }
}

/// Puts current parts into a workload, along with the helper variables that they need. Returns whether it changed.
pub(super) fn replace(manifest: &mut Value, parts: &[&Reverted]) -> bool {
    let mut is_changed = false;
    for container in pod_spec(manifest).into_iter().flat_map(containers) {
        let mut helpers = BTreeMap::new();
        for reverted in parts {
            if reverted.apply(container) {
                helpers.extend(reverted.helpers.iter().map(|helper| (helper.name.as_str(), helper)));
                is_changed = true;
            }
        }
        let mut variables: Vec<Value> = items(container, "env").map(|variable| variable.clone()).collect();
        let text = container.to_string();
        helpers.retain(|name, _| text.contains(name) && !variables.iter().any(|variable| variable["name"] == *name));
        if !helpers.is_empty() {
            variables.splice(..0, helpers.into_values().map(|helper| json!(helper)));
            container["env"] = variables.into();
        }
    }
    is_changed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_word_matches_a_current_one_only_outside_its_references() {
        let found = |old, current| values_in(old, current).map(|values| values.join(","));
        assert_eq!(found("-pold", "-p$(STEER_VAR_A)").as_deref(), Some("old"));
        assert_eq!(found("u:ann/pw@db", "u:$(STEER_VAR_A)/$(STEER_VAR_B)@db").as_deref(), Some("ann,pw"));
        assert_eq!(found("cli -a \"pw\" $HOME", r#"eval "cli -a \"${STEER_VAR_A}\" \$HOME""#).as_deref(), Some("pw"));
        assert_eq!(found("u:pw@other", "u:$(STEER_VAR_A)@db"), None);
        assert_eq!(found("ping", "pong"), None);
    }
}
