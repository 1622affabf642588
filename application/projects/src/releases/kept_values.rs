//! Finds the secrets that a rollback would revert, and can put their current values into the rollback instead.
//!
//! A password that was rotated or a key that was revoked lives outside the release, so its old value no longer works.
//! A value is a secret if it is stored in a Secret. Plain manifests, and releases that were stored without variables
//! Secrets, also have passwords in their pod templates, which only their names and forms give away.

pub(super) mod configs;
mod containers;

use super::diff::secret_filter;
use crate::manifest::edit;
use crate::typed;
use crate::variables::{StoredValues, secrets_of_record};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use containers::{Comparison, Effect, Part, Reverted, Version, name_of};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::hiding::secret_values;
use steersman_application::pod::config::expand;
use steersman_application::releases::{Entry, Record, Reference};
use steersman_compose::{CARRIED_FROM, CONFIG_TEMPLATE_KEY, CONFIG_VARIABLE_PREFIX};
use steersman_domain::Secret;

/// The values in which a rollback differs from the current objects.
#[derive(Debug, Default)]
pub(super) struct RevertedValues {
    /// The differences in each workload's containers.
    in_workloads: BTreeMap<Reference, Vec<Reverted>>,
    /// The current data of each Secret, for the keys whose values differ.
    in_secrets: BTreeMap<Reference, BTreeMap<String, Value>>,
    /// The objects that the rollback creates again.
    recreated: BTreeSet<Reference>,
    /// The Secrets that hold the current values of variables.
    current_variables: Vec<Entry>,
}

/// The values to keep.
#[derive(Clone, Copy, Default)]
pub(super) struct Keep<'a> {
    pub(super) secrets: bool,
    /// The variables that keep their current values in any case.
    pub(super) variables: &'a [String],
    /// The variables that get their old values in any case.
    pub(super) except: &'a [String],
}

impl Keep<'_> {
    /// Decides on a value, given the names of the variables that hold it.
    fn includes(self, names: &[&str], is_secret: bool) -> bool {
        let is_in = |list: &[String]| list.iter().any(|listed| names.contains(&listed.as_str()));
        is_in(self.variables) || (self.secrets && is_secret && !is_in(self.except))
    }

    fn includes_part(self, reverted: &Reverted) -> bool {
        let names = match &reverted.part {
            Part::Variable { old, current } => vec![old.name.as_str(), name_of(old), name_of(current)],
            Part::CommandLine { .. } => Vec::new(),
        };
        // An unchanged value must not leave its Secret for a pod template, where viewers could read it.
        let was_written = !matches!(&reverted.part, Part::Variable { old, .. } if old.value_from.is_some());
        (reverted.effect == Effect::Moves && was_written)
            || self.includes(&names, reverted.effect != Effect::RevertsSetting)
    }

    fn includes_key(self, key: &str) -> bool {
        self.includes(key.strip_prefix(CONFIG_VARIABLE_PREFIX).as_slice(), true)
    }
}

/// The names of the secrets that have changed since the release that a rollback returns to.
#[derive(Default)]
pub(super) struct ChangedSecrets {
    pub(super) kept: BTreeSet<String>,
    pub(super) restored: BTreeSet<String>,
}

impl ChangedSecrets {
    fn add(&mut self, name: String, is_kept: bool) {
        let names = if is_kept { &mut self.kept } else { &mut self.restored };
        names.insert(name);
    }
}

/// Returns a Secret's current values for the keys that the rollback would change. In a config, only the variables are
/// secrets, and the text around them belongs to the release.
fn changed_data(old: &Value, current: &Value) -> BTreeMap<String, Value> {
    let old = old.get("data");
    let is_config = old.is_some_and(|data| data.get(CONFIG_TEMPLATE_KEY).is_some());
    let mut changed = BTreeMap::new();
    for (key, value) in current.get("data").and_then(Value::as_object).into_iter().flatten() {
        let is_secret = !is_config || key.starts_with(CONFIG_VARIABLE_PREFIX);
        if is_secret && old.and_then(|data| data.get(key)).is_some_and(|old| old != value) {
            changed.insert(key.clone(), value.clone());
        }
    }
    changed
}

