//! Finds the variables that have a value in the current release, and would lose it although no Compose file says so.
//!
//! For example, `environment: [API_TOKEN]` passes the variable on if the shell has it, and is silent if not.

use super::Comparison;
use crate::errors::{Error, Result};
use crate::manifest::template;
use crate::typed;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use steersman_application::hiding::secret_values;
use steersman_application::pod::config::expand;
use steersman_application::releases::Record;
use steersman_compose::model::{Service, VariableSources};
use steersman_compose::object_name;
use steersman_domain::Secret;
use steersman_domain::compose::variables::HELPER_PREFIX;

type Variables = BTreeMap<String, String>;

pub(super) fn check(comparison: &Comparison<'_>) -> Result<()> {
    let Some(compose) = &comparison.sources.compose else { return Ok(()) };
    let sources = &compose.project.variable_sources;
    let absent = absent_files(comparison, sources);
    let secrets = secrets_of(&comparison.record);
    let empty: BTreeSet<&str> = sources.empty.values().flatten().map(String::as_str).collect();
    let mut lost = BTreeSet::new();
    for (key, service) in &compose.project.services {
        let mut running = running_variables(&comparison.record, &secrets, &object_name(key));
        // A helper holds a variable that is part of a longer text, such as the password in a URL.
        for (helper, value) in running.extract_if(.., |name, _| name.starts_with(HELPER_PREFIX)) {
            let name = &helper[HELPER_PREFIX.len()..];
            if !value.is_empty() && empty.contains(name) {
                lost.insert(name.to_owned());
            }
        }
        running.retain(|name, value| is_lost(name, value, service, sources, !absent.is_empty()));
        for name in running.into_keys() {
            // For `PASSWORD: ${DB_PASSWORD}`, the user has to set `DB_PASSWORD`.
            let is_blank = service.environment.get(&name).is_some_and(String::is_empty);
            match service.variable_places.get(&name).and_then(|place| sources.empty.get(place)) {
                Some(names) if is_blank && !names.contains(&name) => lost.extend(names.iter().cloned()),
                Some(_) | None => _ = lost.insert(name),
            }
        }
    }
    lost.retain(|name| !comparison.options.dropped_variables.contains(name));
    if lost.is_empty() {
        return Ok(());
    }
    let show = |files: &[PathBuf]| Vec::from_iter(files.iter().map(|file| comparison.host.relative(file))).join(", ");
    let cause = match absent.as_slice() {
        [] => "they are unset or empty here".to_owned(),
        files => format!("{} is missing or belongs to another environment", show(files)),
    };
    let lost = Vec::from_iter(lost);
    Err(Error::Refused(format!(
        "variables would lose the values that they have in release {}, because {cause}: {}. Set them in {} or in the \
         shell. To deploy without them, add `--drop-variable {}`",
        comparison.release,
        lost.join(", "),
        show(&compose.project.variable_files.own()),
        lost.join(",")
    )))
}

/// Returns the variables files that the current release read, but this one does not.
fn absent_files(comparison: &Comparison<'_>, sources: &VariableSources) -> Vec<PathBuf> {
    let missing = sources.missing_files.iter().filter(|file| comparison.was_read(file));
    // If a release did not record its files, assume that it read every file that its services refer to.
    let foreign = sources.foreign_files.iter().filter(|file| comparison.files.is_none() || comparison.was_read(file));
    missing.chain(foreign).filter(|file| !comparison.is_dropped(file)).cloned().collect()
}

/// Returns whether a service would lose a variable's running value, other than by an edit.
fn is_lost(name: &str, running: &str, service: &Service, sources: &VariableSources, lacks_file: bool) -> bool {
    let place = service.variable_places.get(name);
    match service.environment.get(name) {
        _ if running.is_empty() => false,
        None => lacks_file || place.is_some() || sources.unset_names.contains(name),
        // CI systems expand an undefined secret to an empty string.
        Some(value) if value.is_empty() && place.is_some_and(|place| sources.empty.contains_key(place)) => true,
        Some(value) => lacks_file && value != running && place.is_some_and(|place| sources.defaulted.contains(place)),
    }
}

/// Returns the variables of a service in a release, including those that it takes from the release's Secrets.
fn running_variables(record: &Record, secrets: &BTreeMap<&str, Variables>, service: &str) -> Variables {
    let named = record.objects.iter().filter(|entry| entry.reference.name == service);
    let container = named.flat_map(|entry| template(&entry.manifest).spec.containers.first().cloned()).next();
    let Some(container) = container else { return Variables::new() };
    let mut variables = Variables::new();
    for source in container.env_from.iter().filter_map(|source| source.secret_ref.as_ref()) {
        variables.extend(secrets.get(source.name.as_str()).cloned().unwrap_or_default());
    }
    for variable in &container.env {
        let value = match variable.value_from.as_ref().and_then(|source| source.secret_key_ref.as_ref()) {
            Some(source) => {
                let stored = secrets.get(source.name.as_str()).and_then(|values| values.get(source.key.as_str()));
                stored.cloned().unwrap_or_default()
            }
            None => expand(&variable.value, |name| variables.get(name).map(String::as_str)),
        };
        variables.insert(variable.name.to_string(), value);
    }
    variables
}

/// Returns the values in each of a release's Secrets, by the Secret's name.
fn secrets_of(record: &Record) -> BTreeMap<&str, Variables> {
    let mut secrets = BTreeMap::new();
    for entry in record.objects.iter().filter(|entry| entry.reference.kind == "Secret") {
        let values = secret_values(&typed::resource::<Secret>(&entry.manifest));
        secrets.insert(entry.reference.name.as_str(), Variables::from_iter(values));
    }
    secrets
}
