//! YAML parser: converts streams of documents to JSON values by Kubernetes' rules (YAML 1.1
//! booleans and octal numbers). Limits protect against alias bombs and excessive nesting.

use serde_json::Value;
use serde_saphyr::{DuplicateKeyPolicy, NonFiniteFloatPolicy, Options};
use std::borrow::Cow;

/// Maximum nesting. Objects have about fifteen levels. The parser is recursive, and a debug build
/// uses more than 20 kB of stack per level. The limit must stay well within the 2 MiB of a worker
/// thread.
const MAX_DEPTH: usize = 48;
/// Maximum nodes that aliases can repeat. Real manifests repeat a few hundred.
const MAX_REPLAYED: usize = 100_000;

/// Prefix of the message about a duplicate key. The key follows.
pub(crate) const DUPLICATE_KEY_PREFIX: &str = "duplicate key ";

/// Position and reason of a YAML error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("document {document}, line {line}, column {column}: {message}")]
pub struct YamlError {
    /// Line in the whole text, from 1; 0 if the error has no position.
    pub line: u64,
    /// Column, from 1; 0 if the error has no position.
    pub column: u64,
    /// Index of the document in the stream, from 1.
    pub document: usize,
    /// Description of the error.
    pub message: String,
}

/// Maximum numbers in a text that exceed the number range, since it is parsed again for each.
const MAX_OVERSIZED_NUMBERS: usize = 16;

/// Parses a YAML (or JSON) text and returns its documents, without empty ones. JSON objects may
/// follow each other without separators, as `jq` writes them. Text that looks like a number but
/// exceeds the number range is a string: `12e45678` may be a Git revision.
///
/// # Errors
/// [`YamlError`] for invalid YAML, for duplicate keys, and above these limits: 48 levels of
/// nesting, 10,000 documents, 2 million nodes, 100,000 events replayed by aliases.
pub fn yaml_documents(text: &str) -> Result<Vec<Value>, YamlError> {
    let mut result = read_documents(text);
    let mut quoted = Cow::Borrowed(text);
    for _ in 0..MAX_OVERSIZED_NUMBERS {
        let Some(rewritten) = result.as_ref().err().and_then(|error| quote_oversized_number(&quoted, error)) else {
            break;
        };
        quoted = Cow::Owned(rewritten);
        result = read_documents(&quoted);
    }
    result.or_else(|error| parse_concatenated_json(text).ok_or(error))
}

/// Returns the text with the number in quotes that caused an error, if it exceeds the number range.
fn quote_oversized_number(text: &str, error: &YamlError) -> Option<String> {
    let line = usize::try_from(error.line).ok()?;
    let column = usize::try_from(error.column).ok()?;
    let start: usize = text.split_inclusive('\n').take(line.checked_sub(1)?).map(str::len).sum();
    let in_line = text[start..].lines().next()?;
    let at = start + in_line.char_indices().nth(column.checked_sub(1)?)?.0;
    let number = text[at..].split([' ', '\t', '\r', '\n', ',', ']', '}']).next()?;
    let overflows = number.contains(|c: char| c.is_ascii_digit()) && number.parse::<f64>().is_ok_and(f64::is_infinite);
    overflows.then(|| format!("{}\"{number}\"{}", &text[..at], &text[at + number.len()..]))
}

/// Parses several consecutive JSON objects. Returns `None` for any other text.
fn parse_concatenated_json(text: &str) -> Option<Vec<Value>> {
    let text = text.trim_start_matches('\u{feff}').trim_start();
    if !text.starts_with('{') {
        return None;
    }
    let objects: Vec<Value> = serde_json::Deserializer::from_str(text).into_iter().collect::<Result<_, _>>().ok()?;
    let is_valid = objects.len() > 1 && objects.iter().all(|object| object.is_object() && depth(object) <= MAX_DEPTH);
    is_valid.then_some(objects)
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(list) => 1 + list.iter().map(depth).max().unwrap_or(0),
        Value::Object(map) => 1 + map.values().map(depth).max().unwrap_or(0),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}

fn read_documents(text: &str) -> Result<Vec<Value>, YamlError> {
    let documents = serde_saphyr::from_multiple_with_options(text, options());
    documents
        .map(|mut all: Vec<Value>| {
            all.iter_mut().for_each(floats_to_integers);
            all
        })
        .map_err(|error| {
            let error = error.without_snippet();
            let location = error.location().filter(|l| l.line() > 0);
            let (line, column) = location.map_or((0, 0), |l| (l.line(), l.column()));
            let source_line = usize::try_from(line).ok().and_then(|line| text.lines().nth(line.checked_sub(1)?));
            let message = match source_line.is_some_and(|line| line.contains("{{")) {
                true => "this looks like a Helm template: render it first with `helm template`".to_owned(),
                false => message(error),
            };
            YamlError { line, column, document: document_at(text, line), message }
        })
}

