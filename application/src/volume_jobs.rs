//! The work on files that follows from the records of volumes, and the change of a record after such work. The leader
//! runs each job for as long as [`jobs`] returns it.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_domain::volume_copies::{
    Copies, Failure, FailureKind, Leftover, MAX_FAILURES, MIXED_MOMENTS, PROMOTE, RESTORING, Stage,
};
use steersman_domain::{PersistentVolume, Str, Time};

/// The facts about a volume from which its jobs follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    node: Str,
    copies: Copies,
    is_restoring: bool,
    accepts_mixed_moments: bool,
}

impl Record {
    /// Returns the facts about a volume, or `None` if it has no copies.
    pub fn of(volume: &PersistentVolume) -> Option<Self> {
        let annotations = &volume.metadata.annotations;
        Some(Record {
            copies: Copies::of(volume)?,
            node: volume.made_by()?.clone(),
            is_restoring: annotations.contains_key(RESTORING),
            accepts_mixed_moments: annotations.get(PROMOTE).is_some_and(|value| value == MIXED_MOMENTS),
        })
    }
}

/// A volume in one step of its record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct VolumeStep {
    /// Name of the volume.
    pub volume: Str,
    /// [`Copies::step`].
    pub step: u64,
}

/// The purposes of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RoundKind {
    /// The standbys get a later moment.
    Moment,
    /// The standbys get most of the data of a move, without a pause and so without a moment.
    Rough,
    /// The standbys get all data. The node checks that no pod can write any more.
    Last,
}

/// A task for nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// Rounds from one node to another.
    Rounds {
        /// The node of the volumes.
        from: Str,
        /// The node of the standbys.
        to: Str,
        /// The purpose.
        kind: RoundKind,
        /// Time between two rounds; `None`: one round at once.
        interval: Option<Duration>,
        /// Longest pause of a round.
        max_pause: Duration,
    },
    /// Turns standbys into the directories of their volumes.
    Activate {
        /// The node of the standbys.
        node: Str,
        /// If true, the standbys need not show the same moment.
        accepts_mixed_moments: bool,
    },
    /// A cleanup, which depends on no step.
    Tidy(Leftover),
}

/// A task with its volumes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    /// The volumes, of which there is at least one.
    pub volumes: Vec<VolumeStep>,
    /// The task.
    pub work: Work,
}

/// Returns the jobs for these volumes, by their names.
pub fn jobs(records: &BTreeMap<Str, Record>) -> BTreeSet<Job> {
    let mut jobs = BTreeSet::new();
    for (name, record) in records {
        jobs.extend(group_job(record, records));
        for leftover in &record.copies.leftovers {
            if record.copies.next_leftover(&leftover.node) == Some(leftover) {
                let volumes = vec![VolumeStep { volume: name.clone(), step: 0 }];
                jobs.insert(Job { volumes, work: Work::Tidy(leftover.clone()) });
            }
        }
    }
    jobs
}

/// Returns the job of a volume's group. There is none while the records of the group disagree.
fn group_job(record: &Record, records: &BTreeMap<Str, Record>) -> Option<Job> {
    let Copies { stage, group, .. } = &record.copies;
    let to = record.copies.standby_node()?;
    let mut volumes = Vec::new();
    let mut members = Vec::new();
    for name in group {
        let member = records.get(name)?;
        let copies = &member.copies;
        if member.node != record.node || copies.stage != *stage || copies.group != *group {
            return None;
        }
        if *stage == Stage::Settled && copies.interval_millis.is_none() {
            continue;
        }
        if copies.standby_node() != Some(to) || copies.next_leftover(to).is_some() || member.is_restoring {
            return None;
        }
        volumes.push(VolumeStep { volume: name.clone(), step: copies.step });
        members.push(member);
    }
    let max_pause = Duration::from_millis(members.iter().map(|member| member.copies.max_pause_millis).min()?);
    let rounds = |kind, interval| Work::Rounds { from: record.node.clone(), to: to.clone(), kind, interval, max_pause };
    let work = match stage {
        Stage::Settled => rounds(RoundKind::Moment, members.iter().filter_map(|member| member.copies.interval()).min()),
        // A standby that shows a moment must keep one, in case the node is lost during the move.
        Stage::Copying if members.iter().any(|member| member.copies.taken_at().is_some()) => {
            rounds(RoundKind::Moment, None)
        }
        Stage::Copying => rounds(RoundKind::Rough, None),
        Stage::LastRound => rounds(RoundKind::Last, None),
        Stage::Activating | Stage::Promoting => {
            let accepts_mixed_moments = members.iter().any(|member| member.accepts_mixed_moments);
            Work::Activate { node: to.clone(), accepts_mixed_moments }
        }
        Stage::Stopping | Stage::Moved | Stage::Promoted => return None,
    };
    Some(Job { volumes, work })
}

/// Returns the time until the next round of volumes with this interval. It is due at once unless their standbys show
/// one moment.
pub fn next_round(volumes: &[Copies], interval: Duration, now: Time) -> Duration {
    let moments: BTreeSet<Option<Time>> = volumes.iter().map(Copies::taken_at).collect();
    match moments.first() {
        Some(Some(taken_at)) if moments.len() == 1 => interval.saturating_sub(now.since(*taken_at)),
        _ => Duration::ZERO,
    }
}

/// The result of an attempt: the moment that the standbys now show, if the work has given them one.
pub type JobResult = Result<Option<Time>, Failure>;

impl Job {
    /// Returns whether the job still applies to one of its volumes.
    pub fn applies_to(&self, volume: &str, copies: &Copies) -> bool {
        match &self.work {
            Work::Tidy(leftover) => copies.next_leftover(&leftover.node) == Some(leftover),
            Work::Rounds { .. } | Work::Activate { .. } => {
                self.volumes.iter().any(|own| own.volume == volume && own.step == copies.step)
            }
        }
    }

    /// Enters the result of an attempt into the record of a volume to which the job applies.
    pub fn record(&self, copies: &mut Copies, result: &JobResult) {
        if let Work::Tidy(leftover) = &self.work {
            if result.is_ok()
                && let Some(position) = copies.leftovers.iter().position(|other| other == leftover)
            {
                copies.leftovers.remove(position);
            }
            return;
        }
        let Some(standby) = &mut copies.standby else { return };
        match result {
            Ok(taken_at) => {
                standby.taken_at = taken_at.or(standby.taken_at);
                standby.failures = 0;
                // A directory that is missing stays so during its promotion.
                if copies.stage != Stage::Promoting {
                    standby.failure = None;
                }
            }
            Err(failure) => {
                standby.failures = standby.failures.saturating_add(1).min(MAX_FAILURES);
                let is_missing = standby.failure.as_ref().is_some_and(|old| old.kind == FailureKind::Missing);
                let kind =
                    if is_missing && copies.stage == Stage::Promoting { FailureKind::Missing } else { failure.kind };
                standby.failure = Some(Failure { kind, message: failure.message.clone() });
            }
        }
        copies.stage = match (copies.stage, result) {
            // The last round needs no pause.
            (Stage::Copying, Ok(_) | Err(Failure { kind: FailureKind::Pause, .. })) => Stage::Stopping,
            (Stage::LastRound, Ok(_)) => Stage::Activating,
            (Stage::Activating, Ok(_)) => Stage::Moved,
            (Stage::Promoting, Ok(_)) => Stage::Promoted,
            (stage, _) => stage,
        };
    }
}
