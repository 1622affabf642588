//! Measures how long nodes have had `NoExecute` taints. A taint stores when it was added by the
//! wall clock, which can be changed. After a taint is first observed here, its age grows by the
//! monotonic clock.

use crate::controllers::Moment;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::{Node, Str, Taint, Time};

/// An observed taint.
#[derive(Clone, Debug)]
struct TaintAge {
    key: Str,
    added: Time,
    /// Monotonic time of the first observation, and the age of the taint then.
    first_seen: (Duration, Duration),
}

/// Taint ages by node.
#[derive(Debug, Default)]
pub(super) struct TaintAges(BTreeMap<Str, Vec<TaintAge>>);

impl TaintAges {
    /// Returns the `NoExecute` taints of a node, with the time of each adjusted to the current wall
    /// clock.
    pub(super) fn of(&mut self, node: &Node, now: Moment) -> Vec<Taint> {
        let taints = || node.spec.taints.iter().filter(|taint| taint.effect == "NoExecute");
        if taints().next().is_none() {
            self.0.remove(&node.metadata.name);
            return Vec::new();
        }
        let known = self.0.remove(&node.metadata.name).unwrap_or_default();
        let mut ages = Vec::new();
        let aged = taints().map(|taint| {
            let Some(added) = taint.time_added else { return taint.clone() };
            let age = known.iter().find(|age| age.key == taint.key && age.added == added).cloned();
            let new = || TaintAge { key: taint.key.clone(), added, first_seen: (now.monotonic, now.time.since(added)) };
            let age = age.unwrap_or_else(new);
            let elapsed = age.first_seen.1 + now.monotonic.saturating_sub(age.first_seen.0);
            ages.push(age);
            let since = i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX);
            Taint { time_added: Some(Time::from_micros(now.time.micros().saturating_sub(since))), ..taint.clone() }
        });
        let aged: Vec<Taint> = aged.collect();
        self.0.insert(node.metadata.name.clone(), ages);
        aged
    }

    /// Drops the ages of a deleted node.
    pub(super) fn forget(&mut self, node: &str) {
        self.0.remove(node);
    }
}
