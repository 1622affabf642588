//! Replaces `$NAME`, `${NAME}` and the forms with `-`, `+` and `?`.

use super::budget::Budget;
use super::error::LoadError;
use super::node::{Node, Value};
use crate::model::{Place, Template, Warning};
use std::collections::BTreeMap;

/// The deepest nesting of braces, which bounds the recursion for defaults within defaults.
const MAX_BRACES: usize = 32;

pub(crate) type Variables = BTreeMap<String, String>;

/// Replaces the variables in all values of a tree. Keys stay as they are.
pub(crate) fn tree(node: &mut Node, variables: &Variables, budget: &mut Budget) -> Result<(), LoadError> {
    if let Value::Text(text) = &node.value {
        let mut interpolation = Interpolation { sources: &[variables], place: &node.place, budget: &mut *budget };
        let template = interpolation.template(text)?;
        node.set_template(template);
    }
    for child in node.children() {
        tree(child, variables, budget)?;
    }
    Ok(())
}

/// The context of a text with variables.
pub(crate) struct Interpolation<'a> {
    /// The first of these that has a variable gives its value.
    pub(crate) sources: &'a [&'a Variables],
    pub(crate) place: &'a Place,
    pub(crate) budget: &'a mut Budget,
}

impl Interpolation<'_> {
    pub(crate) fn text(&mut self, text: &str) -> Result<String, LoadError> {
        Ok(self.template(text)?.text())
    }

    fn template(&mut self, text: &str) -> Result<Template, LoadError> {
        let mut result = Template::default();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('$') {
            result.push(before, None);
            let (name, after_name) = split_name(after);
            if let Some(braced) = after.strip_prefix('{') {
                let end = closing_brace(braced).ok_or_else(|| self.malformed())?;
                result.append(&self.expression(&braced[..end])?);
                rest = &braced[end + 1..];
            } else if name.is_empty() {
                // `$$` is a dollar sign, and so is a `$` that no name follows.
                result.push("$", None);
                rest = after.strip_prefix('$').unwrap_or(after);
            } else {
                result.push(&self.value_or_warning(name)?, Some(name));
                rest = after_name;
            }
        }
        result.push(rest, None);
        Ok(result)
    }

    /// Returns the value of the text between `${` and `}`.
    fn expression(&mut self, expression: &str) -> Result<Template, LoadError> {
        let (name, mut operation) = split_name(expression);
        if name.is_empty() {
            return Err(self.malformed());
        }
        if operation.is_empty() {
            return Ok(Template::variable(name, &self.value_or_warning(name)?));
        }
        let mut value = self.value(name)?;
        // With a colon, an empty variable counts as unset.
        if let Some(rest) = operation.strip_prefix(':') {
            value = value.filter(|value| !value.is_empty());
            operation = rest;
        }
        match (operation.split_at_checked(1), value) {
            (Some(("-" | "?", _)), Some(value)) => Ok(Template::variable(name, &value)),
            (Some(("-", text)), None) => {
                self.budget.sources.defaulted.insert(self.place.clone());
                if text.is_empty() {
                    self.note_empty(name);
                }
                self.template(text)
            }
            (Some(("+", text)), Some(_)) => self.template(text),
            (Some(("+", _)), None) => Ok(Template::default()),
            (Some(("?", reason)), None) => {
                let reason = if reason.is_empty() { None } else { Some(self.text(reason)?) };
                Err(LoadError::RequiredVariable { place: self.place.clone(), name: name.to_owned(), reason })
            }
            _ => Err(self.malformed()),
        }
    }

    pub(crate) fn value(&mut self, name: &str) -> Result<Option<String>, LoadError> {
        let value = self.sources.iter().find_map(|variables| variables.get(name));
        self.budget.charge(value.map_or(0, String::len), self.place)?;
        Ok(value.cloned())
    }

    fn value_or_warning(&mut self, name: &str) -> Result<String, LoadError> {
        let value = self.value(name)?;
        if value.is_none() {
            self.budget.warnings.push(Warning::UnsetVariable { place: self.place.clone(), name: name.to_owned() });
        } else if value.as_deref() == Some("") {
            self.note_empty(name);
        }
        Ok(value.unwrap_or_default())
    }

    fn note_empty(&mut self, name: &str) {
        self.budget.sources.empty.entry(self.place.clone()).or_default().insert(name.to_owned());
    }

    fn malformed(&self) -> LoadError {
        LoadError::Interpolation { place: self.place.clone() }
    }
}

/// Splits a text after the name of a variable at its start. The name is empty if there is none.
fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        return ("", text);
    }
    let end = text.find(|character: char| !character.is_ascii_alphanumeric() && character != '_');
    text.split_at(end.unwrap_or(text.len()))
}

/// Returns the index of the brace that closes a `${` before the text. That is the last brace if they are not balanced.
fn closing_brace(text: &str) -> Option<usize> {
    let mut open: usize = 0;
    for (index, byte) in text.bytes().enumerate() {
        match byte {
            b'{' if open == MAX_BRACES => return None,
            b'{' => open += 1,
            b'}' if open == 0 => return Some(index),
            b'}' => open -= 1,
            _ => {}
        }
    }
    text.rfind('}')
}
