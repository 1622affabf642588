//! Changes a kubeconfig line by line, so that comments and everything else in it stay. It reads the
//! block style that `kubectl` and people write; the caller checks the result.

use crate::out;
use serde_json::{Value, json};

/// Sets a top-level string.
pub(super) fn set_scalar(text: &str, key: &str, value: &str) -> Option<String> {
    let line = out::yaml(&json!({ key: value })).ok()?;
    let mut lines = split(text);
    match key_line(&lines, key) {
        Some(at) => lines[at] = line,
        None => lines.push(line),
    }
    Some(joined(text, &lines))
}

/// Replaces the entry with the same name in a top-level list, or adds it.
pub(super) fn set_entry(text: &str, list: &str, entry: &Value) -> Option<String> {
    let mut lines = split(text);
    let key = match key_line(&lines, list) {
        Some(at) => at,
        None => {
            lines.push(format!("{list}:\n"));
            lines.len() - 1
        }
    };
    let value = lines[key][list.len() + 1..].split('#').next()?.trim();
    if !matches!(value, "" | "[]" | "null" | "~") {
        return None;
    }
    if !value.is_empty() {
        lines[key] = format!("{list}:\n");
    }
    let end = (key + 1..lines.len()).find(|at| ends_list(&lines[*at])).unwrap_or(lines.len());
    let (indent, entries) = entries(&lines, key + 1, end);
    let new: Vec<String> =
        out::yaml(&json!([entry])).ok()?.lines().map(|line| format!("{}{line}\n", " ".repeat(indent))).collect();
    let known = entries.iter().find(|(from, to)| name_of(&lines[*from..*to]).as_ref() == Some(&entry["name"]));
    let (from, to) = match (known, entries.last()) {
        (Some(known), _) => *known,
        (None, Some((_, end))) => (*end, *end),
        (None, None) => (key + 1, key + 1),
    };
    lines.splice(from..to, new);
    Some(joined(text, &lines))
}

/// Returns the lines, each with a line feed.
fn split(text: &str) -> Vec<String> {
    text.lines().map(|line| format!("{line}\n")).collect()
}

/// Returns the text with the line ends that it had before.
fn joined(before: &str, lines: &[String]) -> String {
    let text = lines.concat();
    if before.contains("\r\n") { text.replace('\n', "\r\n") } else { text }
}

/// Returns the line of a top-level key.
fn key_line(lines: &[String], key: &str) -> Option<usize> {
    lines.iter().position(|line| line.strip_prefix(key).is_some_and(|rest| rest.starts_with(':')))
}

/// Returns whether the next key of the file begins here, or the file ends.
fn ends_list(line: &str) -> bool {
    line.starts_with("---") || !line.starts_with([' ', '\t', '\n', '#', '-'])
}

/// Returns the indentation of a list, and the lines of its entries without comments that follow them.
fn entries(lines: &[String], from: usize, end: usize) -> (usize, Vec<(usize, usize)>) {
    let is_text = |line: &String| !matches!(line.trim_start().chars().next(), None | Some('#'));
    let Some(first) = (from..end).find(|at| is_text(&lines[*at])) else { return (0, Vec::new()) };
    let indent = lines[first].len() - lines[first].trim_start().len();
    let begins = |line: &String| line.get(indent..).is_some_and(|rest| rest.starts_with("- ") || rest == "-\n");
    let starts: Vec<usize> =
        (first..end).filter(|at| begins(&lines[*at]) && lines[*at][..indent].trim().is_empty()).collect();
    let ends = starts.iter().skip(1).copied().chain([end]);
    let last = |start: usize, end: usize| (start..end).rfind(|at| is_text(&lines[*at])).map_or(end, |at| at + 1);
    (indent, starts.iter().zip(ends).map(|(start, end)| (*start, last(*start, end))).collect())
}

fn name_of(entry: &[String]) -> Option<Value> {
    let value: Value = serde_saphyr::from_str(&entry.concat()).ok()?;
    Some(value[0]["name"].clone())
}
