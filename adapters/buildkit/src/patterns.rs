//! Path patterns, as in `.dockerignore`.
//!
//! These patterns decide whether a variables file reaches an image, so they must match exactly what the builder matches.
//! Glob libraries differ from Docker: they treat `**.go` as `*.go`, and `{a,b}` as a choice.

use regex::Regex;
use std::path::Path;

/// A pattern with a syntax error.
#[derive(Debug, thiserror::Error)]
#[error("the pattern {0:?} is malformed: escape a literal bracket as \\[")]
pub struct InvalidPattern(String);

/// A list of patterns, of which the last that matches a path or one of its parents decides.
#[derive(Debug, Default)]
pub struct Patterns(Vec<Pattern>);

#[derive(Debug)]
struct Pattern {
    /// True if the pattern begins with `!`.
    is_exception: bool,
    /// The text before the first wildcard.
    prefix: String,
    is_literal: bool,
    regex: Regex,
}

impl Patterns {
    /// Reads the lines of an ignore file, and skips empty ones and comments.
    ///
    /// # Errors
    /// When a pattern is malformed.
    pub fn new<'a>(lines: impl IntoIterator<Item = &'a str>) -> Result<Self, InvalidPattern> {
        Self::of(lines.into_iter().filter(|line| !line.starts_with('#') && !line.trim().is_empty()))
    }

    /// Like [`Self::new`], for a list in which `#` is an ordinary character.
    pub(crate) fn of<'a>(lines: impl IntoIterator<Item = &'a str>) -> Result<Self, InvalidPattern> {
        let mut patterns = Vec::new();
        for line in lines {
            let exception = line.trim().strip_prefix('!');
            let glob = clean(exception.unwrap_or(line).trim());
            let regex = Regex::new(&format!("(?s)^{}(?:/.*)?$", to_regex(&glob)));
            let prefix = glob.split(['*', '?', '[', '\\']).next().unwrap_or_default().to_owned();
            patterns.push(Pattern {
                is_exception: exception.is_some(),
                is_literal: prefix == glob,
                prefix,
                regex: regex.map_err(|_| InvalidPattern(line.to_owned()))?,
            });
        }
        Ok(Patterns(patterns))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the list selects a relative path.
    pub fn matches(&self, path: &Path) -> bool {
        let path = path.to_string_lossy();
        self.0.iter().rfind(|pattern| pattern.regex.is_match(&path)).is_some_and(|pattern| !pattern.is_exception)
    }

    /// Returns whether an exception without wildcards, such as `!.env`, asks for exactly this relative path.
    pub fn excepts_by_name(&self, path: &Path) -> bool {
        let is_named =
            |pattern: &Pattern| pattern.is_exception && pattern.is_literal && Path::new(&pattern.prefix) == path;
        self.0.iter().any(is_named)
    }

    /// Returns whether the list may select something inside a directory that it does not select itself.
    pub(crate) fn may_match_inside(&self, directory: &Path) -> bool {
        let inside = format!("{}/", directory.display());
        self.0.iter().filter(|pattern| !pattern.is_exception).any(|pattern| {
            pattern.prefix.starts_with(&inside) || !pattern.is_literal && inside.starts_with(&pattern.prefix)
        })
    }

    /// Returns whether the list selects a directory with everything in it, so that the directory need not be read.
    pub fn matches_whole(&self, directory: &Path) -> bool {
        let inside = format!("{}/", directory.display());
        for pattern in self.0.iter().rev() {
            if pattern.is_exception {
                if pattern.prefix.starts_with(&inside) || inside.starts_with(&pattern.prefix) {
                    return false;
                }
            } else if pattern.regex.is_match(inside.trim_end_matches('/')) {
                return true;
            }
        }
        false
    }
}

/// Removes `.`, `..` and the slashes at both ends.
fn clean(glob: &str) -> String {
    let mut parts = Vec::new();
    for part in glob.split('/') {
        match part {
            "" | "." => {}
            ".." if !parts.is_empty() => _ = parts.pop(),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

fn to_regex(glob: &str) -> String {
    let mut regex = String::new();
    let mut chars = glob.chars().peekable();
    let mut is_in_class = false;
    while let Some(char) = chars.next() {
        match char {
            '\\' => regex.push_str(&regex::escape(&chars.next().unwrap_or('\\').to_string())),
            '[' if !is_in_class => {
                is_in_class = true;
                regex.push(char);
            }
            ']' if is_in_class => {
                is_in_class = false;
                regex.push(char);
            }
            '-' | '^' if is_in_class => regex.push(char),
            '*' if !is_in_class && chars.peek() == Some(&'*') => {
                chars.next();
                regex.push_str(if chars.next_if_eq(&'/').is_some() { "(?:.*/)?" } else { ".*" });
            }
            '*' if !is_in_class => regex.push_str("[^/]*"),
            '?' if !is_in_class => regex.push_str("[^/]"),
            _ => regex.push_str(&regex::escape(&char.to_string())),
        }
    }
    regex
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_dockerignore() {
        for (lines, matching, other) in [
            ("node_modules/", "node_modules/a/b.js", "src/node_modules"),
            ("./dist", "dist", "distant"),
            ("/*.log", "a.log", "logs/a.log"),
            ("**/*.log", "a.log", "a.logs"),
            ("a/**/z", "a/b/c/z", "a/bz"),
            ("**.go", "cmd/main.go", "go"),
            ("temp?", "temp1/x", "temp"),
            ("*.py[c-o]", "a.pyc", "a.pyx"),
            ("[^a]", "b", "a"),
            (r"\[id\]/(a)+.tsx", "[id]/(a)+.tsx", "i/a.tsx"),
            ("*.md\n!README*.md\nREADME-old.md", "README-old.md", "README.md"),
            ("my files \r\n\r\n# a\r\n", "my files/a", "# a"),
        ] {
            let patterns = Patterns::new(lines.lines()).unwrap();
            assert!(patterns.matches(Path::new(matching)), "{lines:?} and {matching}");
            assert!(!patterns.matches(Path::new(other)), "{lines:?} and {other}");
        }
        assert!(Patterns::new(["a["]).unwrap_err().to_string().contains(r#""a[" is malformed"#));
    }

    #[test]
    fn a_directory_is_skipped_unless_an_exception_may_be_in_it() {
        let patterns = Patterns::new(["*", "!src/*.py", "!docs", "docs/old"]).unwrap();
        let skipped = ["target", "src", "docs", "docs/old"].map(|dir| patterns.matches_whole(Path::new(dir)));
        assert_eq!(skipped, [true, false, false, true]);
    }
}
