//! The paths of requests. Rules match a canonical form, without escapes and repeated slashes, so that no spelling of
//! a path avoids the rule that protects it. Backends get the spelling of the client.

use super::rule::{PathChange, PathMatch};
use super::variables::{Variables, substitute};
use std::borrow::Cow;
use std::fmt::Write as _;

/// The characters that need no escape in a path, besides the unreserved ones.
const ALLOWED_IN_PATH: &[u8] = b"/!$'()*,:@;=&+";
/// The characters that need no escape in the value of a parameter.
const ALLOWED_IN_VALUE: &[u8] = b"/!$'()*,:@=";

/// A byte of a canonical path.
struct Decoded {
    byte: u8,
    /// The offset in the client's spelling at which the byte, or its escape, starts.
    offset: usize,
}

/// Returns the bytes of the canonical form of a path.
fn decode(path: &str) -> impl Iterator<Item = Decoded> {
    let raw = path.as_bytes();
    let mut next = 0;
    let mut is_after_slash = false;
    std::iter::from_fn(move || {
        while next < raw.len() {
            let offset = next;
            let (byte, length) = match leading_escape(&raw[offset..]) {
                Some(byte) => (byte, 3),
                None => (raw[offset], 1),
            };
            next += length;
            let is_repeated_slash = is_after_slash && byte == b'/';
            is_after_slash = byte == b'/';
            if !is_repeated_slash {
                return Some(Decoded { byte, offset });
            }
        }
        None
    })
}

/// Returns the byte for an escape such as `%2F`, if a text starts with a valid escape.
fn leading_escape(text: &[u8]) -> Option<u8> {
    let [b'%', high, low, ..] = *text else { return None };
    let value = char::from(high).to_digit(16)? * 16 + char::from(low).to_digit(16)?;
    u8::try_from(value).ok()
}

/// Returns the canonical form of a path.
pub fn canonical(path: &str) -> Cow<'_, [u8]> {
    if path.contains('%') || path.contains("//") {
        decode(path).map(|decoded| decoded.byte).collect()
    } else {
        Cow::Borrowed(path.as_bytes())
    }
}

/// Returns whether a canonical path has a segment that a backend may resolve to another path: `.` or `..`, also
/// after a backslash or before a semicolon.
pub fn has_dot_segment(path: &[u8]) -> bool {
    let mut segments = path.split(|byte| matches!(byte, b'/' | b'\\'));
    segments.any(|segment| matches!(segment, b"." | b".." | [b'.', b'.', b';', ..] | [b'.', b';', ..]))
}

/// Returns a path after a change. `matched` is the condition that the path has met.
pub fn changed(path: &str, matched: &PathMatch, change: &PathChange) -> String {
    let changed = match (change, matched) {
        (PathChange::Prefix(new), PathMatch::Prefix(old)) => replace_prefix(path, old, new),
        (PathChange::Template(template), _) => fill_template(path, matched, template, |_| None),
        (PathChange::Full(new) | PathChange::Prefix(new), _) => new.to_string(),
    };
    if changed.starts_with('/') { changed } else { format!("/{changed}") }
}

/// Returns the target of a rewrite, with the groups of the pattern that the path has met and the variables of nginx.
/// The result is a URL if the template [is one](is_url), and else a path.
pub fn rewritten(path: &str, matched: &PathMatch, template: &str, variables: &Variables<'_>) -> String {
    let filled = fill_template(path, matched, template, |name| variables.get(name));
    if is_url(template) || filled.starts_with('/') { filled } else { format!("/{filled}") }
}

/// Returns whether the target of a rewrite is a URL, to which nginx redirects the client.
pub fn is_url(template: &str) -> bool {
    ["http://", "https://", "$scheme://"].iter().any(|start| template.starts_with(start))
}

