//! Expected differences with their reasons, as lines of the form `KIND FIELD REASON`. `*` matches
//! every kind, and a field includes all fields below it.

use std::cell::Cell;

/// An expected difference.
#[derive(Debug)]
pub(crate) struct Exception {
    kind: &'static str,
    field: &'static str,
    used: Cell<bool>,
}

impl Exception {
    /// Returns whether it matches a field of a kind, and records the match.
    pub(crate) fn covers(&self, kind: &str, field: &str) -> bool {
        let below = |rest: &str| rest.is_empty() || rest.starts_with(['.', '[']);
        let covers = (self.kind == "*" || self.kind == kind) && field.strip_prefix(self.field).is_some_and(below);
        self.used.set(self.used.get() || covers);
        covers
    }

    /// Returns its kind and field if it never matched.
    pub(crate) fn unused(&self) -> Option<String> {
        (!self.used.get()).then(|| format!("{} {}", self.kind, self.field))
    }
}

/// Parses the list; lines that start with `#` are comments.
///
/// # Panics
/// When a line has no reason.
pub(crate) fn read(text: &'static str) -> Vec<Exception> {
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| {
            let mut words = line.split_whitespace();
            let kind = words.next();
            let field = words.next();
            let reason = words.next();
            match (kind, field, reason) {
                (Some(kind), Some(field), Some(_)) => Exception { kind, field, used: Cell::new(false) },
                _ => panic!("an exception is `KIND FIELD REASON`, not {line:?}"),
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exception_covers_its_field_and_all_below() {
        let read = read("# comment\n* metadata.uid chosen by the server\nPod status set by controllers\n");
        let covered = |kind, field| read.iter().any(|exception| exception.covers(kind, field));
        assert!(covered("Node", "metadata.uid") && covered("Pod", "status.phase") && covered("Pod", "status"));
        assert!(!covered("Node", "status.phase") && !covered("Pod", "statuses") && !covered("Pod", "metadata.uids"));
        assert_eq!(read.iter().filter_map(Exception::unused).count(), 0);
    }
}
