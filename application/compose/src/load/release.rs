//! The rules for a project that is loaded for a release or an environment, where Docker would only warn.

use super::error::LoadError;
use super::node::{Node, Value};
use super::reader::Reader;
use crate::model::{MountKind, Place, Project, Warning};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Fails if a variable without a default is not set, unless the release does not include the lines that use it.
pub(super) fn refuse_unset_variables(tree: &Node, project: &Project, reader: &Reader<'_>) -> Result<(), LoadError> {
    let unused = unused_places(tree, project);
    let mut names = BTreeSet::new();
    let mut variables = Vec::new();
    for warning in &reader.budget.warnings {
        if let Warning::UnsetVariable { place, name } = warning
            && !unused.contains(place)
            && names.insert(name)
        {
            variables.push((place.clone(), name.clone()));
        }
    }
    if variables.is_empty() { Ok(()) } else { Err(LoadError::UnsetInRelease { variables, file: own_file(reader) }) }
}

/// Returns the lines that appear only in inactive services and top-level anchors.
fn unused_places<'a>(tree: &'a Node, project: &Project) -> BTreeSet<&'a Place> {
    let mut used = BTreeSet::new();
    let mut unused = BTreeSet::new();
    for (key, section) in tree.as_map().into_iter().flatten() {
        if key != "services" {
            let is_anchor = key.starts_with("x-") && key != "x-steersman";
            add_places(section, if is_anchor { &mut unused } else { &mut used });
            continue;
        }
        for (name, service) in section.as_map().into_iter().flatten() {
            add_places(service, if project.services.contains_key(name) { &mut used } else { &mut unused });
            // An empty profile may be the reason why the service is not active.
            if let Some(profiles) = service.get("profiles") {
                add_places(profiles, &mut used);
            }
        }
    }
    &unused - &used
}

fn add_places<'a>(node: &'a Node, places: &mut BTreeSet<&'a Place>) {
    places.insert(&node.place);
    match &node.value {
        Value::Map(map) => map.values().for_each(|child| add_places(child, places)),
        Value::List(items) => items.iter().for_each(|child| add_places(child, places)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Text(_) => {}
    }
}

/// Makes the error for a required variable name the target's own file, because the target does not read `.env`.
pub(super) fn name_own_file(error: LoadError, reader: &Reader<'_>) -> LoadError {
    match error {
        LoadError::RequiredVariable { place, name, reason } if reader.variable_files.is_restricted() => {
            LoadError::RequiredInFile { place, name, reason, file: own_file(reader) }
        }
        other => other,
    }
}

fn own_file(reader: &Reader<'_>) -> Arc<str> {
    reader.show(&reader.variable_files.own().pop().unwrap_or_default())
}

/// Gives the bind mounts, secrets and configs that name another environment's variables file the target's own.
pub(super) fn replace_mounted_files(project: &mut Project, reader: &mut Reader<'_>) {
    for mount in project.services.values_mut().flat_map(|service| &mut service.volumes) {
        if let (MountKind::Bind, Some(source)) = (mount.kind, &mut mount.source)
            && let Some(own) = replacement(Path::new(source), &mount.keys.place, reader)
        {
            *source = own.to_string_lossy().into_owned();
        }
    }
    for object in project.secrets.values_mut().chain(project.configs.values_mut()) {
        if let Some(file) = &mut object.file
            && let Some(own) = replacement(file, object.keys.of("file"), reader)
        {
            *file = own;
        }
    }
}

/// Returns the file to mount instead of a foreign one. Records a refusal if there is none.
fn replacement(path: &Path, place: &Place, reader: &mut Reader<'_>) -> Option<PathBuf> {
    if !reader.variable_files.is_foreign(path) {
        return None;
    }
    match reader.variable_files.replacements(path).as_slice() {
        [own] if reader.exists(own) => Some(own.clone()),
        _ => {
            reader.budget.sources.refusals.push((place.clone(), reader.variable_files.refusal(path)));
            None
        }
    }
}
