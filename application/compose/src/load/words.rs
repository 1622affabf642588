//! Splits a `command` or `entrypoint` that is written as one string.
//!
//! The rules are Docker's, and not quite those of a shell: `\n` and `\t` are a line break and a tab, `#` begins no
//! comment, and the command ends at an operator such as `&&`.

/// The words of a command.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Words {
    pub(crate) words: Vec<String>,
    /// The first character of the operator at which the command ended early.
    pub(crate) operator: Option<char>,
}

/// Returns `None` if a quote is not closed, or the text ends with a backslash.
pub(crate) fn split(text: &str) -> Option<Words> {
    let mut words = Vec::new();
    // An empty word, as from `""`, is not the same as no word.
    let mut word: Option<String> = None;
    // The character that ends the quotation in which the next character is.
    let mut closing: Option<char> = None;
    let mut operator = None;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match (closing, character) {
            (None | Some('"' | '`' | ')'), '\\') => word.get_or_insert_default().push(unescape(characters.next()?)),
            (Some('"'), '"') | (Some('\''), '\'') => closing = None,
            (None, '"' | '\'') => {
                closing = Some(character);
                word.get_or_insert_default();
            }
            (None, ' ' | '\t' | '\r' | '\n') => words.extend(word.take()),
            (None, ';' | '&' | '|' | '<' | '>') => {
                // The number in `2>` belongs to the operator.
                word.take_if(|word| character == '>' && word.starts_with(|first: char| first.is_ascii_digit()));
                operator = Some(character);
                break;
            }
            _ => {
                // A substitution is not run, but stays in one word with its delimiters.
                let word = word.get_or_insert_default();
                match (closing, character) {
                    (None, '`') => closing = Some('`'),
                    (None, '(') if word.ends_with('$') => closing = Some(')'),
                    (Some('`'), '`') | (Some(')'), ')') => closing = None,
                    _ => {}
                }
                word.push(character);
            }
        }
    }
    words.extend(word);
    closing.is_none().then_some(Words { words, operator })
}

fn unescape(character: char) -> char {
    match character {
        'n' => '\n',
        't' => '\t',
        other => other,
    }
}
