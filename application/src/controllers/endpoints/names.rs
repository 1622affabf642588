//! Services that select pods by a glob pattern for their names, in addition to the selector.

use steersman_domain::{Pod, Service};

/// On a Service: a pattern that selects pods by name, in addition to the selector. It supports the wildcards `*`, `?`
/// and `[…]`, as in file names.
const POD_NAMES: &str = "steersman.io/pod-names";

/// Returns whether a service selects by names.
pub(super) fn is_by_name(service: &Service) -> bool {
    service.metadata.annotations.get(POD_NAMES).is_some()
}

/// Returns whether the name of a pod matches the pattern of a service; without the annotation every
/// name matches.
pub(super) fn matches_name(service: &Service, pod: &Pod) -> bool {
    let glob = service.metadata.annotations.get(POD_NAMES);
    glob.is_none_or(|glob| matches(glob.as_bytes(), pod.metadata.name.as_bytes()))
}

/// Matches without recursion: after a mismatch the last `*` consumes one more character.
fn matches(glob: &[u8], name: &[u8]) -> bool {
    let mut at = 0;
    let mut seen = 0;
    let mut star = None;
    while seen < name.len() {
        if glob.get(at) == Some(&b'*') {
            star = Some((at, seen));
            at += 1;
        } else if let Some(length) = glob.get(at..).and_then(|rest| match_element(rest, name[seen])) {
            (at, seen) = (at + length, seen + 1);
        } else if let Some((from, taken)) = star {
            star = Some((from, taken + 1));
            (at, seen) = (from + 1, taken + 1);
        } else {
            return false;
        }
    }
    glob[at..].iter().all(|rest| *rest == b'*')
}

/// Returns the length of the pattern element if it matches this character, else `None`.
fn match_element(glob: &[u8], letter: u8) -> Option<usize> {
    match glob {
        [b'?', ..] => Some(1),
        [b'[', rest @ ..] => {
            let (negated, set) = if let [b'!', set @ ..] = rest { (true, set) } else { (false, rest) };
            // A leading `]` is a member of the set; a `[` without an end is a literal character.
            let Some(end) = set.iter().skip(1).position(|c| *c == b']').map(|end| end + 1) else {
                return (letter == b'[').then_some(1);
            };
            let length = 2 + usize::from(negated) + end;
            (set_contains(&set[..end], letter) != negated).then_some(length)
        }
        [literal, ..] => (*literal == letter).then_some(1),
        [] => None,
    }
}

fn set_contains(mut set: &[u8], letter: u8) -> bool {
    while let [first, rest @ ..] = set {
        if let [b'-', last, rest @ ..] = rest {
            if (*first..=*last).contains(&letter) {
                return true;
            }
            set = rest;
        } else if *first == letter {
            return true;
        } else {
            set = rest;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn globs_match_as_in_file_names() {
        for (glob, name, expected) in [
            ("rs-*", "rs-0", true),
            ("rs-*", "rs", false),
            ("*", "", true),
            ("*-1", "a-1-1", true),
            ("a*b*c", "aXbXbc", true),
            ("a*b*c", "aXbXb", false),
            ("rs-?", "rs-10", false),
            ("rs-[0-2]", "rs-2", true),
            ("rs-[0-2]", "rs-3", false),
            ("rs-[!0-2]", "rs-3", true),
            ("rs-[13]*", "rs-31", true),
            ("[", "[", true),
            ("[]]", "]", true),
            ("web", "web", true),
            ("web", "web2", false),
        ] {
            assert_eq!(matches(glob.as_bytes(), name.as_bytes()), expected, "{glob} {name}");
        }
    }
}
