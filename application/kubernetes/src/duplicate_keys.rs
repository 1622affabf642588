//! Duplicate keys in YAML mappings. kubectl uses the last one, so such manifests exist. The YAML
//! parser rejects them and reports one at a time.

use crate::yaml::{DUPLICATE_KEY_PREFIX, YamlError, yaml_documents};
use serde_json::Value;
use std::borrow::Cow;
use std::fmt;

/// Maximum duplicate keys in a text, since it is parsed again for each.
const MAX_DUPLICATES: usize = 16;

/// Prefix of a renamed duplicate key during parsing: a number between two private-use characters
/// that no manifest contains.
const OPEN: char = '\u{e000}';
const CLOSE: char = '\u{e001}';

/// A duplicate key in a YAML mapping.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DoubledKey {
    /// The key.
    pub key: String,
    /// Line of its first occurrence, from 1.
    pub first: u64,
    /// Line of the repetition, from 1.
    pub again: u64,
}

impl fmt::Display for DoubledKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DoubledKey { key, first, again } = self;
        match first == again {
            true => write!(f, "duplicate key {key:?} on line {first}: the last value is used"),
            false => write!(f, "duplicate key {key:?} on lines {first} and {again}: the last value is used"),
        }
    }
}

/// Like [`yaml_documents`], but accepts duplicate keys. The last value is used.
///
/// # Errors
/// As for [`yaml_documents`], and if there are more than 16 duplicate keys.
pub fn yaml_documents_and_doubled_keys(text: &str) -> Result<(Vec<Value>, Vec<DoubledKey>), YamlError> {
    let mut marked = Cow::Borrowed(text);
    let mut duplicates = Vec::new();
    loop {
        let error = match yaml_documents(&marked) {
            Err(error) => error,
            Ok(mut documents) => {
                if !duplicates.is_empty() {
                    documents.iter_mut().for_each(unmark);
                }
                return Ok((documents, duplicates));
            }
        };
        let found = if duplicates.len() < MAX_DUPLICATES { mark(&marked, &error, duplicates.len()) } else { None };
        let Some((key, rewritten)) = found else { return Err(error) };
        duplicates.push(key);
        marked = Cow::Owned(rewritten);
    }
}

/// Returns the duplicate key of an error, and the text with that key renamed.
fn mark(text: &str, error: &YamlError, number: usize) -> Option<(DoubledKey, String)> {
    let key = error.message.strip_prefix(DUPLICATE_KEY_PREFIX)?;
    let line = usize::try_from(error.line).ok()?;
    let column = usize::try_from(error.column).ok()?;
    let start: usize = text.split_inclusive('\n').take(line.checked_sub(1)?).map(str::len).sum();
    let at = start + text[start..].lines().next()?.char_indices().nth(column.checked_sub(1)?)?.0;
    let name = at + usize::from(text[at..].starts_with(['"', '\'']));
    if key.is_empty() || !text[name..].starts_with(key) {
        return None;
    }
    let rewritten = format!("{}{OPEN}{number:02}{CLOSE}{}", &text[..name], &text[name..]);
    let first = first_line(&text[..at], key, column).unwrap_or(error.line);
    Some((DoubledKey { key: key.to_owned(), first, again: error.line }, rewritten))
}

/// Returns the line of the key's first occurrence: in the same column, like all keys of a mapping,
/// or in the same line.
fn first_line(before: &str, key: &str, column: usize) -> Option<u64> {
    let is_key = |at: &usize| {
        let after = before[at + key.len()..].trim_start_matches(['"', '\'']);
        after.trim_start_matches(' ').starts_with(':')
    };
    let offsets = || before.rmatch_indices(key).map(|(at, _)| at).filter(is_key);
    let is_near = |at: &usize| {
        let start = before[..*at].rfind('\n').map_or(0, |end| end + 1);
        before[start..*at].trim_end_matches(['"', '\'']).chars().count() + 1 == column || !before[*at..].contains('\n')
    };
    let found = offsets().find(is_near).or_else(|| offsets().next())?;
    u64::try_from(before[..found].matches('\n').count() + 1).ok()
}

/// Restores the names of renamed keys in the order of the text, so that the last value remains.
fn unmark(value: &mut Value) {
    match value {
        Value::Array(list) => list.iter_mut().for_each(unmark),
        Value::Object(map) => {
            let mut marked: Vec<String> = map.keys().filter(|key| key.starts_with(OPEN)).cloned().collect();
            marked.sort_unstable();
            for name in marked {
                if let (Some(value), Some((_, key))) = (map.remove(&name), name.split_once(CLOSE)) {
                    map.insert(key.to_owned(), value);
                }
            }
            map.values_mut().for_each(unmark);
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_last_duplicate_wins_and_both_lines_are_reported() {
        let text = "a: 1\nb:\n  a: 2\n  \"c\": 3\n  \"c\": {a: 4, a: 5}\na: 6\na: 7\n";
        let (documents, duplicates) = yaml_documents_and_doubled_keys(text).expect("reads");
        assert_eq!(documents, [json!({"a": 7, "b": {"a": 2, "c": {"a": 5}}})]);
        let mut found: Vec<_> = duplicates.iter().map(|d| (d.key.as_str(), d.first, d.again)).collect();
        found.sort_unstable();
        assert_eq!(found, [("a", 1, 6), ("a", 1, 7), ("a", 5, 5), ("c", 4, 5)]);
        assert_eq!(yaml_documents_and_doubled_keys("a: 1\n"), Ok((vec![json!({"a": 1})], vec![])));
        assert!(yaml_documents_and_doubled_keys("a: }\n").is_err());
    }
}