/// Replaces the prefix of a path. The rest of the path keeps the client's spelling.
fn replace_prefix(path: &str, old: &str, new: &str) -> String {
    let prefix_length = canonical(old.trim_end_matches('/')).len();
    let rest = decode(path).nth(prefix_length).and_then(|first| path.get(first.offset..));
    match rest {
        Some(rest) => format!("{}{rest}", new.trim_end_matches('/')),
        None => new.to_owned(),
    }
}

/// Replaces each `$` and the digit after it by that group of the pattern, and other names by `variable`. A group that
/// has not matched is empty.
fn fill_template<'a>(
    path: &str,
    matched: &PathMatch,
    template: &str,
    variable: impl Fn(&str) -> Option<Cow<'a, str>>,
) -> String {
    // As in nginx, only a path without these characters can add its own parameters to the query.
    let kept_in_query = if path.contains(['%', '+']) { ALLOWED_IN_VALUE } else { ALLOWED_IN_PATH };
    let path = canonical(path);
    let groups = match matched {
        PathMatch::Pattern(pattern, _) => Some(pattern.groups(&path)),
        PathMatch::Exact(_) | PathMatch::Prefix(_) => None,
    };
    let (new_path, query) = template.split_at(template.find('?').unwrap_or(template.len()));
    let mut filled = String::new();
    for (part, kept) in [(new_path, ALLOWED_IN_PATH), (query, kept_in_query)] {
        filled += &substitute(part, |name| {
            let Ok(number) = name.parse() else { return variable(name) };
            let mut escaped = String::new();
            if let Some(group) = groups.as_ref().and_then(|groups| groups.get_group(number)) {
                escape(&path[group.range()], kept, &mut escaped);
            }
            Some(escaped.into())
        });
    }
    filled
}

/// Appends bytes with an escape for each that is neither unreserved nor in `kept`.
pub fn escape(bytes: &[u8], kept: &[u8], text: &mut String) {
    for byte in bytes {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(byte) || kept.contains(byte) {
            text.push(char::from(*byte));
        } else {
            let _cannot_fail = write!(text, "%{byte:02X}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_have_one_form() {
        for path in ["/admin/x", "//admin///x", "/%61dmin%2Fx", "/admin%2f/x"] {
            assert_eq!(&*canonical(path), b"/admin/x", "{path}");
        }
        assert_eq!(&*canonical("/100%/%2"), b"/100%/%2");
        for path in ["/a/../b", "/a/%2e%2E/b", "/a/..%2Fb", "/a\\..\\b", "/a/..;x/b", "/."] {
            assert!(has_dot_segment(&canonical(path)), "{path}");
        }
        assert!(!has_dot_segment(b"/.well-known/a..b/..."));
    }

    #[test]
    fn changes_keep_the_escapes_of_the_rest() {
        for (path, old, new, expected) in [
            ("/foo/bar", "/foo", "/xyz", "/xyz/bar"),
            ("/foo/bar", "/foo/", "/xyz/", "/xyz/bar"),
            ("/foo", "/foo", "", "/"),
            ("/foo/", "/foo", "/xyz", "/xyz/"),
            ("/bar", "/", "/xyz", "/xyz/bar"),
            ("//f%6Fo/a%2Fb", "/foo", "/", "/a%2Fb"),
        ] {
            assert_eq!(changed(path, &PathMatch::Prefix(old.into()), &PathChange::Prefix(new.into())), expected);
        }
        let pattern = PathMatch::Pattern("^/api(/|$)(.*)".to_owned().try_into().unwrap(), 0);
        assert_eq!(changed("/api/a%20b%3F", &pattern, &PathChange::Template("/v1/$2".into())), "/v1/a%20b%3F");
        let into_query = PathChange::Template("/$2?q=$2".into());
        assert_eq!(changed("/api/a%26b+c", &pattern, &into_query), "/a&b+c?q=a%26b%2Bc");
        assert_eq!(changed("/api/a&b=1", &pattern, &into_query), "/a&b=1?q=a&b=1");
    }
}