/// Returns a value as YAML, with lists indented like kubectl's. Returns an empty string for values
/// that YAML cannot represent, which JSON does not have.
#[must_use]
pub fn to_yaml(value: &Value) -> String {
    let options = serde_saphyr::ser_options! { compact_list_indent: true };
    serde_saphyr::to_string_with_options(value, options).unwrap_or_default()
}

/// Replaces every `kind: List` (and `PodList` etc., as in the output of `kubectl get -o yaml`) with
/// its items.
#[must_use]
pub fn flatten_lists(documents: Vec<Value>) -> Vec<Value> {
    let mut flat = Vec::with_capacity(documents.len());
    for mut document in documents {
        let is_list = document.get("kind").and_then(Value::as_str).is_some_and(|k| k.ends_with("List"));
        match document.get_mut("items").map(Value::take) {
            Some(Value::Array(items)) if is_list => flat.extend(flatten_lists(items)),
            Some(other) => {
                document["items"] = other;
                flat.push(document);
            }
            None => flat.push(document),
        }
    }
    flat
}

fn options() -> Options {
    serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_depth: MAX_DEPTH,
            max_documents: 10_000,
            max_nodes: 2_000_000,
            max_events: 5_000_000,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: MAX_REPLAYED },
        duplicate_keys: DuplicateKeyPolicy::Error,
        // `defaultMode: 0644` means 420, as in all other Kubernetes clients.
        legacy_octal_numbers: true,
        non_finite_float_policy: NonFiniteFloatPolicy::Reject,
        with_snippet: false,
    }
}

