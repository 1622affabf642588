//! The sources of the product as text. They are formatted by rustfmt, so a few rules about lines replace a parser.

use crate::run::{git, root};
use anyhow::{Context as _, Result};

/// A file of the product, without its unit tests.
pub(super) struct Source {
    /// The path from the root of the workspace.
    pub(super) path: String,
    text: String,
    /// The text without the lines that are comments.
    pub(super) code: String,
}

/// A constant whose value is a string literal.
pub(super) struct Constant<'a> {
    pub(super) name: &'a str,
    pub(super) value: String,
    /// The first paragraph of the doc comment, in one line.
    pub(super) summary: String,
}

/// Returns the Rust files of all crates that are not tests, including files that are not committed yet.
pub(super) fn product_sources() -> Result<Vec<Source>> {
    let listed = git(&["ls-files", "--cached", "--others", "--exclude-standard", "--deduplicate", "*/src/*.rs"])?;
    let mut sources = Vec::new();
    for path in listed.lines().filter(|path| !is_test(path)) {
        let file = root()?.join(path);
        // Git also lists a file whose deletion is not staged.
        if file.exists() {
            let text = std::fs::read_to_string(file).with_context(|| format!("cannot read {path}"))?;
            sources.push(Source::new(path, &text));
        }
    }
    Ok(sources)
}

fn is_test(path: &str) -> bool {
    path.ends_with("tests.rs") || path.split('/').any(|folder| folder == "tests")
}

impl Source {
    pub(super) fn new(path: &str, text: &str) -> Self {
        let text = text.split_once("\n#[cfg(test)]\nmod tests {").map_or(text, |(before, _)| before);
        let code: Vec<&str> = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        Source { path: path.to_owned(), text: text.to_owned(), code: code.join("\n") }
    }

    /// Returns the string constants that are declared on one line.
    pub(super) fn constants(&self) -> Vec<Constant<'_>> {
        let mut constants = Vec::new();
        let mut comment = Vec::new();
        for line in self.text.lines().map(str::trim) {
            if let Some(text) = line.strip_prefix("///") {
                comment.push(text.trim());
            } else if !line.starts_with("#[") {
                constants.extend(Constant::parse(line, &comment));
                comment.clear();
            }
        }
        constants
    }

    /// Returns the code that follows each occurrence of a text.
    pub(super) fn after(&self, start: &str) -> Vec<&str> {
        self.code.match_indices(start).map(|(at, start)| &self.code[at + start.len()..]).collect()
    }
}

impl<'a> Constant<'a> {
    fn parse(line: &'a str, comment: &[&str]) -> Option<Self> {
        let (name, rest) = line.split_once("const ")?.1.split_once(": ")?;
        let value = literal(rest.split_once("str = ")?.1)?;
        let paragraph: Vec<&str> = comment.iter().copied().take_while(|line| !line.is_empty()).collect();
        Some(Constant { name, value, summary: paragraph.join(" ") })
    }
}

/// Returns the value of the string literal at the start of some code. It knows the escapes of quotes, backslashes and
/// line ends.
pub(super) fn literal(code: &str) -> Option<String> {
    let mut chars = code.strip_prefix('"')?.chars();
    let mut value = String::new();
    loop {
        match chars.next()? {
            '"' => return Some(value),
            '\\' if chars.as_str().starts_with('\n') => chars = chars.as_str().trim_start().chars(),
            '\\' => value.push(chars.next()?),
            other => value.push(other),
        }
    }
}

/// Returns the arguments of a call, from the code that follows its opening parenthesis.
pub(super) fn arguments(code: &str) -> Vec<&str> {
    let mut arguments = Vec::new();
    let mut start = 0;
    let mut depth = 0;
    let mut is_in_string = false;
    let mut chars = code.char_indices();
    while let Some((at, char)) = chars.next() {
        match char {
            '\\' => _ = chars.next(),
            '"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            ',' | ')' if depth == 0 => {
                arguments.push(code[start..at].trim());
                start = at + 1;
                if char == ')' {
                    break;
                }
            }
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            _ => {}
        }
    }
    // A trailing comma leaves an empty argument.
    arguments.retain(|argument| !argument.is_empty());
    arguments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_end_only_at_commas_outside_of_strings_and_brackets() {
        let code = r#"&key(a, b), "one, \"two\")", &["x", "y"],
            ).remedy("z")"#;
        assert_eq!(arguments(code), ["&key(a, b)", r#""one, \"two\")""#, r#"&["x", "y"]"#]);
    }

    #[test]
    fn a_literal_may_continue_on_the_next_line() {
        assert_eq!(literal("\"a \\\"b\\\" \\\n    c\", d").unwrap(), "a \"b\" c");
        assert_eq!(literal("NAME"), None);
    }
}
