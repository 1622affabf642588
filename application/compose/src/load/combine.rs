//! Makes one tree of several documents, and of the files that they name in `include` and `extends`.

use super::error::{LoadError, printable};
use super::expand::{self, Scope};
use super::fields::Fields;
use super::interpolate;
use super::merge::{drop_repeated_entries, drop_tags, merge};
use super::node::{Map, Node, Value};
use super::reader::{Reader, Source, directory_of};
use super::scalars;
use crate::model::Place;
use std::path::PathBuf;

/// The longest chain of `include` or `extends`. A longer one is a circle through a symbolic link, which has a new path
/// at each step.
const MAX_STEPS: usize = 32;

/// Returns the tree of a project, or of an included project. `including` has the included files that led here.
pub(crate) fn combine(
    documents: Vec<Node>,
    scope: &Scope,
    reader: &mut Reader<'_>,
    including: &[String],
) -> Result<Node, LoadError> {
    let mut tree = empty_tree();
    for mut document in documents {
        prepare(&mut document, scope, reader)?;
        if let Some(include) = document.take("include") {
            for entry in scalars::items(&include)? {
                document = merge(included(entry, scope, reader, including)?, document);
            }
        }
        let services = services_of(&document);
        for service in document.select("services.*") {
            *service = extended(service.clone(), &services, scope, reader, &[])?;
        }
        tree = merge(tree, document);
    }
    drop_tags(&mut tree);
    for service in tree.select("services.*") {
        drop_repeated_entries(service);
    }
    // The default comes last, since it would otherwise replace the context that an earlier file has set.
    for build in tree.select("services.*.build") {
        if build.text_of("context").is_none_or(str::is_empty) {
            build.set_text("context", &scope.directory.to_string_lossy());
        }
    }
    Ok(tree)
}

fn empty_tree() -> Node {
    Node { value: Value::Map(Map::new()), key: String::new(), place: Place::default(), tag: None }
}

fn prepare(document: &mut Node, scope: &Scope, reader: &mut Reader<'_>) -> Result<(), LoadError> {
    interpolate::tree(document, &scope.variables, &mut reader.warnings)?;
    expand::document(document, scope, &mut reader.warnings)
}

fn services_of(document: &Node) -> Map {
    document.get("services").and_then(Node::as_map).cloned().unwrap_or_default()
}

/// Returns the tree of an entry of `include`, which has a directory and a `.env` of its own.
fn included(entry: &Node, outer: &Scope, reader: &mut Reader<'_>, including: &[String]) -> Result<Node, LoadError> {
    let mut fields = Fields::new(entry)?;
    let sources = fields.each("path", scalars::source)?;
    let mut env_files = fields.each("env_file", scalars::source)?;
    let directory = fields.text("project_directory")?;
    fields.finish()?;
    let first = sources.first().ok_or_else(|| fields.missing("path"))?;
    let including = one_more_step(including, reader.show(&first.path).to_string(), entry, "include")?;

    let directory = directory.map_or_else(|| directory_of(&first.path), PathBuf::from);
    if env_files.is_empty() {
        env_files.push(Source::dot_env(&directory));
    }
    let mut variables = reader.variables(&env_files, &outer.variables)?;
    variables.extend(outer.variables.clone());
    let documents = reader.documents(&sources)?;
    let mut tree = combine(documents, &Scope { directory, variables }, reader, &including)?;
    // Extensions of the top level describe the project that has them, like its name.
    if let Value::Map(map) = &mut tree.value {
        map.retain(|key, _| key != "name" && !key.starts_with("x-"));
    }
    Ok(tree)
}

/// Returns a service laid over the one that it extends. `siblings` are the services of its file, and `extending` has
/// the services that led here.
fn extended(
    mut service: Node,
    siblings: &Map,
    scope: &Scope,
    reader: &mut Reader<'_>,
    extending: &[String],
) -> Result<Node, LoadError> {
    let Some(extends) = service.take("extends") else { return Ok(service) };
    let step = format!("{} of {}", printable(&service.key), service.place.file);
    let extending = one_more_step(extending, step, &extends, "extends")?;
    let mut fields = Fields::new(&extends)?;
    let name = fields.text("service")?;
    let file = fields.get("file", scalars::source)?;
    fields.finish()?;
    let name = name.ok_or_else(|| fields.missing("service"))?;

    let other_services = file.map(|file| services_in(file, scope, reader)).transpose()?;
    let services = other_services.as_ref().unwrap_or(siblings);
    let Some(base) = services.get(&name) else {
        return Err(LoadError::Undefined { place: extends.place.clone(), section: "services", name });
    };
    let base = extended(base.clone(), services, scope, reader, &extending)?;
    // A tag of the whole service concerns earlier files, and not the service that it extends.
    let tag = service.tag.take();
    Ok(Node { tag, ..merge(base, service) })
}

/// Returns the services of a file that `extends` names. Their paths begin at that file.
fn services_in(file: Source, outer: &Scope, reader: &mut Reader<'_>) -> Result<Map, LoadError> {
    let scope = Scope { directory: directory_of(&file.path), variables: outer.variables.clone() };
    let mut tree = empty_tree();
    for mut document in reader.documents(&[file])? {
        prepare(&mut document, &scope, reader)?;
        tree = merge(tree, document);
    }
    Ok(services_of(&tree))
}

/// Returns a chain with a further step, unless that step closes a circle.
fn one_more_step(chain: &[String], step: String, at: &Node, key: &'static str) -> Result<Vec<String>, LoadError> {
    let is_circle = chain.contains(&step) || chain.len() == MAX_STEPS;
    let mut steps = chain.to_vec();
    steps.push(step);
    if is_circle {
        return Err(LoadError::Cycle { place: at.place.clone(), key, steps });
    }
    Ok(steps)
}
