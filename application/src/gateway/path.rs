//! The paths of requests. Rules match a canonical form, without escapes and repeated slashes, so that no spelling of
//! a path avoids the rule that protects it. Backends get the spelling of the client.

use super::rule::{PathChange, PathMatch};
use std::borrow::Cow;
use std::fmt::Write as _;

/// Returns each canonical byte with the offset at which its spelling starts.
fn bytes(path: &str) -> impl Iterator<Item = (usize, u8)> {
    let raw = path.as_bytes();
    let mut next = 0;
    let decoded = std::iter::from_fn(move || {
        let at = next;
        let digit = |offset: usize| char::from(*raw.get(at + offset)?).to_digit(16);
        let (byte, length) = match (*raw.get(at)?, digit(1).zip(digit(2))) {
            (b'%', Some((high, low))) => (u8::try_from(high * 16 + low).ok()?, 3),
            (byte, _) => (byte, 1),
        };
        next += length;
        Some((at, byte))
    });
    let mut previous = 0;
    decoded.filter(move |(_, byte)| std::mem::replace(&mut previous, *byte) != b'/' || *byte != b'/')
}

/// Returns the canonical form of a path.
pub fn canonical(path: &str) -> Cow<'_, [u8]> {
    match path.contains('%') || path.contains("//") {
        true => bytes(path).map(|(_, byte)| byte).collect(),
        false => Cow::Borrowed(path.as_bytes()),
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
        (PathChange::Prefix(new), PathMatch::Prefix(old)) => {
            let length = canonical(old.trim_end_matches('/')).len();
            let rest = bytes(path).nth(length).map_or("", |(at, _)| path.get(at..).unwrap_or_default());
            match rest {
                "" => new.to_string(),
                _ => format!("{}{rest}", new.trim_end_matches('/')),
            }
        }
        (PathChange::Template(template), PathMatch::Pattern(pattern, _)) => {
            let path = canonical(path);
            let groups = pattern.0.captures(&path);
            let mut parts = template.split('$');
            let mut changed = parts.next().unwrap_or_default().to_owned();
            for part in parts {
                let number = part.get(..1).and_then(|digit| digit.parse().ok());
                let group = number.and_then(|number| groups.as_ref()?.get(number));
                escape(group.map_or(&[], |group| group.as_bytes()), b"/!$'()*,:@;=&+", &mut changed);
                changed.push_str(part.get(1..).unwrap_or_default());
            }
            changed
        }
        (PathChange::Full(new) | PathChange::Prefix(new) | PathChange::Template(new), _) => new.to_string(),
    };
    if changed.starts_with('/') { changed } else { format!("/{changed}") }
}

/// Appends bytes with an escape for each that is neither unreserved nor in `kept`.
pub fn escape(bytes: &[u8], kept: &[u8], text: &mut String) {
    for byte in bytes {
        match byte.is_ascii_alphanumeric() || b"-._~".contains(byte) || kept.contains(byte) {
            true => text.push(char::from(*byte)),
            false => drop(write!(text, "%{byte:02X}")),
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
    }
}
