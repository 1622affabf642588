//! Gives a document the one form in which it is merged and decoded: long forms, and absolute paths.
//!
//! A value of the wrong type is mostly left as it is, and `decode` reports it.

use super::budget::Budget;
use super::error::LoadError;
use super::interpolate::Variables;
use super::node::{Map, Node, Tag, Value};
use super::reader::join;
use super::{origins, short_forms, words};
use crate::model::{Template, Warning};
use std::path::{Path, PathBuf};

/// The keys of a service that take a string in place of a list.
const STRING_OR_LIST: &[&str] = &[
    "dns",
    "dns_search",
    "env_file",
    "gpus",
    "label_file",
    "tmpfs",
    "develop.watch.*.ignore",
    "develop.watch.*.include",
];

/// The keys of a service that take a string in place of a mapping, each with the key that the string is the value of.
const STRING_OR_MAPPING: &[(&str, &str)] = &[
    ("build", "context"),
    ("build.secrets.*", "source"),
    ("configs.*", "source"),
    ("env_file.*", "path"),
    ("extends", "service"),
    ("gpus.*", "count"),
    ("secrets.*", "source"),
];

/// The keys of a service that take a list of `NAME=VALUE` in place of a mapping.
const PAIRS: &[&str] =
    &["annotations", "build.additional_contexts", "build.labels", "build.ssh", "deploy.labels", "labels", "sysctls"];

/// Pairs in which a name without a value passes on a variable.
const VARIABLES: &[&str] = &[
    "environment",
    "build.args",
    "post_start.*.environment",
    "pre_stop.*.environment",
    "develop.watch.*.exec.environment",
];

const COMMANDS: &[&str] =
    &["command", "entrypoint", "post_start.*.command", "pre_stop.*.command", "develop.watch.*.exec.command"];

/// The keys of a service whose values replace those of earlier files, although they are lists or mappings.
const NEVER_MERGED: &[&str] = &["command", "entrypoint", "healthcheck.test", "ulimits.*"];

/// The paths of files that Compose or the command reads.
const LOCAL_PATHS: &[&str] = &[
    "include.*.path.*",
    "include.*.env_file.*",
    "include.*.project_directory",
    "services.*.extends.file",
    "services.*.env_file.*.path",
    "services.*.label_file.*",
    "services.*.build.ssh.*",
    "services.*.develop.watch.*.path",
    "secrets.*.file",
    "configs.*.file",
];

/// The context of a document.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Scope {
    /// The start of relative paths.
    pub(crate) directory: PathBuf,
    pub(crate) variables: Variables,
}

pub(crate) fn document(document: &mut Node, scope: &Scope, budget: &mut Budget) -> Result<(), LoadError> {
    for service in document.select("services.*") {
        general_forms(service, scope, budget)?;
        special_forms(service, budget)?;
        for path in NEVER_MERGED {
            service.select(path).into_iter().for_each(never_merge);
        }
    }
    for entry in document.select("include.*") {
        string_to_mapping(entry, "path");
        entry.select("path").into_iter().for_each(string_to_list);
        entry.select("env_file").into_iter().for_each(string_to_list);
    }
    for path in ["networks.*.labels", "volumes.*.labels", "secrets.*.labels", "configs.*.labels"] {
        document.select(path).into_iter().try_for_each(pairs_to_mapping)?;
    }
    // The variable is looked up here, since an included file has variables of its own.
    for path in ["secrets.*.environment", "configs.*.environment"] {
        for node in document.select(path) {
            string_to_list(node);
            variables_to_mapping(node, scope, budget)?;
            never_merge(node);
        }
    }
    absolute_paths(document, scope)
}

/// Expands the forms that several keys share.
fn general_forms(service: &mut Node, scope: &Scope, budget: &mut Budget) -> Result<(), LoadError> {
    for path in STRING_OR_LIST {
        service.select(path).into_iter().for_each(string_to_list);
    }
    for (path, key) in STRING_OR_MAPPING {
        for node in service.select(path) {
            string_to_mapping(node, key);
        }
    }
    for path in PAIRS {
        service.select(path).into_iter().try_for_each(pairs_to_mapping)?;
    }
    for path in VARIABLES {
        for node in service.select(path) {
            variables_to_mapping(node, scope, budget)?;
        }
    }
    for path in COMMANDS {
        for node in service.select(path) {
            command_to_words(node, budget)?;
        }
    }
    Ok(())
}

/// Expands the keys with a syntax of their own.
fn special_forms(service: &mut Node, budget: &mut Budget) -> Result<(), LoadError> {
    service.select("ports").into_iter().try_for_each(|list| short_forms::ports(list, budget))?;
    service.select("volumes.*").into_iter().try_for_each(|mount| short_forms::mount(mount, &mut budget.warnings))?;
    service.select("devices.*").into_iter().try_for_each(short_forms::device)?;
    service.select("extra_hosts").into_iter().try_for_each(short_forms::hosts)?;
    service.select("build.extra_hosts").into_iter().try_for_each(short_forms::hosts)?;
    service.select("networks").into_iter().try_for_each(short_forms::names)?;
    service.select("depends_on").into_iter().try_for_each(short_forms::dependencies)?;
    service.select("ulimits.*").into_iter().for_each(short_forms::ulimit);
    service.select("healthcheck.test").into_iter().for_each(short_forms::health_test);
    for (path, directory) in [("secrets.*", "/run/secrets"), ("configs.*", "/")] {
        for mount in service.select(path) {
            let target = join(Path::new(directory), target_or_source(mount));
            mount.set_text("target", &target.to_string_lossy());
        }
    }
    for secret in service.select("build.secrets.*") {
        let id = target_or_source(secret).to_owned();
        secret.set_text("target", &id);
    }
    Ok(())
}

