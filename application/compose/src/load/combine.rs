//! Makes one tree of several documents, and of the files that they name in `include` and `extends`.

use super::budget::Budget;
use super::error::{LoadError, MAX_STEPS, printable};
use super::expand::{self, Scope};
use super::fields::Fields;
use super::interpolate;
use super::merge::{drop_repeated_entries, drop_tags, merge};
use super::node::{Map, Node, Value};
use super::origins;
use super::reader::{Reader, Source, directory_of};
use super::scalars;
use crate::model::Place;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;

/// Returns the tree of a project.
pub(crate) fn combine(documents: Vec<Node>, scope: &Scope, reader: &mut Reader<'_>) -> Result<Node, LoadError> {
    Includes { reader, trees: BTreeMap::new() }.combine(documents, scope, &[])
}

/// All that the tree of an included project depends on.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Included {
    files: Vec<PathBuf>,
    scope: Scope,
}

/// Follows `include`. Files often include all those that they depend on, so there are many ways to each.
struct Includes<'a, 'f> {
    reader: &'a mut Reader<'f>,
    trees: BTreeMap<Included, Node>,
}

impl Includes<'_, '_> {
    /// Returns the tree of a project, or of an included project. `including` has the included files that led here.
    fn combine(&mut self, documents: Vec<Node>, scope: &Scope, including: &[String]) -> Result<Node, LoadError> {
        let mut tree = empty_tree();
        for mut document in documents {
            prepare(&mut document, scope, &mut self.reader.budget)?;
            if let Some(include) = document.take("include") {
                for entry in scalars::items(&include)? {
                    document = merge(self.included(entry, scope, including)?, document);
                }
            }
            let services = services_of(&document);
            let mut bases = Bases { reader: &mut *self.reader, scope, files: BTreeMap::new() };
            for service in document.select("services.*") {
                *service = bases.extended(std::mem::replace(service, empty_tree()), &services, &[])?;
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

    /// Returns the tree of an entry of `include`, which has a directory and a `.env` of its own.
    fn included(&mut self, entry: &Node, outer: &Scope, including: &[String]) -> Result<Node, LoadError> {
        let mut fields = Fields::new(entry)?;
        let sources = fields.each("path", scalars::source)?;
        let mut env_files = fields.each("env_file", scalars::source)?;
        let directory = fields.text("project_directory")?;
        fields.finish()?;
        let first = sources.first().ok_or_else(|| fields.missing("path"))?;
        let including = one_more_step(including, self.reader.show(&first.path).to_string(), entry, "include")?;

        let directory = directory.map_or_else(|| directory_of(&first.path), PathBuf::from);
        if env_files.is_empty() {
            env_files.push(Source::dot_env(&directory));
        }
        let mut variables = self.reader.variables(&env_files, &[&outer.variables])?;
        let outer_bytes = outer.variables.iter().map(|(name, value)| name.len() + value.len()).sum();
        self.reader.budget.charge(outer_bytes, &entry.place)?;
        variables.extend(outer.variables.clone());
        let files = sources.iter().map(|source| source.path.clone()).collect();
        let included = Included { files, scope: Scope { directory, variables } };
        if let Some(tree) = self.trees.get(&included) {
            return self.reader.budget.copy(tree, &entry.place);
        }
        let documents = self.reader.documents(&sources)?;
        let mut tree = self.combine(documents, &included.scope, &including)?;
        // Extensions of the top level describe the project that has them, like its name.
        if let Value::Map(map) = &mut tree.value {
            map.retain(|key, _| key != "name" && !key.starts_with("x-"));
        }
        self.trees.insert(included, self.reader.budget.copy(&tree, &entry.place)?);
        Ok(tree)
    }
}

/// Follows the `extends` of one document.
struct Bases<'a, 'f> {
    reader: &'a mut Reader<'f>,
    scope: &'a Scope,
    /// The services of the files that were named so far.
    files: BTreeMap<PathBuf, Rc<Map>>,
}

impl Bases<'_, '_> {
    /// Returns a service laid over the one that it extends. `siblings` are the services of its file, and `extending` has
    /// the services that led here.
    fn extended(&mut self, mut service: Node, siblings: &Map, extending: &[String]) -> Result<Node, LoadError> {
        let Some(extends) = service.take("extends") else { return Ok(service) };
        let step = format!("{} of {}", printable(&service.key), service.place.file);
        let extending = one_more_step(extending, step, &extends, "extends")?;
        let mut fields = Fields::new(&extends)?;
        let name = fields.text("service")?;
        let file = fields.get("file", scalars::source)?;
        fields.finish()?;
        let name = name.ok_or_else(|| fields.missing("service"))?;

        let other_services = file.map(|file| self.services_in(file)).transpose()?;
        let services = other_services.as_deref().unwrap_or(siblings);
        let Some(base) = services.get(&name) else {
            return Err(LoadError::Undefined { place: extends.place.clone(), section: "services", name });
        };
        let base = self.reader.budget.copy(base, &extends.place)?;
        let base = self.extended(base, services, &extending)?;
        // A tag of the whole service concerns earlier files, and not the service that it extends.
        let tag = service.tag.take();
        Ok(Node { tag, ..merge(base, service) })
    }

    /// Returns the services of a file that `extends` names. Their paths begin at that file.
    fn services_in(&mut self, file: Source) -> Result<Rc<Map>, LoadError> {
        if let Some(services) = self.files.get(&file.path) {
            return Ok(Rc::clone(services));
        }
        let scope = Scope { directory: directory_of(&file.path), variables: self.scope.variables.clone() };
        let mut tree = empty_tree();
        for mut document in self.reader.documents(std::slice::from_ref(&file))? {
            prepare(&mut document, &scope, &mut self.reader.budget)?;
            tree = merge(tree, document);
        }
        let services = Rc::new(services_of(&tree));
        self.files.insert(file.path, Rc::clone(&services));
        Ok(services)
    }
}

fn empty_tree() -> Node {
    Node { value: Value::Map(Map::new()), key: String::new(), place: Place::default(), tag: None, template: None }
}

fn prepare(document: &mut Node, scope: &Scope, budget: &mut Budget) -> Result<(), LoadError> {
    interpolate::tree(document, &scope.variables, budget)?;
    origins::note_public_variables(document, budget);
    expand::document(document, scope, budget)
}

fn services_of(document: &Node) -> Map {
    document.get("services").and_then(Node::as_map).cloned().unwrap_or_default()
}

/// Returns a chain with a further step, unless that step closes a circle or makes the chain too long.
fn one_more_step(chain: &[String], step: String, at: &Node, key: &'static str) -> Result<Vec<String>, LoadError> {
    let is_circle = chain.contains(&step);
    let mut steps = chain.to_vec();
    steps.push(step);
    if is_circle {
        return Err(LoadError::Cycle { place: at.place.clone(), key, steps });
    }
    if steps.len() > MAX_STEPS {
        return Err(LoadError::LongChain { place: at.place.clone(), key });
    }
    Ok(steps)
}
