//! Parses `.env`, and the files of `env_file` and `label_file`. Errors never quote a line, since it may have a
//! password.

use super::budget::Budget;
use super::error::LoadError;
use super::interpolate::{Interpolation, Variables};
use crate::model::Place;
use std::sync::Arc;

/// The memory of a variable beside its name and its value.
const ENTRY_BYTES: usize = 128;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Format {
    /// With quotes, escapes, comments after values, and interpolation.
    #[default]
    Compose,
    /// A value is all that follows the `=`.
    Raw,
}

/// A file of variables.
pub(crate) struct EnvText {
    pub(crate) text: String,
    pub(crate) file: Arc<str>,
    pub(crate) format: Format,
}

enum Statement<'a> {
    Blank,
    /// A name alone, which passes on a variable of the surroundings.
    Inherited(&'a str),
    Literal(&'a str, String),
    Template(&'a str, String),
}

impl EnvText {
    /// Adds the variables of the file to `found`. References within the file look in `outer` first, and then in
    /// `found`.
    pub(crate) fn add_to(
        &self,
        found: &mut Variables,
        outer: &[&Variables],
        budget: &mut Budget,
    ) -> Result<(), LoadError> {
        let mut place = Place { file: Arc::clone(&self.file), line: 1 };
        let mut rest = self.text.as_str();
        while !rest.is_empty() {
            let (statement, after) = statement(rest, self.format, &place)?;
            let sources = [outer, &[&*found]].concat();
            let mut interpolation = Interpolation { sources: &sources, place: &place, budget: &mut *budget };
            if let Statement::Inherited(name) = statement
                && !sources.iter().any(|variables| variables.contains_key(name))
            {
                interpolation.budget.sources.unset_names.insert(name.to_owned());
            }
            let assignment = match statement {
                Statement::Blank => None,
                Statement::Inherited(name) => interpolation.value(name)?.map(|value| (name, value)),
                Statement::Literal(name, value) => Some((name, value)),
                Statement::Template(name, template) => Some((name, interpolation.text(&template)?)),
            };
            if let Some((name, value)) = assignment {
                budget.charge(ENTRY_BYTES + name.len() + value.len(), &place)?;
                found.insert(name.to_owned(), value);
            }
            place.line += rest[..rest.len() - after.len()].matches('\n').count();
            rest = after;
        }
        Ok(())
    }
}

/// Returns the statement at the start of a text, and the text after it. Only a quoted value has more than one line.
fn statement<'a>(text: &'a str, format: Format, place: &Place) -> Result<(Statement<'a>, &'a str), LoadError> {
    let (line, next_lines) = text.split_once('\n').unwrap_or((text, ""));
    if line.trim().is_empty() || line.trim_start().starts_with('#') {
        return Ok((Statement::Blank, next_lines));
    }
    let Some(separator) = line.find(['=', ':']) else {
        return Ok((Statement::Inherited(name(line, place)?), next_lines));
    };
    let name = name(&line[..separator], place)?;
    let value = &line[separator + 1..];
    if format == Format::Raw {
        return Ok((Statement::Literal(name, value.to_owned()), next_lines));
    }
    let value = value.trim_start();
    let Some(quote) = value.chars().next().filter(|first| matches!(first, '"' | '\'')) else {
        let without_comment = value.split_once(" #").map_or(value, |(value, _)| value);
        return Ok((Statement::Template(name, without_comment.trim_end().to_owned()), next_lines));
    };
    let after_quote = &text[line.len() - value.len() + 1..];
    let (value, rest) = quoted(after_quote, quote).ok_or_else(|| LoadError::OpenQuote { place: place.clone() })?;
    let statement = if quote == '"' { Statement::Template(name, value) } else { Statement::Literal(name, value) };
    Ok((statement, rest))
}

/// Returns the name in the text before a `=`.
fn name<'a>(text: &'a str, place: &Place) -> Result<&'a str, LoadError> {
    let name = match text.trim().split_once([' ', '\t']) {
        Some(("export", name)) => name.trim_start(),
        _ => text.trim(),
    };
    if name.is_empty() || !name.chars().all(|character| character.is_alphanumeric() || "_.-[]".contains(character)) {
        return Err(LoadError::Assignment { place: place.clone() });
    }
    Ok(name)
}

/// Returns the value before the closing quote, and the text after that quote.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut characters = text.chars();
    loop {
        match characters.next()? {
            '\\' => push_escape(&mut value, characters.next()?, quote),
            character if character == quote => return Some((value, characters.as_str())),
            character => value.push(character),
        }
    }
}

/// Adds the meaning of a backslash and the character after it.
fn push_escape(value: &mut String, escaped: char, quote: char) {
    match (quote, escaped) {
        ('"', '"' | '\\') | ('\'', '\'') => value.push(escaped),
        // Interpolation follows, and makes one dollar sign of these.
        ('"', '$') => value.push_str("$$"),
        ('"', 'a') => value.push('\x07'),
        ('"', 'b') => value.push('\x08'),
        ('"', 'f') => value.push('\x0c'),
        ('"', 'n') => value.push('\n'),
        ('"', 'r') => value.push('\r'),
        ('"', 't') => value.push('\t'),
        ('"', 'v') => value.push('\x0b'),
        _ => value.extend(['\\', escaped]),
    }
}
