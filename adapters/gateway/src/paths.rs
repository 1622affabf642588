//! Request paths in reports. A path comes from a client, and can contain a token.

/// The length of a path in a report. It shows the mistake in a rule.
const MAX_PATH_CHARACTERS: usize = 48;
/// A segment of this length may be a token, as in the URL of a webhook. The reported path ends before it.
const MIN_TOKEN: usize = 16;

/// Returns the start of a path, with `_` for each character that a terminal or a chat might interpret.
pub(crate) fn printable(path: &str) -> String {
    // The parameters after a semicolon can have the ID of a session.
    let path = path.split_once(';').map_or(path, |(start, _)| start);
    let words = path.split_inclusive('/').take_while(|segment| segment.trim_end_matches('/').len() < MIN_TOKEN);
    let start: String = words.flat_map(str::chars).take(MAX_PATH_CHARACTERS).map(plain).collect();
    if start.chars().count() < path.chars().count() { start + "…" } else { start }
}

/// Replaces an unusual character with an underscore.
fn plain(it: char) -> char {
    if it.is_ascii_alphanumeric() || "/.-_%".contains(it) { it } else { '_' }
}
