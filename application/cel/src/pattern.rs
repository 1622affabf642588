//! Regular expressions in the syntax of Go.

use crate::budget::{Budget, Fault, fail};
use parking_lot::Mutex;
use regex::{Regex, RegexBuilder};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Size limits that are tried in turn: `regex` does not tell the size of a pattern. The last allows Go's largest
/// repetition, 1,000, of a Unicode class.
const SIZE_CLASSES: [usize; 7] = [16 << 10, 64 << 10, 256 << 10, 1 << 20, 4 << 20, 16 << 20, 64 << 20];
/// Limit for the size classes of all written patterns that stay compiled.
const MAX_SHARED_BYTES: usize = 128 << 20;
/// Limit for a pattern that comes from the data, and is compiled for each request.
const MAX_RUN_TIME_BYTES: usize = 4 << 20;

/// Patterns that one evaluation keeps. Rules rarely have more than a few.
const MAX_CACHED_PATTERNS: usize = 32;

/// Steps charged for compiling a pattern at run time.
const COMPILE_STEPS: usize = 2000;

/// A regular expression is invalid or too large.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("error parsing regexp: {0}")]
pub struct InvalidPattern(String);

/// Compiles a regular expression with the meaning that it has in Go: `\d`, `\w`, `\s` and `\b` are
/// ASCII only, `\Q…\E` quotes, and classes have no set operations.
///
/// # Errors
///
/// Returns an error if the pattern is invalid or compiles to more than 64 MiB.
pub fn compile_pattern(pattern: &str) -> Result<Regex, InvalidPattern> {
    shared_pattern(pattern).map(|regex| Regex::clone(&regex))
}

/// The written patterns of all schemas and rules. It only saves time, so clusters in one process can share it.
static SHARED: Mutex<Shared> = Mutex::new(Shared { by_text: BTreeMap::new(), bytes: 0, uses: 0 });

struct Shared {
    by_text: BTreeMap<Box<str>, Entry>,
    bytes: usize,
    uses: u64,
}

struct Entry {
    compiled: Result<Arc<Regex>, InvalidPattern>,
    bytes: usize,
    last_use: u64,
}

impl Shared {
    fn get(&mut self, pattern: &str) -> Option<Result<Arc<Regex>, InvalidPattern>> {
        let entry = self.by_text.get_mut(pattern)?;
        self.uses += 1;
        entry.last_use = self.uses;
        Some(entry.compiled.clone())
    }

    /// Adds a pattern, and drops those that were used longest ago.
    fn add(&mut self, pattern: &str, compiled: Result<Arc<Regex>, InvalidPattern>, bytes: usize) {
        self.uses += 1;
        self.bytes += bytes;
        let replaced = self.by_text.insert(pattern.into(), Entry { compiled, bytes, last_use: self.uses });
        self.bytes -= replaced.map_or(0, |entry| entry.bytes);
        while self.bytes > MAX_SHARED_BYTES
            && let Some(oldest) =
                self.by_text.iter().min_by_key(|(_, entry)| entry.last_use).map(|(text, _)| text.clone())
        {
            self.bytes -= self.by_text.remove(&oldest).map_or(0, |entry| entry.bytes);
        }
    }
}

/// Like [`compile_pattern`], but compiles equal patterns once while they are in use. Do not keep the result: the
/// memory of all patterns has a limit.
///
/// # Errors
///
/// As [`compile_pattern`].
pub fn shared_pattern(pattern: &str) -> Result<Arc<Regex>, InvalidPattern> {
    let shared = || SHARED.lock();
    if let Some(known) = shared().get(pattern) {
        return known;
    }
    let [smallest, larger @ ..] = SIZE_CLASSES;
    let mut bytes = smallest;
    let mut compiled = compile_limited(pattern, smallest);
    for class in larger {
        if compiled.is_err() {
            compiled = compile_limited(pattern, class);
            bytes = if compiled.is_ok() { class } else { smallest };
        }
    }
    let compiled = compiled.map(Arc::new);
    shared().add(pattern, compiled.clone(), bytes + pattern.len());
    compiled
}

fn compile_limited(pattern: &str, max_bytes: usize) -> Result<Regex, InvalidPattern> {
    RegexBuilder::new(&translate(pattern)).octal(true).size_limit(max_bytes).build().map_err(|error| {
        let text = error.to_string();
        let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
        InvalidPattern(format!("{reason}: `{pattern}`"))
    })
}

