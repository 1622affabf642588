//! Finds the files, the variables, the name and the profiles of a project.

use super::budget::Budget;
use super::error::LoadError;
use super::expand::Scope;
use super::interpolate::{self, Variables};
use super::node::Node;
use super::preview::LiveVariables;
use super::reader::{Reader, Source, directory_of, join};
use super::yaml;
use crate::input::{Files, Input, PREVIEW_PREFIX_VARIABLE, PREVIEW_VARIABLE, Purpose};
use crate::model::{Place, VariableFiles, Warning};
use crate::text::decode_text;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The names of a Compose file, in Docker's order of preference.
const FILE_NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_NAMES: [&str; 4] =
    ["compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"];

const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

/// The start of a project.
pub(crate) struct Found {
    pub(crate) paths: Vec<PathBuf>,
    /// At least one.
    pub(crate) documents: Vec<Node>,
    pub(crate) scope: Scope,
    pub(crate) name: String,
    pub(crate) profiles: Vec<String>,
}

/// Returns the Compose file of a directory and its override file, as far as they exist. Unlike Docker, this does not
/// look in the parents of the directory.
#[must_use]
pub fn default_files(directory: &Path, files: &dyn Files) -> Vec<PathBuf> {
    files_of_directory(directory, &Input::default(), files)
}

/// Like [`default_files`], with the override file that the variant and the purpose of `input` call for.
#[must_use]
pub fn files_of_directory(directory: &Path, input: &Input, files: &dyn Files) -> Vec<PathBuf> {
    candidates(directory, input, files).into_iter().filter_map(|group| group.into_iter().next()).collect()
}

/// Returns whether the content of a file is a Compose file, possibly a faulty one, and not a manifest.
#[must_use]
pub fn is_compose(content: &[u8]) -> bool {
    // A file with invalid bytes can still be a Compose file. The loader reports them.
    let text = decode_text(content).unwrap_or_else(|_| String::from_utf8_lossy(content).into_owned());
    if text.lines().any(|line| line.starts_with("apiVersion:") || line.starts_with("kind:")) {
        return false;
    }
    if text.lines().any(|line| line.starts_with("services:") || line.starts_with("include:")) {
        return true;
    }
    // The keys of JSON, and of a file that is indented as a whole, do not begin their lines.
    let documents = yaml::documents(&text, &Arc::from("")).unwrap_or_default();
    documents.first().is_some_and(|document| document.get("services").is_some() && document.get("kind").is_none())
}

pub(crate) fn discover(input: &Input, reader: &mut Reader<'_>) -> Result<Found, LoadError> {
    let mut paths: Vec<PathBuf> = input.files.iter().map(|file| join(&input.directory, file)).collect();
    let chosen = input.project_directory.as_ref().map(|directory| join(&input.directory, directory));
    let directory = chosen.clone().or_else(|| paths.first().map(|first| directory_of(first)));
    let directory = directory.unwrap_or_else(|| input.directory.clone());
    let live = (input.purpose == Purpose::Preview).then(|| LiveVariables::read(&directory, input, reader.files));
    let mut outer: Variables = match &live {
        Some(live) => live.outer(input),
        None => input.environment.clone().into_iter().chain(input.variant_variables.clone()).collect(),
    };
    if let Some(name) = &input.preview {
        let own =
            [(PREVIEW_VARIABLE.to_owned(), name.clone()), (PREVIEW_PREFIX_VARIABLE.to_owned(), format!("{name}."))];
        reader.budget.public_variables.extend(own.clone());
        outer.extend(own);
    }
    let mut variables = variables_in(&directory, input, &outer, reader)?;
    if paths.is_empty() {
        paths = unnamed_files(&directory, input, &variables, reader);
    }
    let Some(first) = paths.first().cloned() else {
        return Err(LoadError::NoFile { directory: directory.display().to_string() });
    };
    // `COMPOSE_FILE` may lead to another directory, whose `.env` then adds its variables.
    let project_directory = chosen.unwrap_or_else(|| directory_of(&first));
    if project_directory != directory {
        variables = variables_in(&project_directory, input, &variables, reader)?;
    }

    reader.variable_files = VariableFiles::new(input, &project_directory, named_files(input));

    let sources: Vec<Source> = paths.iter().cloned().map(Source::required).collect();
    let mut documents = reader.documents(&sources)?;
    if let Some(live) = &live {
        live.add_hostnames(&mut documents, &mut variables);
    }
    if documents.is_empty() {
        return Err(LoadError::NoServices { place: Place { file: reader.show(&first), line: 1 } });
    }
    let name = project_name(&documents, &project_directory, &variables)?;
    variables.insert(PROJECT_NAME.to_owned(), name.clone());
    let profiles = match variables.get("COMPOSE_PROFILES") {
        Some(list) if input.profiles.is_empty() => list.split(',').map(|name| name.trim().to_owned()).collect(),
        _ => input.profiles.clone(),
    };
    Ok(Found { paths, documents, scope: Scope { directory: project_directory, variables }, name, profiles })
}

