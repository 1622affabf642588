//! Finds the secrets that a rollback would revert, and can put their current values into the rollback instead.
//!
//! A password that was rotated or a key that was revoked lives outside the release, so its old value no longer works.

use super::diff::secret_filter;
use crate::api::LAST_APPLIED;
use crate::apply::last_applied;
use crate::hiding::{Filter, Place, record_positions, recorded_values};
use crate::manifest::{containers, items, pod_spec};
use crate::typed;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::releases::{Entry, Record, Reference};
use steersman_compose::CARRIED_FROM;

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

/// A place in a container that can hold a secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Slot {
    Variable(String),
    /// One of [`COMMAND_LINES`].
    CommandLine(&'static str),
}

/// A value that the rollback would revert.
#[derive(Debug)]
struct Reverted {
    slot: Slot,
    old: Value,
    current: Value,
    is_secret: bool,
}

/// The values in which a rollback differs from the live objects.
#[derive(Debug, Default)]
pub(super) struct RevertedValues {
    /// The differences in each workload's containers.
    in_workloads: BTreeMap<Reference, Vec<Reverted>>,
    /// The current data of each Secret, for the keys whose values differ.
    in_secrets: BTreeMap<Reference, BTreeMap<String, Value>>,
    /// The objects that the rollback creates again.
    recreated: BTreeSet<Reference>,
    /// The values of confidential Compose variables, in both versions.
    interpolated: BTreeSet<String>,
}

/// The values to keep.
#[derive(Clone, Copy)]
pub(super) struct Keep<'a> {
    pub(super) secrets: bool,
    pub(super) variables: &'a [String],
}

impl Keep<'_> {
    fn includes(self, value: &Reverted) -> bool {
        let is_named = matches!(&value.slot, Slot::Variable(name) if self.variables.contains(name));
        is_named || (self.secrets && value.is_secret)
    }
}

/// Calls back with the container's name, the slot and the value of every slot in a workload.
fn visit_slots(manifest: &mut Value, on_slot: &mut dyn FnMut(&str, Slot, &mut Value)) {
    for container in pod_spec(manifest).into_iter().flat_map(containers) {
        let name = container.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
        for variable in items(container, "env") {
            let slot = Slot::Variable(variable.get("name").and_then(Value::as_str).unwrap_or_default().to_owned());
            if let Some(value) = variable.get_mut("value") {
                on_slot(&name, slot, value);
            }
        }
        for field in COMMAND_LINES {
            let (first, rest) = field.split_once('.').unwrap_or((field, ""));
            let words = rest.split_terminator('.').fold(container.get_mut(first), |value, key| value?.get_mut(key));
            if let Some(words) = words {
                on_slot(&name, Slot::CommandLine(field), words);
            }
        }
    }
}

fn slots(manifest: &Value) -> BTreeMap<(String, Slot), Value> {
    let mut slots = BTreeMap::new();
    visit_slots(&mut manifest.clone(), &mut |container, slot, value| {
        slots.insert((container.to_owned(), slot), value.take());
    });
    slots
}

fn differs_in_a_secret(slot: &Slot, old: &Value, current: &Value, filter: &Filter) -> bool {
    let path = match slot {
        Slot::Variable(name) => format!("env[{name}].value"),
        Slot::CommandLine(field) => (*field).to_owned(),
    };
    let [hidden_old, hidden_current] = [old, current].map(|value| {
        let mut hidden = value.clone();
        filter.hide(&mut hidden, Place::of_path(&path, false));
        hidden
    });
    match slot {
        Slot::Variable(_) => hidden_old != *old || hidden_current != *current,
        // The current command line may not suit the old image, so it counts only if nothing else in it differs.
        Slot::CommandLine(_) => hidden_old == hidden_current,
    }
}

/// Returns a Secret's current values for the keys that the rollback would change.
fn changed_data(old: &Value, current: &Value) -> BTreeMap<String, Value> {
    let mut changed = BTreeMap::new();
    for (key, value) in current.get("data").and_then(Value::as_object).into_iter().flatten() {
        if old.get("data").and_then(|data| data.get(key)).is_some_and(|old| old != value) {
            changed.insert(key.clone(), value.clone());
        }
    }
    changed
}

