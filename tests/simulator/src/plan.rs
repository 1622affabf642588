//! Input and output of a simulation.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A bug to inject, to verify that it is detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Disks confirm writes before they are durable.
    EarlyAcks,
    /// Disks sync the data before the last write, but not that write.
    EarlySyncs,
    /// Members forget their vote on restart and do not ask the others.
    LostVotes,
    /// Members that return with an older disk vote as if they still had all acknowledged entries.
    UncheckedRestarts,
    /// Members serve reads from possibly outdated state.
    StaleReads,
    /// Bindings do not check whether the node still has capacity.
    UncheckedBinds,
    /// Leaders write without their term as a precondition.
    MissedFence,
    /// Node drains ignore disruption budgets.
    UncheckedBudgets,
    /// A promotion deletes the pods of the lost node by force, and does not wait for their fence.
    UnfencedPromotions,
    /// A move activates the standby without a last round.
    SkippedLastRounds,
    /// Standbys have no lock, so a slow round can end after a later one.
    UnlockedStandbys,
    /// The restore of a lost server replaces the volumes that its nodes still have.
    RestoredOverFiles,
    /// Nothing compares a standby, so only a change of the volume mends it.
    UncheckedStandbys,
    /// Backups leave out volumes that are being deleted.
    SkippedTerminatingVolumes,
}

impl Bug {
    /// All bugs with their command-line names.
    pub const ALL: [(&'static str, Bug); 14] = [
        ("early-answers", Bug::EarlyAcks),
        ("early-syncs", Bug::EarlySyncs),
        ("lost-votes", Bug::LostVotes),
        ("unasked-restarts", Bug::UncheckedRestarts),
        ("stale-reads", Bug::StaleReads),
        ("unchecked-binds", Bug::UncheckedBinds),
        ("missed-fence", Bug::MissedFence),
        ("unchecked-budgets", Bug::UncheckedBudgets),
        ("unfenced-promotions", Bug::UnfencedPromotions),
        ("skipped-last-rounds", Bug::SkippedLastRounds),
        ("unlocked-standbys", Bug::UnlockedStandbys),
        ("restored-over-files", Bug::RestoredOverFiles),
        ("unchecked-standbys", Bug::UncheckedStandbys),
        ("skipped-terminating-volumes", Bug::SkippedTerminatingVolumes),
    ];

    /// Returns the workload that shows the bug.
    pub fn workload(self) -> Workload {
        match self {
            Bug::UnfencedPromotions | Bug::SkippedLastRounds | Bug::UnlockedStandbys => Workload::Volumes,
            Bug::RestoredOverFiles | Bug::UncheckedStandbys | Bug::SkippedTerminatingVolumes => Workload::Backups,
            _ => Workload::General,
        }
    }
}

/// The work of the cluster during the failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// Clients of the store, rollouts, evictions and StatefulSets.
    General,
    /// Databases whose volumes are moved and promoted.
    Volumes,
    /// Databases that are saved, lost and restored, with one server.
    Backups,
}

impl Workload {
    /// Returns the option that selects it.
    pub fn flag(self) -> Option<&'static str> {
        match self {
            Workload::General => None,
            Workload::Volumes => Some("--volumes"),
            Workload::Backups => Some("--backups"),
        }
    }
}

/// Input of a simulation.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Random seed.
    pub seed: u64,
    /// The work of the cluster.
    pub workload: Workload,
    /// Number of servers.
    pub servers: u64,
    /// Duration of the failures, in virtual time.
    pub fault_period: Duration,
    /// Bug to inject.
    pub bug: Option<Bug>,
    /// True to keep a line per event.
    pub trace: bool,
}

impl Plan {
    /// Creates a plan with three or five servers, depending on the seed.
    pub fn new(seed: u64, workload: Workload) -> Self {
        let servers = if seed % 3 == 2 { 5 } else { 3 };
        let fault_period = match workload {
            Workload::General => Duration::from_secs(60),
            // Each promotion waits for a fence of almost half a minute.
            Workload::Volumes => Duration::from_secs(180),
            Workload::Backups => Duration::from_secs(480),
        };
        Plan { seed, workload, servers, fault_period, bug: None, trace: false }
    }
}

/// Result of a simulation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Hash of all events.
    pub hash: u64,
    /// All events, if requested.
    pub events: Vec<String>,
    /// Number of acknowledged writes.
    pub writes: usize,
    /// Number of completed reads.
    pub reads: usize,
    /// Number of responses about shared objects that were checked for linearizability.
    pub ordered: usize,
    /// Number of changes delivered to watches.
    pub watched: usize,
    /// Number of terms with a leader.
    pub terms: usize,
    /// Number of revisions.
    pub revisions: u64,
    /// Number of server power failures.
    pub crashes: usize,
    /// Number of commits of the databases.
    pub commits: u64,
    /// Number of times that the volumes of a database have moved during the failures.
    pub moves: usize,
    /// Number of times that the standbys of a database were promoted during the failures.
    pub promotions: usize,
    /// Number of steps in a sequence with backups.
    pub steps: usize,
    /// Number of times that no finding was open after a step, so that the last backup had to be sound.
    pub checked_backups: usize,
    /// Violations.
    #[serde(rename = "wrong")]
    pub violations: Vec<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { hash, writes, reads, ordered, watched, revisions, terms, crashes, .. } = self;
        if self.steps > 0 {
            let Report { commits, steps, checked_backups, .. } = self;
            return write!(f, "{commits} commits, {steps} steps, {checked_backups} backups checked, trace {hash:016x}");
        }
        if self.commits > 0 {
            write!(f, "{} commits, {} moves, {} promotions, ", self.commits, self.moves, self.promotions)?;
        } else {
            write!(f, "{writes} writes, {reads} reads, {ordered} linearized, {watched} changes watched, ")?;
        }
        write!(f, "{revisions} revisions, {terms} leaders, {crashes} crashes, trace {hash:016x}")
    }
}
