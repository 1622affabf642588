//! The parts and times of a cluster that a mirror has seen.

use crate::reader::Collection;
use std::collections::BTreeMap;
use steersman_domain::{Str, Time};

/// The parts and times of a cluster that a mirror has seen.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Coverage {
    /// The context or the files that it mirrors.
    pub source: String,
    /// The namespaces that it mirrors; empty for all.
    pub namespaces: Vec<Str>,
    /// The collections that it cannot read, with the reason.
    pub unseen: BTreeMap<Collection, String>,
    /// The collections that are incomplete or behind, with the reason.
    pub flaws: BTreeMap<Collection, String>,
    /// The last time at which it was current.
    pub seen: Time,
    /// The reason why it is not current now.
    pub lost: Option<String>,
    /// The earlier times in which it was not: start, end, and the kinds or `anything`.
    pub gaps: Vec<(Time, Time, String)>,
}

impl Coverage {
    /// Returns why the mirror has nothing of a collection.
    pub fn refusal(&self, collection: &Collection) -> Option<String> {
        let reason = |namespace: &str| self.unseen.get(&collection.within(namespace)).cloned();
        reason("").or_else(|| match collection.namespace() {
            _ if self.namespaces.is_empty() => None,
            "" => self.namespaces.iter().map(|namespace| reason(namespace)).collect::<Option<Vec<_>>>()?.pop(),
            own if self.namespaces.iter().any(|namespace| namespace == own) => reason(own),
            _ => Some(self.confinement()),
        })
    }

    fn confinement(&self) -> String {
        format!("the mirror has only the namespaces {}", self.namespaces.join(", "))
    }

    /// Returns the reasons to doubt the mirror's objects of a kind with or without namespaces.
    pub fn doubts(&self, collection: &Collection, is_namespaced: bool) -> Vec<String> {
        let is_wide = collection.namespace().is_empty();
        let concerns = |other: &Collection| {
            other.within("") == collection.within("")
                && (is_wide || other.namespace().is_empty() || other == collection)
        };
        let flaws = self.flaws.iter().chain(&self.unseen).filter(|(other, _)| concerns(other));
        let mut doubts: Vec<String> =
            flaws.map(|(other, why)| format!("{}: {why}", other.key().qualified_plural())).collect();
        doubts.extend((is_wide && is_namespaced && !self.namespaces.is_empty()).then(|| self.confinement()));
        doubts
    }

    /// Returns why the mirror's state of a time, or of the present, is older than that.
    pub fn staleness(&self, at: Option<Time>) -> Option<String> {
        let current = self.lost.as_ref().filter(|_| at.is_none_or(|at| at > self.seen));
        let current = current.map(|why| format!("this is the state of {}: {why}", self.seen));
        current.or_else(|| {
            let (from, to, what) =
                self.gaps.iter().find(|(from, to, _)| at.is_some_and(|at| *from < at && at < *to))?;
            Some(format!("the mirror did not record {what} from {from} to {to}: it dates those changes at the end"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::{Key, Kind};

    fn secrets(namespace: &str) -> Collection {
        Collection::of(&Key::new(Kind::Secret, namespace, ""))
    }

    #[test]
    fn a_collection_is_refused_only_if_no_part_of_it_is_seen() {
        let mut coverage = Coverage { namespaces: vec!["a".into(), "b".into()], ..Coverage::default() };
        coverage.unseen.insert(secrets("a"), "forbidden".into());
        let refusals = |coverage: &Coverage| ["", "a", "b", "c"].map(|it| coverage.refusal(&secrets(it)).is_some());
        assert_eq!(refusals(&coverage), [false, true, false, true]);
        assert_eq!(
            coverage.doubts(&secrets(""), true),
            ["secrets: forbidden", "the mirror has only the namespaces a, b"]
        );
        assert_eq!(coverage.doubts(&secrets("b"), true), [""; 0]);
        coverage.unseen.insert(secrets("b"), "forbidden".into());
        assert_eq!(refusals(&coverage), [true; 4]);
    }

    #[test]
    fn times_in_a_gap_and_after_the_loss_are_stale() {
        let time = Time::from_secs;
        let gaps = vec![(time(10), time(20), "pods".into())];
        let coverage = Coverage { seen: time(30), lost: Some("refused".into()), gaps, ..Coverage::default() };
        assert_eq!([5, 15, 25, 35].map(|at| coverage.staleness(Some(time(at))).is_some()), [false, true, false, true]);
        assert!(coverage.staleness(None).is_some());
        assert_eq!(Coverage { lost: None, ..coverage }.staleness(None), None);
    }
}
