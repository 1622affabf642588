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
    /// The earlier spans in which it was not current: the start, the end, and the kinds that it missed or `anything`.
    pub gaps: Vec<(Time, Time, String)>,
}

impl Coverage {
    /// Returns why the mirror has nothing of a collection.
    pub fn refusal(&self, collection: &Collection) -> Option<String> {
        if let Some(reason) = self.unseen.get(&collection.within("")) {
            return Some(reason.clone());
        }
        if self.namespaces.is_empty() {
            return None;
        }
        match collection.namespace() {
            "" => self.refusal_in_every_namespace(collection),
            own if self.namespaces.iter().any(|namespace| namespace == own) => self.unseen.get(collection).cloned(),
            _ => Some(self.confinement()),
        }
    }

    /// Returns the reason of the last namespace, if the mirror can read the kind in none of its namespaces.
    fn refusal_in_every_namespace(&self, collection: &Collection) -> Option<String> {
        let mut last_reason = None;
        for namespace in &self.namespaces {
            last_reason = Some(self.unseen.get(&collection.within(namespace))?);
        }
        last_reason.cloned()
    }

    fn confinement(&self) -> String {
        format!("the mirror has only the namespaces {}", self.namespaces.join(", "))
    }

    /// Returns the reasons why the mirror's objects in a collection may be incomplete or out of date.
    pub fn caveats(&self, collection: &Collection, is_namespaced: bool) -> Vec<String> {
        let mut caveats = Vec::new();
        for (flawed, reason) in self.flaws.iter().chain(&self.unseen) {
            if overlap(collection, flawed) {
                caveats.push(format!("{}: {reason}", flawed.key().qualified_plural()));
            }
        }
        if is_namespaced && collection.namespace().is_empty() && !self.namespaces.is_empty() {
            caveats.push(self.confinement());
        }
        caveats
    }

    /// Returns why the mirror's state of a time, or of the present, is older than that.
    pub fn staleness(&self, at: Option<Time>) -> Option<String> {
        if let Some(reason) = &self.lost
            && at.is_none_or(|at| at > self.seen)
        {
            return Some(format!("showing the state as of {}: {reason}", self.seen));
        }
        let at = at?;
        let (from, to, what) = self.gaps.iter().find(|(from, to, _)| *from < at && at < *to)?;
        Some(format!(
            "the mirror did not record {what} from {from} to {to}: changes made during that gap appear as if they happened at its end"
        ))
    }
}

/// Returns whether an object can belong to both collections.
fn overlap(one: &Collection, other: &Collection) -> bool {
    let is_same_kind = one.within("") == other.within("");
    is_same_kind && (one.namespace().is_empty() || other.namespace().is_empty() || one == other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::{Key, Kind};

    fn secrets(namespace: &str) -> Collection {
        Collection::of(&Key::new(Kind::Secret, namespace, ""))
    }

    fn refusals(coverage: &Coverage) -> [bool; 4] {
        ["", "a", "b", "c"].map(|namespace| coverage.refusal(&secrets(namespace)).is_some())
    }

    #[test]
    fn a_collection_is_refused_only_if_no_part_of_it_is_seen() {
        let mut coverage = Coverage { namespaces: vec!["a".into(), "b".into()], ..Coverage::default() };
        coverage.unseen.insert(secrets("a"), "forbidden".into());
        assert_eq!(refusals(&coverage), [false, true, false, true]);
        assert_eq!(
            coverage.caveats(&secrets(""), true),
            ["secrets: forbidden", "the mirror has only the namespaces a, b"]
        );
        assert_eq!(coverage.caveats(&secrets("b"), true), [""; 0]);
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
