//! The minor versions of Kubernetes that have a type or a field.

use steersman_domain::KubernetesVersion;

/// A range of minor versions, with both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Minors {
    first: u16,
    last: u16,
}

impl Minors {
    pub(super) const ALL: Minors = Minors { first: 0, last: u16::MAX };
    const NONE: Minors = Minors { first: u16::MAX, last: 0 };

    /// Parses `35-36`, where either end may be missing.
    fn parse(text: &str) -> Option<Minors> {
        let (first, last) = text.split_once('-')?;
        Some(Minors {
            first: if first.is_empty() { 0 } else { first.parse().ok()? },
            last: if last.is_empty() { u16::MAX } else { last.parse().ok()? },
        })
    }

    pub(crate) fn contains(self, version: KubernetesVersion) -> bool {
        (self.first..=self.last).contains(&version.minor())
    }

    /// Returns whether the range begins with a version or before it.
    pub(super) fn has_begun(self, version: KubernetesVersion) -> bool {
        self.first <= version.minor()
    }
}

/// The versions that have a field, and those that require it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lifetime {
    pub(crate) present: Minors,
    pub(crate) required: Minors,
}

impl Lifetime {
    pub(super) const ALWAYS_OPTIONAL: Lifetime = Lifetime { present: Minors::ALL, required: Minors::NONE };

    /// Reads the flags `in` and `required` of a row of the table. Returns `None` if one is malformed.
    pub(super) fn from_flags(flags: &str) -> Option<Lifetime> {
        let mut lifetime = Lifetime::ALWAYS_OPTIONAL;
        for flag in flags.split(' ') {
            match flag.split_once('=').unwrap_or((flag, "-")) {
                ("in", range) => lifetime.present = Minors::parse(range)?,
                ("required", range) => lifetime.required = Minors::parse(range)?,
                _ => {}
            }
        }
        Some(lifetime)
    }
}