/// Returns the outer variables, and those that only the command's files of variables or the directory's `.env` have.
fn variables_in(
    directory: &Path,
    input: &Input,
    outer: &Variables,
    reader: &mut Reader<'_>,
) -> Result<Variables, LoadError> {
    let named = named_files(input);
    let required = !named.is_empty();
    let paths = VariableFiles::new(input, directory, named).own();
    let sources: Vec<Source> = paths.into_iter().map(|path| Source { required, ..Source::required(path) }).collect();
    let mut variables = reader.variables(&sources, &[outer])?;
    if input.purpose != Purpose::Preview {
        variables.extend(outer.clone());
        return Ok(variables);
    }
    // A pipeline's shell often holds the live project's values, so a preview's files win, even in their own references.
    let mut others = outer.clone();
    others.retain(|name, value| variables.get(name).is_none_or(|own| own == value));
    if others.len() < outer.len() {
        variables.extend(reader.variables(&sources, &[&others])?);
    }
    others.extend(variables);
    Ok(others)
}

/// Returns the variables files that the command or its shell names.
fn named_files(input: &Input) -> Vec<PathBuf> {
    // An environment or a preview must not pick up the files that a developer's shell selects.
    if !input.env_files.is_empty() || input.variant.is_some() || input.purpose == Purpose::Preview {
        return input.env_files.iter().map(|file| join(&input.directory, file)).collect();
    }
    let listed = non_empty(&input.environment, "COMPOSE_ENV_FILES").into_iter().flat_map(|list| list.split(','));
    listed.map(|file| join(&input.directory, file.trim())).collect()
}

/// Returns the Compose files of a command that names none.
fn unnamed_files(directory: &Path, input: &Input, variables: &Variables, reader: &mut Reader<'_>) -> Vec<PathBuf> {
    if let Some(list) = non_empty(variables, "COMPOSE_FILE") {
        let separator = non_empty(variables, "COMPOSE_PATH_SEPARATOR").unwrap_or(":");
        return list.split(separator).map(|file| join(directory, file)).collect();
    }
    let mut paths = Vec::new();
    for group in candidates(directory, input, reader.files) {
        let Some((used, others)) = group.split_first() else { continue };
        for ignored in others {
            let used = reader.show(used).to_string();
            let ignored = reader.show(ignored).to_string();
            reader.budget.warnings.push(Warning::SeveralFiles { used, ignored });
        }
        paths.push(used.clone());
    }
    paths
}

/// Returns the files with the names of a Compose file, and if there is one, the files with the names of an override.
fn candidates(directory: &Path, input: &Input, files: &dyn Files) -> Vec<Vec<PathBuf>> {
    // Only a readable file counts, since every name gives an error in a directory that the user may not enter.
    let mut main = FILE_NAMES.map(|name| directory.join(name)).to_vec();
    main.retain(|path| files.read(path).is_ok());
    if main.is_empty() {
        return Vec::new();
    }
    let variant = match &input.variant {
        Some(variant) => variant,
        None if input.purpose == Purpose::Development => "override",
        None => return vec![main],
    };
    let mut overrides = OVERRIDE_NAMES.map(|name| directory.join(name.replace("override", variant))).to_vec();
    overrides.retain(|path| !files.read(path).is_err_and(|error| error.kind() == ErrorKind::NotFound));
    vec![main, overrides]
}

/// Returns the name that `COMPOSE_PROJECT_NAME` gives, or else the last key `name`, or else the directory.
fn project_name(documents: &[Node], directory: &Path, variables: &Variables) -> Result<String, LoadError> {
    if let Some(name) = non_empty(variables, PROJECT_NAME) {
        if normalized(name) != name {
            return Err(LoadError::ProjectName { name: name.to_owned() });
        }
        return Ok(name.to_owned());
    }
    if let Some(mut node) = documents.iter().rev().find_map(|document| document.get("name")).cloned() {
        // The warnings come when the whole document is interpolated.
        interpolate::tree(&mut node, variables, &mut Budget::default())?;
        let name = normalized(node.as_text().unwrap_or_default());
        if !name.is_empty() {
            return Ok(name);
        }
    }
    let folder = directory.file_name().unwrap_or_default().to_string_lossy();
    let name = normalized(&folder);
    if name.is_empty() {
        return Err(LoadError::ProjectName { name: folder.into_owned() });
    }
    Ok(name)
}

/// Returns a name in lower case, without the characters that the name of a project cannot have.
fn normalized(name: &str) -> String {
    let mut name = name.to_lowercase();
    name.retain(|character| character.is_ascii_alphanumeric() || character == '-' || character == '_');
    name.trim_start_matches(['-', '_']).to_owned()
}

fn non_empty<'a>(variables: &'a Variables, name: &str) -> Option<&'a str> {
    variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
}
