//! The steps from the files of a project to its model.
//!
//! 1. `discover` finds the Compose files, the variables and the name.
//! 2. `yaml` parses each document to a tree in which every node knows its file and line.
//! 3. `interpolate` replaces variables, and `expand` writes short forms and relative paths in full.
//! 4. `combine` follows `include` and `extends`, and lays the documents over each other by `merge`.
//! 5. `decode` turns the tree into structs, and refuses unknown keys.
//! 6. `resolve` selects the services by profile and adds what they imply, and `check` tests their references.
//! 7. `release` applies the stricter rules for releases and environments.
//!
//! All steps draw on one `budget`.

mod budget;
mod check;
mod combine;
mod configuration;
mod decode;
mod discover;
mod dotenv;
mod error;
mod expand;
mod fields;
mod interpolate;
mod merge;
mod node;
mod origins;
mod preview;
mod reader;
mod release;
mod resolve;
pub(crate) mod scalars;
mod short_forms;
#[cfg(test)]
mod tests;
pub(crate) mod words;
mod yaml;

use crate::input::{Files, Input, Purpose};
use crate::model::{Project, Warning};
pub use discover::{default_files, files_of_directory, is_compose};
pub use error::LoadError;
use node::Node;
use reader::Reader;
pub use scalars::parse_bytes;
use std::collections::BTreeSet;

/// Reads the Compose files of a project, and resolves them as `docker compose config` does.
///
/// # Errors
/// For the first file that cannot be read, and the first key or value that is not valid.
pub fn load(input: &Input, files: &dyn Files) -> Result<Project, LoadError> {
    load_with_tree(input, files).map(|(project, _)| project)
}

/// Like [`load`], and also returns the project as one Compose file, with long forms and without variables.
///
/// # Errors
/// As [`load`].
pub fn configuration(input: &Input, files: &dyn Files) -> Result<(Project, serde_json::Value), LoadError> {
    let (project, tree) = load_with_tree(input, files)?;
    let document = configuration::of(&tree, &project);
    Ok((project, document))
}

fn load_with_tree(input: &Input, files: &dyn Files) -> Result<(Project, Node), LoadError> {
    let mut reader = Reader::new(files, &input.directory);
    match read(input, &mut reader) {
        Ok((project, tree)) => {
            let warnings = without_repeats(reader.budget.warnings);
            let public_variables = reader.budget.public_variables;
            Ok((Project { files: reader.paths, warnings, public_variables, ..project }, tree))
        }
        Err(error) => {
            let warnings = std::mem::take(&mut reader.budget.warnings);
            Err(release::name_own_file(blame_unset_variable(error, warnings), &reader))
        }
    }
}

fn read(input: &Input, reader: &mut Reader<'_>) -> Result<(Project, Node), LoadError> {
    let mut found = discover::discover(input, reader)?;
    let tree = combine::combine(found.documents, &found.scope, reader)?;
    let draft = decode::project(&tree)?;
    for named in input.services.iter().filter_map(|name| draft.services.get(name)) {
        found.profiles.extend_from_slice(&named.service.profiles);
    }
    let mut project = resolve::active_services(draft, &found.profiles, &found.scope.variables, reader)?;
    project.name = found.name;
    project.directory = found.scope.directory;
    project.working_directory = input.directory.clone();
    project.compose_files = found.paths;
    check::services(&project)?;
    resolve::shared_entries(&mut project)?;
    if input.purpose != Purpose::Development {
        release::refuse_unset_variables(&tree, &project, reader)?;
    }
    release::replace_mounted_files(&mut project, reader);
    project.variable_files = reader.variable_files.clone();
    project.variable_sources = std::mem::take(&mut reader.budget.sources);
    Ok((project, tree))
}

/// Keeps one warning for each unset variable, and one of each other warning.
fn without_repeats(mut warnings: Vec<Warning>) -> Vec<Warning> {
    let mut seen = BTreeSet::new();
    warnings.retain(|warning| match warning {
        Warning::UnsetVariable { name, .. } => seen.insert(name.clone()),
        other => seen.insert(other.to_string()),
    });
    warnings
}

/// Names the variable that is missing in an invalid value. `${DATA}:/data` is refused as `:/data`, which alone does not
/// show the remedy.
fn blame_unset_variable(error: LoadError, warnings: Vec<Warning>) -> LoadError {
    let (LoadError::Invalid { place: at, .. } | LoadError::NoImage { place: at, .. }) = &error else { return error };
    for warning in warnings {
        if let Warning::UnsetVariable { place, name } = warning
            && place == *at
        {
            return LoadError::RequiredVariable { place, name, reason: None };
        }
    }
    error
}
