//! Quoting for the commands that messages suggest.

/// Quotes a word for a shell.
pub fn shell_quote(word: &str) -> String {
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Returns whether a character has no special meaning in a shell.
fn is_plain(char: char) -> bool {
    char.is_ascii_alphanumeric() || "/._-+:@%,=".contains(char)
}
