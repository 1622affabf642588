//! Escaping for commands and environment values, in which a node expands variables.

use steersman_domain::Str;

/// Escapes the dollar signs that a node would interpret: it expands `$(NAME)`, and turns `$$` into `$`.
pub(super) fn literal(text: &str) -> Str {
    let mut escaped = String::with_capacity(text.len());
    let mut chars = text.chars().peekable();
    while let Some(char) = chars.next() {
        escaped.push(char);
        if char == '$' && matches!(chars.peek(), Some('$' | '(')) {
            escaped.push('$');
        }
    }
    escaped.into()
}

pub(super) fn literals(words: &[String]) -> Vec<Str> {
    words.iter().map(String::as_str).map(literal).collect()
}
