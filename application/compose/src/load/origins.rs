//! Follows the values of variables from interpolation to the model.

use super::budget::Budget;
use super::node::{Node, Value};
use super::words;
use crate::model::{Template, Templates};
use std::collections::BTreeMap;

/// The keys whose values everyone who can see the project's objects can read. A variable that one of them uses is not
/// secret, and has to change together with that key in a rollback.
const PUBLIC_KEYS: [&str; 6] = [
    "services.*.image",
    "services.*.ports",
    "services.*.expose",
    "services.*.x-steersman.host",
    "services.*.x-steersman.hosts",
    "services.*.x-steersman.port",
];

/// The start of a private-use plane of Unicode. Its characters stand in for variables while a command is split.
const FIRST_PLACEHOLDER: u32 = 0xF_0000;

/// Records the variables that a freshly interpolated document uses in public keys.
pub(super) fn note_public_variables(document: &mut Node, budget: &mut Budget) {
    let mut open = Vec::new();
    for path in PUBLIC_KEYS {
        open.extend(document.select(path).into_iter().map(|node| node.clone()));
    }
    while let Some(mut node) = open.pop() {
        let variables = node.template.iter().flat_map(|template| template.variables());
        budget.public_variables.extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
        open.extend(node.children().into_iter().map(|child| child.clone()));
    }
}

/// Returns the templates of a service's merged keys.
pub(super) fn of_service(service: &Node) -> Templates {
    let first_hook = |key: &str| match &service.get(key)?.value {
        Value::List(hooks) => hooks.first()?.get("command"),
        _ => None,
    };
    let schedules = service.get("x-steersman").and_then(|extension| extension.get("schedules")?.as_map());
    let schedules = schedules.into_iter().flatten();
    Templates {
        environment: of_entries(service.get("environment")),
        labels: of_entries(service.get("labels")),
        annotations: of_entries(service.get("annotations")),
        deploy_labels: of_entries(service.get("deploy").and_then(|deploy| deploy.get("labels"))),
        entrypoint: of_command(service.get("entrypoint")),
        command: of_command(service.get("command")),
        health_test: of_command(service.get("healthcheck").and_then(|check| check.get("test"))),
        post_start: of_command(first_hook("post_start")),
        pre_stop: of_command(first_hook("pre_stop")),
        check_path: service.get("x-steersman").and_then(|extension| extension.get("check_path")).map(Node::to_template),
        schedules: schedules.map(|(name, schedule)| (name.clone(), of_command(schedule.get("command")))).collect(),
    }
}

fn of_entries(mapping: Option<&Node>) -> BTreeMap<String, Template> {
    let entries = mapping.and_then(Node::as_map).into_iter().flatten();
    entries.filter_map(|(name, node)| Some((name.clone(), node.template.as_deref()?.clone()))).collect()
}

fn of_command(command: Option<&Node>) -> Vec<Template> {
    match command {
        Some(Node { value: Value::List(words), .. }) => words.iter().map(Node::to_template).collect(),
        Some(line) => split(&line.to_template()),
        None => Vec::new(),
    }
}

/// Splits a command line into the same words as [`words::split`].
pub(super) fn split(line: &Template) -> Vec<Template> {
    let actual = words::split(&line.text()).map(|split| split.words).unwrap_or_default();
    let Some((first_variable, _)) = line.variables().next() else {
        return actual.iter().map(|word| Template::literal(word)).collect();
    };
    // A value with spaces or quotes affects the split. The words before and after it still match their templates.
    let expected = split_with_placeholders(line);
    let is_same = |(template, word): &(&Template, &String)| template.text() == **word;
    let start = expected.iter().zip(&actual).take_while(is_same).count();
    let end = expected[start..].iter().rev().zip(actual[start..].iter().rev()).take_while(is_same).count();
    let affected = &actual[start..actual.len() - end];
    let name = expected[start..].iter().flat_map(Template::variables).next().map_or(first_variable, |(name, _)| name);
    // With the count in the name, a rollback never mixes the words of two different splits.
    let parts = affected.iter().zip(1..).map(|(word, number): (_, usize)| match affected.len() {
        1 => Template::variable(name, word),
        count => Template::variable(&format!("{name}_{number}_OF_{count}"), word),
    });
    expected[..start].iter().cloned().chain(parts).chain(expected[expected.len() - end..].iter().cloned()).collect()
}

/// Splits a command line as if no variable's value contained a space or a quote.
fn split_with_placeholders(line: &Template) -> Vec<Template> {
    let mut text = String::new();
    let mut variables = BTreeMap::new();
    for (piece, code) in line.pieces.iter().zip(FIRST_PLACEHOLDER..) {
        if piece.variable.is_some() {
            let Some(placeholder) = char::from_u32(code) else { return Vec::new() };
            text.push(placeholder);
            variables.insert(placeholder, piece);
        } else {
            text.push_str(&piece.text);
        }
    }
    let mut templates = Vec::new();
    for word in words::split(&text).map(|split| split.words).unwrap_or_default() {
        let mut template = Template::default();
        for character in word.chars() {
            match variables.get(&character) {
                Some(piece) => template.push(&piece.text, piece.variable.as_deref()),
                None => template.push(character.encode_utf8(&mut [0; 4]), None),
            }
        }
        templates.push(template);
    }
    templates
}
