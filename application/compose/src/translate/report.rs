//! The messages of a translation.

use crate::model::Place;

/// A key that does not have its effect, with the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{place}: {message}")]
#[non_exhaustive]
pub struct Problem {
    pub place: Place,
    pub message: String,
}

/// The keys without whose effect a project would not work, in the order of their lines.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", lines(.problems))]
#[non_exhaustive]
pub struct Refusal {
    pub problems: Vec<Problem>,
}

fn lines(problems: &[Problem]) -> String {
    problems.iter().map(Problem::to_string).collect::<Vec<_>>().join("\n")
}

/// The problems so far. The translation goes on after each, so that one run shows all.
#[derive(Debug, Default)]
pub(super) struct Report {
    warnings: Vec<Problem>,
    errors: Vec<Problem>,
}

impl Report {
    /// Reports a key without which the application is likely to work.
    pub(super) fn warn(&mut self, place: &Place, message: impl Into<String>) {
        self.warnings.push(Problem { place: place.clone(), message: message.into() });
    }

    /// Reports a key that prevents the translation.
    pub(super) fn refuse(&mut self, place: &Place, message: impl Into<String>) {
        self.errors.push(Problem { place: place.clone(), message: message.into() });
    }

    pub(super) fn append(&mut self, other: &mut Report) {
        self.warnings.append(&mut other.warnings);
        self.errors.append(&mut other.errors);
    }

    /// Returns the warnings, unless there is an error.
    pub(super) fn finish(self) -> Result<Vec<Problem>, Refusal> {
        if self.errors.is_empty() {
            Ok(distinct(self.warnings))
        } else {
            Err(Refusal { problems: distinct(self.errors) })
        }
    }
}

/// Sorts problems. A key below an anchor has the same problem in every service that uses the anchor.
fn distinct(mut problems: Vec<Problem>) -> Vec<Problem> {
    problems.sort();
    problems.dedup();
    problems
}