fn target_or_source(mount: &Node) -> &str {
    mount.text_of("target").or(mount.text_of("source")).unwrap_or_default()
}

fn never_merge(node: &mut Node) {
    if node.tag != Some(Tag::Reset) {
        node.tag = Some(Tag::Whole);
    }
}

fn string_to_list(node: &mut Node) {
    match node.as_text() {
        None => {}
        Some("") => node.value = Value::List(Vec::new()),
        Some(_) => node.value = Value::List(vec![node.child(&node.key, node.value.clone())]),
    }
}

fn string_to_mapping(node: &mut Node, key: &str) {
    if node.as_text().is_some() {
        let string = std::mem::replace(&mut node.value, Value::Map(Map::new()));
        node.set(key, string);
    }
}

/// Turns a list of `NAME=VALUE` and `NAME` into a mapping.
fn pairs_to_mapping(node: &mut Node) -> Result<(), LoadError> {
    if let Value::List(items) = &node.value {
        let mut map = Map::new();
        for item in items {
            let pair =
                item.as_text().ok_or_else(|| item.invalid("a list of NAME=VALUE, or a mapping without dashes"))?;
            let (name, value) = match pair.split_once('=') {
                Some((name, _)) => (name, item.text_child(name, item.to_template().skip(name.len() + 1))),
                None => (pair, item.child(pair, Value::Null)),
            };
            // An entry that is only an unset variable sets nothing.
            if !pair.is_empty() {
                map.insert(name.to_owned(), value);
            }
        }
        node.value = Value::Map(map);
    }
    // A name without a value also replaces the value of an earlier file.
    node.children().into_iter().for_each(never_merge);
    Ok(())
}

fn variables_to_mapping(node: &mut Node, scope: &Scope, budget: &mut Budget) -> Result<(), LoadError> {
    pairs_to_mapping(node)?;
    let key = node.key.clone();
    for variable in node.children() {
        if variable.key.is_empty() || variable.key.ends_with(char::is_whitespace) {
            let name = variable.child(&key, Value::Text(variable.key.clone()));
            return Err(name.invalid("a list of NAME=VALUE with a name directly before the ="));
        }
        if variable.is_null()
            && let Some(value) = scope.variables.get(&variable.key)
        {
            budget.charge(value.len(), &variable.place)?;
            variable.set_template(Template::variable(&variable.key, value));
        }
    }
    Ok(())
}

fn command_to_words(node: &mut Node, budget: &mut Budget) -> Result<(), LoadError> {
    let Some(text) = node.as_text() else { return Ok(()) };
    let split = words::split(text).ok_or_else(|| LoadError::OpenQuote { place: node.place.clone() })?;
    if let Some(operator) = split.operator {
        budget.warnings.push(Warning::ShellOperator { place: node.place.clone(), operator });
    }
    let words = origins::split(&node.to_template()).into_iter().map(|word| node.text_child(&node.key, word)).collect();
    node.value = Value::List(words);
    Ok(())
}

fn absolute_paths(document: &mut Node, scope: &Scope) -> Result<(), LoadError> {
    for path in LOCAL_PATHS {
        for node in document.select(path) {
            if let Some(url) = node.as_text().filter(|text| is_url(text)) {
                return Err(LoadError::Remote { place: node.place.clone(), url: url.to_owned() });
            }
            make_absolute(node, scope)?;
        }
    }
    for path in ["services.*.build.context", "services.*.build.additional_contexts.*"] {
        for node in document.select(path) {
            let context = node.as_text().unwrap_or_default();
            if !is_url(context) && !context.starts_with("service:") {
                make_absolute(node, scope)?;
            }
        }
    }
    for mount in document.select("services.*.volumes.*") {
        if mount.text_of("type") == Some("bind") {
            mount.select("source").into_iter().try_for_each(|source| make_absolute(source, scope))?;
        }
    }
    for options in document.select("volumes.*.driver_opts") {
        if options.text_of("o") == Some("bind") {
            options.select("device").into_iter().try_for_each(|device| make_absolute(device, scope))?;
        }
    }
    Ok(())
}

fn is_url(text: &str) -> bool {
    text.contains("://") || text.starts_with("git@") || text.starts_with("github.com/")
}

fn make_absolute(node: &mut Node, scope: &Scope) -> Result<(), LoadError> {
    let Some(written) = node.as_text().filter(|text| !text.is_empty()) else { return Ok(()) };
    let path = match written.strip_prefix('~') {
        Some(below) => {
            let home = scope.variables.get("HOME").ok_or_else(|| node.invalid("a path without ~, as HOME is unset"))?;
            join(&scope.directory, format!("{home}/{below}"))
        }
        None => join(&scope.directory, written),
    };
    let path = path.to_str().ok_or_else(|| node.invalid("in a directory whose path is UTF-8"))?;
    node.value = Value::Text(path.to_owned());
    Ok(())
}
