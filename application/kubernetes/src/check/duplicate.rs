//! Detection of duplicate keys in JSON objects, which a parsed value no longer shows.

use super::{FieldProblem, Path, ProblemKind};
use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use std::collections::BTreeSet;
use std::fmt;

/// Invalid JSON, with line and column.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {message}")]
pub struct DuplicateError {
    /// Line, from 1.
    pub line: usize,
    /// Column, from 1.
    pub column: usize,
    /// Error of the parser.
    pub message: String,
}

/// Returns the paths of all duplicate keys, such as `spec.replicas`, in order of appearance and
/// without repetition. At most 100 are returned.
///
/// # Errors
/// If the text is not JSON, or is nested deeper than 128 levels.
pub fn duplicate_fields(json: &[u8]) -> Result<Vec<String>, DuplicateError> {
    scan_keys(json, &BTreeSet::new())
}

/// Merges problems with the `duplicates` of the same JSON text: each field once, in order of
/// appearance. For invalid JSON the order is unknown, and duplicates come first.
#[must_use]
pub fn unite_problems(json: &[u8], mut problems: Vec<FieldProblem>, duplicates: Vec<String>) -> Vec<FieldProblem> {
    let paths: BTreeSet<String> = problems.iter().map(|problem| problem.path.clone()).collect();
    let order = if paths.is_empty() { duplicates } else { scan_keys(json, &paths).unwrap_or(duplicates) };
    let mut merged = Vec::with_capacity(problems.len() + order.len());
    for path in order {
        match problems.iter().position(|problem| problem.path == path) {
            Some(at) => merged.push(problems.remove(at)),
            None => {
                let message = format!("duplicate field \"{path}\"");
                merged.push(FieldProblem { path, kind: ProblemKind::Unknown, message });
            }
        }
    }
    merged.append(&mut problems);
    merged
}

/// Returns the paths of duplicate keys and of all `unknown` keys, in order of appearance and
/// without repetition.
fn scan_keys(json: &[u8], unknown: &BTreeSet<String>) -> Result<Vec<String>, DuplicateError> {
    let mut state = ScanState { path: Path::default(), duplicates: Vec::new(), unknown };
    let mut deserializer = serde_json::Deserializer::from_slice(json);
    KeyVisitor(&mut state)
        .deserialize(&mut deserializer)
        .and_then(|()| deserializer.end())
        .map_err(|error| DuplicateError { line: error.line(), column: error.column(), message: error.to_string() })?;
    Ok(state.duplicates)
}

struct ScanState<'u> {
    path: Path,
    duplicates: Vec<String>,
    unknown: &'u BTreeSet<String>,
}

/// Visits one value. Only the keys of the enclosing objects are kept in memory.
struct KeyVisitor<'a, 'u>(&'a mut ScanState<'u>);

impl<'de> DeserializeSeed<'de> for KeyVisitor<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for KeyVisitor<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let unknown = self.0.unknown;
        let ScanState { path, duplicates, .. } = self.0;
        for at in 0_usize.. {
            let more = path.with_index(at, |path| {
                let mut inner =
                    ScanState { path: std::mem::take(path), duplicates: std::mem::take(duplicates), unknown };
                let more = list.next_element_seed(KeyVisitor(&mut inner));
                (*path, *duplicates) = (inner.path, inner.duplicates);
                more
            })?;
            if more.is_none() {
                return Ok(());
            }
        }
        Err(A::Error::custom("unterminated list"))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let unknown = self.0.unknown;
        let ScanState { path, duplicates, .. } = self.0;
        let mut keys: BTreeSet<String> = BTreeSet::new();
        while let Some(key) = map.next_key::<String>()? {
            path.with_field(&key, |path| {
                let name = path.to_string();
                let is_wrong = keys.contains(&key) || unknown.contains(&name);
                if is_wrong && !duplicates.contains(&name) && duplicates.len() < super::MAX_PROBLEMS {
                    duplicates.push(name);
                }
                let mut inner =
                    ScanState { path: std::mem::take(path), duplicates: std::mem::take(duplicates), unknown };
                let seen = map.next_value_seed(KeyVisitor(&mut inner));
                (*path, *duplicates) = (inner.path, inner.duplicates);
                seen
            })?;
            keys.insert(key);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicates_are_named_once_with_their_path() {
        let text = br#"{"a": 1, "spec": {"x": [{"n": 1}, {"n": 1, "m": {"n": 2}, "n": 3, "n": 4}]}, "a": 2}"#;
        assert_eq!(duplicate_fields(text), Ok(vec!["spec.x[1].n".to_owned(), "a".to_owned()]));
    }

    #[test]
    fn problems_are_in_source_order() {
        let text = br#"{"zzz": 1, "data": {}, "bogus": 1, "data": {}, "bogus": 2}"#;
        let unknown = |path: &str| FieldProblem { path: path.into(), kind: ProblemKind::Unknown, message: path.into() };
        let duplicates = duplicate_fields(text).expect("JSON");
        let merged = unite_problems(text, vec![unknown("bogus"), unknown("zzz")], duplicates.clone());
        let messages = |all: Vec<FieldProblem>| all.into_iter().map(|problem| problem.message).collect::<Vec<_>>();
        assert_eq!(messages(merged), ["zzz", "bogus", "duplicate field \"data\""]);
        assert_eq!(
            messages(unite_problems(b"a: 1", vec![unknown("a")], vec!["b".into()])),
            ["duplicate field \"b\"", "a"]
        );
    }

    #[test]
    fn the_same_key_in_other_objects_is_fine() {
        assert_eq!(duplicate_fields(br#"{"a": {"a": [{"a": 1}, {"a": null}]}, "b": 1.5}"#), Ok(vec![]));
    }

    #[test]
    fn invalid_json_is_rejected_with_its_position() {
        let error = duplicate_fields(b"{\n \"a\": }").expect_err("not JSON");
        assert_eq!((error.line, error.column), (2, 7));
        assert!(duplicate_fields(b"{} {}").is_err());
        assert!(duplicate_fields("[".repeat(100_000).as_bytes()).is_err());
    }
}
