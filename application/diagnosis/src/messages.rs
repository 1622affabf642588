//! Reads the messages of other programs, such as kubelets, schedulers and registries, which have no fixed form.

/// A failure that is recognized by the words of a message.
pub(crate) struct KnownFailure {
    /// The message contains one of these phrases, which are in lower case.
    pub(crate) phrases: &'static [&'static str],
    pub(crate) reason: &'static str,
    pub(crate) cause: &'static str,
    pub(crate) remedy: &'static str,
}

/// Returns the first of the failures that a message mentions.
pub(crate) fn recognize<'f>(message: &str, failures: &'f [KnownFailure]) -> Option<&'f KnownFailure> {
    failures.iter().find(|failure| mentions(message, failure.phrases))
}

/// Returns whether a text contains one of the phrases, whatever its case. The phrases must be in lower case.
pub(crate) fn mentions(text: &str, phrases: &[&str]) -> bool {
    let text = text.to_lowercase();
    phrases.iter().any(|phrase| text.contains(phrase))
}

/// Returns the text in double quotes that follows a phrase.
pub(crate) fn quoted_after<'m>(message: &'m str, phrase: &str) -> Option<&'m str> {
    let (_, rest) = message.split_once(phrase)?;
    // Structured logs put a backslash before each quote.
    let rest = rest.trim_start_matches([' ', '\\']).strip_prefix('"')?;
    let (quoted, _) = rest.split_once('"')?;
    Some(quoted.trim_end_matches('\\'))
}

/// Returns the word that follows a phrase.
pub(crate) fn word_after<'m>(message: &'m str, phrase: &str) -> Option<&'m str> {
    let (_, rest) = message.split_once(phrase)?;
    rest.split([' ', ',', ':']).next()
}

/// Returns the part of a message before a phrase, or the whole message if it lacks the phrase.
pub(crate) fn before<'m>(message: &'m str, phrase: &str) -> &'m str {
    message.split_once(phrase).map_or(message, |(start, _)| start)
}

/// Returns the part of a message after a phrase, or the whole message if it lacks the phrase.
pub(crate) fn after<'m>(message: &'m str, phrase: &str) -> &'m str {
    message.split_once(phrase).map_or(message, |(_, rest)| rest)
}

/// Returns the last quotation in a line, which is usually what the line complains about. A quotation of fewer than 3
/// bytes occurs in a setting by chance, and one of more than 100 is a sentence.
pub(crate) fn last_quoted(line: &str) -> Option<&str> {
    let end = line.rfind(['"', '\''])?;
    let start = line[..end].rfind(&line[end..=end])?;
    Some(line[start + 1..end].trim_end_matches('\\')).filter(|word| (3..=100).contains(&word.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_quotation_is_the_subject() {
        assert_eq!(last_quoted(r#"connection to "db" failed: database "shop" does not exist"#), Some("shop"));
        assert_eq!(last_quoted("can't open 'app.ini'"), Some("app.ini"));
        assert_eq!(last_quoted("can't connect"), None);
        assert_eq!(last_quoted(r#""GET / HTTP/1.1" 500 "-""#), None);
    }
}