impl RevertedValues {
    /// Compares the `target` of a rollback with the `current` objects.
    pub(super) fn find(current: &Record, target: &Record) -> Self {
        let filter = &secret_filter(current, target);
        let values = &StoredValues::of_records([current, target]);
        let current_variables = current.objects.iter().filter(|it| it.reference.holds_variables()).cloned().collect();
        let mut found = Self { current_variables, ..Self::default() };
        let current: BTreeMap<_, _> = current.objects.iter().map(|it| (&it.reference, &it.manifest)).collect();
        for Entry { reference, manifest, .. } in &target.objects {
            let Some(current) = current.get(reference) else {
                found.recreated.insert(reference.clone());
                continue;
            };
            // The files of a bind mount travel in a Secret too, but they are part of the code.
            if reference.kind == "Secret" && !typed::metadata(manifest).annotations.contains_key(CARRIED_FROM) {
                found.in_secrets.insert(reference.clone(), changed_data(manifest, current));
            }
            let versions = Version::all(current);
            for old in &Version::all(manifest) {
                let Some(current) = versions.iter().find(|it| it.container.name == old.container.name) else {
                    continue;
                };
                let reverted = Comparison { old, current, values, filter }.reverted();
                found.in_workloads.entry(reference.clone()).or_default().extend(reverted);
            }
        }
        found
    }

    /// Returns the names of the changed secrets, sorted by what `keep` does with them.
    pub(super) fn secrets(&self, keep: Keep<'_>) -> ChangedSecrets {
        let mut secrets = ChangedSecrets::default();
        for (workload, parts) in &self.in_workloads {
            for reverted in parts.iter().filter(|it| it.effect == Effect::RevertsSecret) {
                let name = match &reverted.part {
                    Part::Variable { current, .. } => name_of(current).to_owned(),
                    Part::CommandLine { .. } => format!("the command line of {workload}"),
                };
                secrets.add(name, keep.includes_part(reverted));
            }
        }
        for (secret, data) in &self.in_secrets {
            for key in data.keys() {
                let name = key.strip_prefix(CONFIG_VARIABLE_PREFIX).map_or_else(|| secret.to_string(), str::to_owned);
                secrets.add(name, keep.includes_key(key));
            }
        }
        secrets
    }

    /// Writes the current values into the rollback's objects. Returns whether anything changed.
    pub(super) fn keep(&self, target: &mut Record, keep: Keep<'_>) -> bool {
        let mut is_changed = false;
        for Entry { reference, manifest, .. } in &mut target.objects {
            // A workload that comes back has no current values, so it takes them from the others.
            let sources =
                self.in_workloads.iter().filter(|(it, _)| *it == reference || self.recreated.contains(reference));
            let parts: Vec<&Reverted> = sources.flat_map(|(_, all)| all).filter(|it| keep.includes_part(it)).collect();
            let data = self.in_secrets.get(reference).into_iter().flatten().filter(|(key, _)| keep.includes_key(key));
            let data: BTreeMap<&String, &Value> = data.collect();
            is_changed |= edit(manifest, |copy| containers::replace(copy, &parts) | replace_data(copy, &data));
        }
        if is_changed {
            self.keep_variables_secrets(target);
        }
        is_changed
    }

    /// Adds the current Secrets that the edited workloads read.
    fn keep_variables_secrets(&self, target: &mut Record) {
        let mut needed = secrets_of_record(target);
        target.objects.iter().for_each(|entry| _ = needed.remove(&entry.reference));
        let added = self.current_variables.iter().filter(|entry| needed.contains(&entry.reference));
        target.objects.splice(..0, added.map(|entry| Entry { stage: 0, ..entry.clone() }));
    }
}

/// Replaces values in a Secret, and returns whether there were any.
fn replace_data(manifest: &mut Value, current: &BTreeMap<&String, &Value>) -> bool {
    if current.is_empty() {
        return false;
    }
    let Some(Value::Object(data)) = manifest.get_mut("data") else { return false };
    for (key, value) in data {
        if let Some(current) = current.get(key) {
            value.clone_from(current);
        }
    }

    let values = BTreeMap::from_iter(secret_values(&typed::resource::<Secret>(manifest)));
    if let Some(template) = values.get(CONFIG_TEMPLATE_KEY) {
        let content =
            expand(template, |name| values.get(&format!("{CONFIG_VARIABLE_PREFIX}{name}")).map(String::as_str));
        for key in values.keys().filter(|key| *key != CONFIG_TEMPLATE_KEY && !key.starts_with(CONFIG_VARIABLE_PREFIX)) {
            manifest["data"][key] = STANDARD.encode(&content).into();
        }
    }
    true
}

/// Returns whether any container or config in a record uses a variable.
pub(super) fn sets_variable(record: &Record, name: &str) -> bool {
    let key = format!("{CONFIG_VARIABLE_PREFIX}{name}");
    record.objects.iter().any(|Entry { manifest, .. }| {
        let versions = Version::all(manifest);
        let mut variables = versions.iter().flat_map(|version| &version.container.env);
        variables.any(|it| it.name == name || name_of(it) == name) || manifest["data"].get(&key).is_some()
    })
}