/// Converts whole floats to integers: Kubernetes reads `1e3` and `5.0` as 1000 and 5, since JSON
/// does not distinguish them.
fn floats_to_integers(value: &mut Value) {
    /// Up to this value, a 64-bit float represents every integer exactly.
    const MAX_EXACT_INTEGER: f64 = 9_007_199_254_740_992.0;
    match value {
        Value::Number(number) if number.is_f64() => {
            if let Some(float) = number.as_f64().filter(|f| f.fract() == 0.0 && f.abs() <= MAX_EXACT_INTEGER) {
                *value = Value::from(float as i64);
            }
        }
        Value::Array(list) => list.iter_mut().for_each(floats_to_integers),
        Value::Object(map) => map.values_mut().for_each(floats_to_integers),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Returns the error message without its position, which is stored separately.
fn message(error: &serde_saphyr::Error) -> String {
    let text = error.to_string();
    let text = text.lines().next().unwrap_or_default();
    let text = text.strip_prefix("error: ").unwrap_or(text);
    // The parser's messages about its limits name internal counters, which do not help users. Its
    // scanner also limits nesting, and flow collections reach that limit first.
    if text.contains("recursion limit exceeded") || text.contains("budget breached: Depth") {
        return format!("nested more than {MAX_DEPTH} levels deep: reduce the nesting");
    }
    if text.contains("alias replay limit exceeded") {
        return format!("aliases expand to more than {MAX_REPLAYED} nodes: write out or remove the repeated parts");
    }
    let end = text.rfind(" at line ").unwrap_or(text.len());
    let text = &text[..end];
    // The rest of the message is for callers of the parser's API.
    if let Some((_, key)) = text.split_once("duplicate mapping key: ") {
        return format!("{DUPLICATE_KEY_PREFIX}{}", key.split(", set DuplicateKeyPolicy").next().unwrap_or_default());
    }
    if text.contains("cannot deserialize null into string") {
        return "null is not a valid key: put it in quotes if that is its name".to_owned();
    }
    text.to_owned()
}

/// Returns the index of the document that contains a line. A marker at the start of a line always
/// begins a new document.
fn document_at(text: &str, line: u64) -> usize {
    let line = usize::try_from(line).unwrap_or(usize::MAX);
    let mut document = 1;
    let mut content = false;
    for text in text.lines().take(line) {
        if text.starts_with("---") {
            document += usize::from(content);
            content = true;
        } else if !text.trim().is_empty() && !text.starts_with(['#', '%']) {
            content = true;
        }
    }
    document
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn documents_are_read_and_empty_ones_skipped() {
        let text = "# first\n---\na: 1\n---\n---\n# nothing\n---\nb: [x, z]\n...\n";
        assert_eq!(yaml_documents(text), Ok(vec![json!({"a": 1}), json!({"b": ["x", "z"]})]));
        assert_eq!(yaml_documents(""), Ok(vec![]));
        assert_eq!(yaml_documents(r#"{"a": [1, null]}"#), Ok(vec![json!({"a": [1, null]})]));
    }

    #[test]
    fn scalars_are_read_as_kubernetes_reads_them() {
        let text = "mode: 0644\nflag: yes\nquoted: \"yes\"\nport: 80\nversion: \"1.20\"\nhalf: 0.5\nwhole: 1e3\ntime: 2026-01-02\n1: one\nempty:\n";
        let expect = json!({"mode": 420, "flag": true, "quoted": "yes", "port": 80, "version": "1.20", "half": 0.5, "whole": 1000,
            "time": "2026-01-02", "1": "one", "empty": null});
        assert_eq!(yaml_documents(text), Ok(vec![expect]));
    }

    #[test]
    fn an_oversized_number_becomes_a_string() {
        let text = "é: 1\nlabels: {commit: 12e45678, other: 9e999}\nlist:\n- 1e400 # text\n- 1e3\n";
        let expect = json!({"é": 1, "labels": {"commit": "12e45678", "other": "9e999"}, "list": ["1e400", 1000]});
        assert_eq!(yaml_documents(text), Ok(vec![expect]));
        assert!(yaml_documents("a: .inf\n").is_err(), "no object has it");
    }

    #[test]
    fn concatenated_json_objects_are_parsed() {
        let expect = vec![json!({"a": 1}), json!({"b": {"c": []}})];
        assert_eq!(yaml_documents("{\"a\":1}\n{\"b\":{\"c\":[]}}\n"), Ok(expect.clone()));
        assert_eq!(yaml_documents("{\n  \"a\": 1\n}{\n  \"b\": {\"c\": []}\n}\n"), Ok(expect));
        assert!(yaml_documents("{\"a\":1}\n{\"b\":\n").is_err());
    }

    #[test]
    fn anchors_and_merge_keys_work() {
        let text = "base: &b {x: 1, y: 2}\nuse:\n  <<: *b\n  y: 3\n";
        assert_eq!(yaml_documents(text).expect("reads")[0]["use"], json!({"x": 1, "y": 3}));
    }

    #[test]
    fn malformed_text_is_rejected_with_its_position() {
        let error = yaml_documents("a: 1\n---\nkind: Pod\nspec: [1, 2\nmore: x\n").expect_err("malformed");
        assert_eq!(error.document, 2, "{error}");
        assert!(error.line >= 4 && error.column > 0, "{error}");
        assert!(!error.message.is_empty() && !error.message.contains("line"), "{error}");
        let error = yaml_documents("a: 1\nb: }\n").expect_err("a stray brace");
        assert_eq!((error.document, error.line), (1, 2), "{error}");
    }

    #[test]
    fn duplicate_keys_are_rejected() {
        let error = yaml_documents("a: 1\nb: 2\na: 3\n").expect_err("duplicate");
        assert_eq!(error.line, 3, "{error}");
        assert!(error.message.contains("duplicate"), "{error}");
    }

    #[test]
    fn alias_bombs_are_refused() {
        let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
        for n in 1..12 {
            let refs = vec![format!("*a{}", n - 1); 9].join(", ");
            text.push_str(&format!("a{n}: &a{n} [{refs}]\n"));
        }
        let error = yaml_documents(&text).expect_err("a bomb");
        assert!(error.line > 0 && error.message.starts_with("aliases expand to more than 100000 nodes"), "{error}");
    }

    #[test]
    fn depth_is_bounded_and_reasonable_sizes_pass() {
        for deep in ["[".repeat(10_000), format!("{}{}", "[".repeat(49), "]".repeat(49)), "- ".repeat(10_000)] {
            let error = yaml_documents(&deep).expect_err("too deep");
            assert!(error.line == 1 && error.message.starts_with("nested more than 48 levels deep"), "{error}");
        }
        assert!(yaml_documents(&format!("{}{}", "[".repeat(48), "]".repeat(48))).is_ok());
        let many: String = (0..2000).map(|n| format!("---\nname: d{n}\nlist: [1, 2, 3]\n")).collect();
        assert_eq!(yaml_documents(&many).map(|d| d.len()), Ok(2000));
    }

    #[test]
    fn lists_are_flattened() {
        let documents = vec![
            json!({"kind": "List", "items": [{"kind": "Pod"}, {"kind": "List", "items": [{"kind": "Service"}]}]}),
            json!({"kind": "ConfigMap", "items": "kept"}),
            json!({"kind": "PodList", "items": []}),
        ];
        let expect =
            vec![json!({"kind": "Pod"}), json!({"kind": "Service"}), json!({"kind": "ConfigMap", "items": "kept"})];
        assert_eq!(flatten_lists(documents), expect);
    }
}