impl RevertedValues {
    /// Compares the `target` of a rollback with the `live` objects.
    pub(super) fn find(live: &Record, target: &Record) -> Self {
        let filter = secret_filter(live, target);
        let mut found = Self::default();
        for Entry { manifest, .. } in live.objects.iter().chain(&target.objects) {
            found.interpolated.extend(recorded_values(&typed::metadata(manifest), manifest));
        }
        let live: BTreeMap<&Reference, &Value> = live.objects.iter().map(|it| (&it.reference, &it.manifest)).collect();
        for Entry { reference, manifest, .. } in &target.objects {
            let Some(current) = live.get(reference) else {
                found.recreated.insert(reference.clone());
                continue;
            };
            // The files of a bind mount travel in a Secret too, but they are part of the code.
            if reference.kind == "Secret" && !typed::metadata(manifest).annotations.contains_key(CARRIED_FROM) {
                found.in_secrets.insert(reference.clone(), changed_data(manifest, current));
            }
            let mut current = slots(current);
            for (place, old) in slots(manifest) {
                let Some(current) = current.remove(&place).filter(|current| *current != old) else { continue };
                let (_, slot) = place;
                let is_secret = differs_in_a_secret(&slot, &old, &current, &filter);
                let reverted = Reverted { slot, old, current, is_secret };
                found.in_workloads.entry(reference.clone()).or_default().push(reverted);
            }
        }
        found
    }

    /// Returns the names of the secrets that get their old values, apart from the `kept_variables`.
    pub(super) fn secrets(&self, kept_variables: &[String]) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for (workload, values) in &self.in_workloads {
            for value in values.iter().filter(|value| value.is_secret) {
                match &value.slot {
                    Slot::Variable(name) if kept_variables.contains(name) => {}
                    Slot::Variable(name) => _ = names.insert(name.clone()),
                    Slot::CommandLine(_) => _ = names.insert(format!("the command line of {workload}")),
                }
            }
        }
        let changed = self.in_secrets.iter().filter(|(_, data)| !data.is_empty());
        names.extend(changed.map(|(secret, _)| secret.to_string()));
        names
    }

    /// Writes the current values into the rollback's objects. Returns whether anything changed.
    pub(super) fn keep(&self, target: &mut Record, keep: Keep<'_>) -> bool {
        let mut is_changed = false;
        for Entry { reference, manifest, .. } in &mut target.objects {
            // A workload that comes back has no current values, so it takes them from the others.
            let sources =
                self.in_workloads.iter().filter(|(it, _)| *it == reference || self.recreated.contains(reference));
            let values: Vec<&Reverted> = sources.flat_map(|(_, all)| all).filter(|it| keep.includes(it)).collect();
            let data = self.in_secrets.get(reference).filter(|_| keep.secrets);
            if !replace(manifest, &values, data) {
                continue;
            }
            is_changed = true;
            // A password of another length moves the text behind it.
            let interpolated = Vec::from_iter(self.interpolated.iter().map(String::as_str));
            record_positions(manifest, &interpolated);
            // The next apply or deploy compares its files with this copy of the manifest.
            let mut applied = last_applied(manifest);
            if replace(&mut applied, &values, data) {
                record_positions(&mut applied, &interpolated);
                manifest["metadata"]["annotations"][LAST_APPLIED] = applied.to_string().into();
            }
        }
        is_changed
    }
}

/// Replaces old values in a manifest, and returns whether it had any.
fn replace(manifest: &mut Value, values: &[&Reverted], data: Option<&BTreeMap<String, Value>>) -> bool {
    let mut is_changed = false;
    visit_slots(manifest, &mut |_, slot, value| {
        if let Some(reverted) = values.iter().find(|it| it.slot == slot && it.old == *value) {
            value.clone_from(&reverted.current);
            is_changed = true;
        }
    });
    for (key, current) in data.into_iter().flatten() {
        if let Some(value) = manifest.get_mut("data").and_then(|data| data.get_mut(key)) {
            value.clone_from(current);
            is_changed = true;
        }
    }
    is_changed
}

/// Returns whether any container in a record sets a variable.
pub(super) fn sets_variable(record: &Record, name: &str) -> bool {
    let wanted = Slot::Variable(name.to_owned());
    record.objects.iter().any(|entry| slots(&entry.manifest).keys().any(|(_, slot)| *slot == wanted))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn release(password: &str) -> Record {
        let probe = json!({"exec": {"command": ["redis-cli", "-a", password, "ping"]}});
        let spec = json!({"template": {"spec": {"containers": [{"name": "cache", "readinessProbe": probe}]}}});
        let mut manifest = json!({"kind": "StatefulSet", "metadata": {"name": "cache"}, "spec": spec});
        record_positions(&mut manifest, &[password]);
        let reference = Reference { kind: "StatefulSet".into(), name: "cache".into() };
        Record { objects: vec![Entry { reference, stage: 0, manifest }], ..Record::default() }
    }

    #[test]
    fn a_rollback_can_keep_the_password_in_a_health_check() {
        let live = release("the-new-sesame");
        let mut target = release("old-sesame");
        let reverted = RevertedValues::find(&live, &target);
        assert_eq!(reverted.secrets(&[]).len(), 1);
        assert!(reverted.keep(&mut target, Keep { secrets: true, variables: &[] }));
        assert_eq!(target.objects[0].manifest, live.objects[0].manifest);
    }
}