fn translate(pattern: &str) -> String {
    let mut out = String::with_capacity(pattern.len());
    let mut rest = pattern;
    while let Some(c) = take(&mut rest) {
        match c {
            '\\' if rest.starts_with('Q') => {
                let (quoted, tail) = rest[1..].split_once("\\E").unwrap_or((&rest[1..], ""));
                out.push_str(&regex::escape(quoted));
                rest = tail;
            }
            '\\' => _ = escape(&mut rest, &mut out),
            '[' => class(&mut rest, &mut out),
            '{' if !is_repetition(rest) => out.push_str("\\{"),
            c => out.push(c),
        }
    }
    out
}

fn take(rest: &mut &str) -> Option<char> {
    let c = rest.chars().next()?;
    *rest = &rest[c.len_utf8()..];
    Some(c)
}

fn is_repetition(rest: &str) -> bool {
    rest.starts_with(|c: char| c.is_ascii_digit())
        && rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == ',').starts_with('}')
}

/// Translates what follows a backslash. Returns whether it stands for a single character.
fn escape(rest: &mut &str, out: &mut String) -> bool {
    let Some(c) = take(rest) else {
        out.push('\\');
        return false;
    };
    match c {
        'd' => out.push_str("[0-9]"),
        'D' => out.push_str("[^0-9]"),
        'w' => out.push_str("[0-9A-Za-z_]"),
        'W' => out.push_str("[^0-9A-Za-z_]"),
        's' => out.push_str("[\\t\\n\\f\\r ]"),
        'S' => out.push_str("[^\\t\\n\\f\\r ]"),
        'b' => out.push_str("(?-u:\\b)"),
        '<' | '>' | '_' => out.push(c),
        c => out.extend(['\\', c]),
    }
    if matches!(c, 'p' | 'P' | 'x') && rest.starts_with('{') {
        let (name, tail) = rest.split_at(rest.find('}').map_or(rest.len(), |end| end + 1));
        out.push_str(name);
        *rest = tail;
    }
    !"dDwWsSpP".contains(c)
}

fn class(rest: &mut &str, out: &mut String) {
    out.push('[');
    if rest.starts_with('^') {
        out.extend(take(rest));
    }
    let mut first = true;
    let mut may_start_range = false;
    let mut in_range = false;
    while let Some(c) = take(rest) {
        let named = rest.strip_prefix(':').filter(|_| c == '[');
        let named = named.map(|name| name.trim_start_matches(|c: char| c.is_ascii_lowercase() || c == '^'));
        let single = match (c, named.and_then(|tail| tail.strip_prefix(":]"))) {
            (']', _) if !first => return out.push(']'),
            ('-', _) if may_start_range && !rest.starts_with(']') => {
                out.push('-');
                (may_start_range, in_range) = (false, true);
                continue;
            }
            ('\\', _) => escape(rest, out),
            (_, Some(tail)) => {
                out.push('[');
                out.push_str(&rest[..rest.len() - tail.len()]);
                *rest = tail;
                false
            }
            (c, None) => {
                out.extend("[]&~-^".contains(c).then_some('\\'));
                out.push(c);
                true
            }
        };
        (first, may_start_range, in_range) = (false, single && !in_range, false);
    }
}

/// The patterns that one evaluation has compiled from its data.
#[derive(Debug, Default)]
pub(crate) struct Patterns(BTreeMap<String, Arc<Regex>>);

impl Patterns {
    pub(crate) fn compile_within(&mut self, pattern: &str, budget: &mut Budget) -> Result<Arc<Regex>, Fault> {
        if let Some(regex) = self.0.get(pattern) {
            return budget.steps(1).map(|()| regex.clone());
        }
        budget.steps(COMPILE_STEPS + 10 * pattern.len())?;
        if self.0.len() >= MAX_CACHED_PATTERNS {
            self.0.clear();
        }
        let regex = Arc::new(compile_limited(pattern, MAX_RUN_TIME_BYTES).or_else(|error| fail(error.to_string()))?);
        self.0.insert(pattern.to_owned(), regex.clone());
        Ok(regex)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_share_a_budget_and_the_least_recently_used_goes_first() {
        let mut shared = Shared { by_text: BTreeMap::new(), bytes: 0, uses: 0 };
        for pattern in ["a", "b", "a", "c"] {
            if shared.get(pattern).is_none() {
                shared.add(pattern, shared_pattern(pattern), MAX_SHARED_BYTES / 2);
            }
        }
        assert_eq!(["a", "b", "c"].map(|pattern| shared.get(pattern).is_some()), [true, false, true]);
        assert_eq!(shared.bytes, MAX_SHARED_BYTES);
    }

    #[test]
    fn only_written_patterns_may_repeat_a_unicode_class_often() {
        let tag = r"^[\p{L}\p{Z}\p{N}_.:/=+\-@]{0,256}$";
        assert!(compile_pattern(tag).expect("within the limit").is_match("größe: 5"));
        compile_limited(tag, MAX_RUN_TIME_BYTES).expect_err("too large");
    }
}
