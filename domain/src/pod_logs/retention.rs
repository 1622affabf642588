//! Decides which retained runs a node deletes.
//!
//! When space is short, the namespace that uses the most loses its oldest run. A noisy namespace can therefore fill
//! whatever space the others leave, but cannot push out a namespace that uses less than it does.

use super::LogRun;
use crate::{MicroTime, Time, Uid};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The disk space that a run uses in addition to its text: a directory, a record, and the unused part of its log's last
/// block.
const OVERHEAD_BYTES: u64 = 12 * 1024;
/// The maximum number of runs that a node keeps. This bounds their inodes, their records in memory, and the size of a
/// run listing.
const MAX_RUNS: u64 = 5000;

/// How long a node keeps the logs of deleted pods and earlier container runs, and how much space they may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogRetention {
    /// How long logs are kept after the pod is deleted or the container restarts. Defaults to one week.
    pub age: Duration,
    /// The total size of the node's retained logs. Defaults to 1 GiB.
    pub bytes: u64,
}

impl Default for LogRetention {
    fn default() -> Self {
        LogRetention::new(Duration::from_secs(7 * 24 * 3600), 1 << 30)
    }
}

/// A run in a node's archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptRun {
    /// The run.
    pub run: LogRun,
    /// When the run was archived. Its age counts from this time.
    pub kept: MicroTime,
}

impl KeptRun {
    fn size(&self) -> u64 {
        self.run.bytes.saturating_add(OVERHEAD_BYTES)
    }
}

impl LogRetention {
    /// Creates a retention policy. If either value is zero, nothing is kept.
    pub fn new(age: Duration, bytes: u64) -> Self {
        LogRetention { age, bytes }
    }

    /// Removes the runs that exceed the retention limits from a list, and returns them.
    #[doc(hidden)]
    pub fn take_surplus(&self, runs: &mut Vec<KeptRun>, now: Time) -> Vec<KeptRun> {
        // Remove expired and oversized runs first, so that a run that can never fit does not push out the other runs in
        // its namespace.
        let mut surplus: Vec<KeptRun> = runs.extract_if(.., |run| self.rules_out(run, now)).collect();
        surplus.extend(take_above(runs, self.bytes, KeptRun::size));
        surplus.extend(take_above(runs, MAX_RUNS, |_| 1));
        surplus
    }

    /// Returns whether a run is too old, or is larger than the whole size limit.
    fn rules_out(&self, run: &KeptRun, now: Time) -> bool {
        now.since(run.kept.0) >= self.age || run.size() > self.bytes
    }
}

/// Removes runs that make up at least a quarter of a list's total size, and returns them.
pub fn take_portion(runs: &mut Vec<KeptRun>) -> Vec<KeptRun> {
    let size: u64 = runs.iter().map(KeptRun::size).sum();
    take_above(runs, size / 4 * 3, KeptRun::size)
}

/// The runs of one namespace.
#[derive(Default)]
struct Share {
    weight: u64,
    /// The indexes of the runs, oldest first.
    runs: VecDeque<usize>,
}

/// Removes runs until the total weight is within `limit`, and returns them. Each step removes the oldest run from the
/// heaviest namespace.
fn take_above(runs: &mut Vec<KeptRun>, limit: u64, weight: fn(&KeptRun) -> u64) -> Vec<KeptRun> {
    let mut total: u64 = runs.iter().map(weight).sum();
    if total <= limit {
        return Vec::new();
    }
    runs.sort_by_key(|run| (run.kept, run.run.first));
    let mut shares: BTreeMap<&Uid, Share> = BTreeMap::new();
    for (index, run) in runs.iter().enumerate() {
        let share = shares.entry(&run.run.origin.namespace_uid).or_default();
        share.weight += weight(run);
        share.runs.push_back(index);
    }
    let mut victims = BTreeSet::new();
    while total > limit
        && let Some(share) = shares.values_mut().max_by_key(|it| (it.weight, Reverse(it.runs.front().copied())))
        && let Some(index) = share.runs.pop_front()
    {
        share.weight -= weight(&runs[index]);
        total -= weight(&runs[index]);
        victims.insert(index);
    }
    let mut taken = Vec::new();
    for (index, run) in std::mem::take(runs).into_iter().enumerate() {
        if victims.contains(&index) {
            taken.push(run);
        } else {
            runs.push(run);
        }
    }
    taken
}
